import { keyspaceNotFound } from '../../../src/model/wire_errors.js';
import { rejectPrecondition, TypedFailure } from '../../typed_failure.js';
import type { PlacementCommand } from '../commands.js';
import { RecordTable } from './record_table.js';
import type { KeyspaceRecord } from '../state_records.js';

/**
 * The keyspaces, indexed by id and by name. A keyspace passes through these phases:
 *
 *   planning ──all shards added──▶ creating ──every shard has a leader──▶ ready
 *      └──leader changed──▶ (removed, and its name is free) ◀──dropped, in any phase
 *
 * A large keyspace that is dropped first returns to `planning`, which hides it while its shards are removed.
 *
 * A name that a restore has reserved has a record in the phase `reserved`, without shards (restore_phase.ts). It is
 * not a keyspace to any other code, so only get(), `size` and the methods for reservations include it.
 */
export class KeyspaceTable extends RecordTable<KeyspaceRecord> {
  readonly #idByName = new Map<string, number>();

  override *all(): IterableIterator<KeyspaceRecord> {
    for (const keyspace of this.byId.values()) if (keyspace.phase !== 'reserved') yield keyspace;
  }

  named(name: string): KeyspaceRecord | undefined {
    const keyspace = this.byId.get(this.#idByName.get(name) ?? 0);
    return keyspace?.phase === 'reserved' ? undefined : keyspace;
  }

  *reservations(): IterableIterator<KeyspaceRecord> {
    for (const keyspace of this.byId.values()) if (keyspace.phase === 'reserved') yield keyspace;
  }

  reservation(name: string): KeyspaceRecord | undefined {
    const keyspace = this.byId.get(this.#idByName.get(name) ?? 0);
    return keyspace?.phase === 'reserved' ? keyspace : undefined;
  }

  /** @throws TypedFailure KeyspaceNotFound */
  find(keyspaceId: number): KeyspaceRecord {
    const keyspace = this.byId.get(keyspaceId);
    if (keyspace === undefined) throw new TypedFailure(keyspaceNotFound('', keyspaceId));
    return keyspace;
  }

  /**
   * Finds a keyspace by name, ignoring one that is still being planned.
   * @throws TypedFailure KeyspaceNotFound
   */
  findNamed(name: string): KeyspaceRecord {
    const keyspace = this.named(name);
    if (keyspace === undefined || keyspace.phase === 'planning') throw new TypedFailure(keyspaceNotFound(name, 0));
    return keyspace;
  }

  /** Like find(), but rejects a keyspace that already has all of its shards. */
  findInPlanning(keyspaceId: number): KeyspaceRecord {
    const keyspace = this.find(keyspaceId);
    if (keyspace.phase === 'planning') return keyspace;
    rejectPrecondition('KEYSPACE_PLANNED', `keyspace ${keyspaceId} already has all of its shards`);
  }

  put(keyspace: KeyspaceRecord): void {
    this.byId.set(keyspace.keyspaceId, keyspace);
    this.#idByName.set(keyspace.name, keyspace.keyspaceId);
  }

  delete({ keyspaceId, name }: KeyspaceRecord): void {
    this.byId.delete(keyspaceId);
    this.#idByName.delete(name);
  }
}

/** Returns the record of a keyspace after the command. */
export function withRules(
  keyspace: KeyspaceRecord,
  { rules, ranges }: Extract<PlacementCommand, { kind: 'setKeyspaceRules' }>,
): KeyspaceRecord {
  return {
    ...keyspace,
    rules,
    replicaCount: rules.voters,
    ...(ranges !== undefined && { ranges: ranges ?? undefined }),
  };
}
