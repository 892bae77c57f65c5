import { setFlagsFromString } from 'node:v8';
import { exitCodes } from '../src/base/config/exit_codes.js';
import { runServer } from '../src/server/run_server.js';
import { tcpNetwork } from '../src/server/tcp_network.js';
import { MemberDirectoryError } from './group/member_directory.js';
import { placementConfigSchema } from './placement_config.js';
import { checkOldDirectory, Format1DirectoryError } from '../src/migration/upgrade/old_directories.js';
import { placementMigration } from '../src/migration/placement/index.js';
import { prepareUpgrade } from '../src/migration/upgrade/prepare_upgrade.js';
import { PlacementServer } from './placement_server.js';

/**
 * The reports of hundreds of stores wait in buffers outside the heap. By default, V8 marks the whole heap for
 * every 64 MiB of them, and does a part of that in each allocation of HTTP/2, which stalls a large leader.
 * This flag counts the buffers towards the usual limit instead. V8 prints an error for a flag that it does
 * not know, so the flag is limited to Node.js 26.
 */
const v8Flags = process.versions.node.startsWith('26.') ? ['--external-memory-accounted-in-global-limit'] : [];

/** The `skerry-placement` command. */
export function main(argv: readonly string[]): Promise<void> {
  for (const flag of v8Flags) setFlagsFromString(flag);
  return runServer(
    {
      name: 'skerry-placement',
      description: 'A member of the placement service of a Skerry cluster',
      schema: placementConfigSchema,
      create: ({ stop, ...options }) => {
        if (!argv.includes('--check')) checkOldDirectory('placement', options.config.dataDir);
        return new PlacementServer({
          ...options,
          network: tcpNetwork,
          migration: placementMigration,
          prepareUpgrade,
          removed: () => stop('this member was removed from the placement group; its directory can be deleted'),
        });
      },
      ready: ({ memberId, address, metricsAddress: metrics, dashboardUrl: dashboard }) => ({
        ...{ memberId, address, metrics, dashboard },
      }),
      chooseExitCode: (error) =>
        error instanceof MemberDirectoryError || error instanceof Format1DirectoryError ? exitCodes.usage : null,
    },
    argv,
  );
}
