/**
 * The hook through which servers and salvage recognize directory format 1, which the preview of 0.1.0 wrote.
 * Servers reject such a directory, and salvage reads it through src/tools/salvage/format1.
 */
import { z } from 'zod';

/** The identity file of a store names its format. That of a placement member has no directory id. */
const format1Identities = {
  store: z.object({ formatVersion: z.literal(1) }),
  placement: z.object({ format: z.literal(1).optional(), memberId: z.int(), directoryId: z.never().optional() }),
};

/** Whether a directory with this parsed identity file can only be migrated. */
export function needsMigration(kind: 'store' | 'placement', identity: unknown): boolean {
  return format1Identities[kind].safeParse(identity).success;
}

/** The message of a server that was started on such a directory. */
export function describeMigrationNeeded(directory: string): string {
  const remedy = 'stop all servers, run `skerry store salvage DIR... --to BACKUP` on their data directories';
  return (
    `data directory ${directory} was written by a release before 0.1.0: ` +
    `${remedy}, and restore the backup into a new cluster (docs/upgrading.md)`
  );
}
