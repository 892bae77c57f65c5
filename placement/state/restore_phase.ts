import { keyspaceNameBytesMax } from '../../src/base/limits.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import { marksIncompleteRestore, parseFields, restoreMarkerPrefix } from '../../src/model/backup_report.js';
import { failedPrecondition, type TypedError, keyspaceExists } from '../../src/model/wire_errors.js';
import { keyspacesMax } from '../limits.js';
import { rejectPrecondition, TypedFailure } from '../typed_failure.js';
import type { KeyspaceTable } from './tables/keyspace_table.js';
import type { MetadataTable } from './tables/metadata_table.js';
import { keyspaceNamePattern, type KeyspaceRecord } from './state_records.js';

export interface RestoreTables {
  readonly keyspaces: KeyspaceTable;
  readonly metadata: MetadataTable;
}

export interface KeyspaceWriter {
  readonly nextId: () => number;
  readonly changed: (keyspaceId: number) => void;
}

/**
 * The phase in which a keyspace is being restored, and is hidden from its clients. It is part of the keyspace's
 * record, so the stores keep it, and it survives a rebuild of placement.
 *
 *   no record ──incomplete marker──▶ reserved ──the restore's createKeyspace──▶ restoring ──complete marker──▶ visible
 *       ▲                             │    ▲                                       │
 *       └──drop, or marker deleted────┘    └──dropped while the marker remains─────┘
 *
 * After the drop of a keyspace that the marker still names, an ordinary createKeyspace also ends the reservation.
 *
 * A run of a restore keeps its lease and its progress in a marker in the metadata table
 * (src/tools/backup/restore_claim.ts). The command that writes or deletes the marker also changes the phase. The
 * marker's version therefore keeps a run that has lost its lease from ending the phase. A rebuild may lose the
 * marker, which leaves the phase as it is.
 */
export class RestorePhase {
  readonly #tables: RestoreTables;
  readonly #writer: KeyspaceWriter;

  constructor(tables: RestoreTables, writer: KeyspaceWriter) {
    this.#tables = tables;
    this.#writer = writer;
  }

  hides({ isRestoring }: KeyspaceRecord): boolean {
    return isRestoring === true;
  }

  /** Whether a restore has reserved the name, and has yet to create its keyspace. */
  isReserved(name: string): boolean {
    const { keyspaces } = this.#tables;
    const keyspace = keyspaces.named(name);
    if (keyspace !== undefined) return keyspace.phase === 'planning' && this.hides(keyspace);
    return keyspaces.reservation(name) !== undefined;
  }

  listReservedNames(): string[] {
    return Array.from(this.#tables.keyspaces.reservations(), ({ name }) => name);
  }

  /**
   * Changes the phase for a metadata entry that is about to be set or, with null, deleted. Returns whether it did.
   * @throws TypedFailure if the marker would reserve a name that is in use
   */
  followMarker(key: string, value: Buffer | null): boolean {
    const { keyspaces } = this.#tables;
    const name = findRestoredName(key);
    if (name === null) return false;
    const marks = (keyspaceId: number): boolean => value !== null && marksIncompleteRestore(value, keyspaceId);
    const keyspace = keyspaces.named(name);
    if (keyspace !== undefined) {
      if (marks(keyspace.keyspaceId) === (keyspace.isRestoring === true)) return false;
      if (keyspace.isRestoring !== true && value !== null && parseFields(value)['keyspaceId'] === 0)
        throw new TypedFailure(keyspaceExists(name));
      this.#put({ ...keyspace, isRestoring: keyspace.isRestoring === true ? undefined : true });
      return true;
    }
    if (marks(0) === (keyspaces.reservation(name) !== undefined)) return false;
    if (!marks(0)) this.release(name);
    else if (keyspaces.size >= keyspacesMax) rejectTooManyKeyspaces();
    else this.reserve(name);
    return true;
  }

  /**
   * Returns whether a new keyspace begins in the phase.
   * @throws TypedFailure if a restore has yet to create the name, and the creator is not that restore
   */
  admitCreation(name: string, isRestore: boolean): boolean {
    const { keyspaces, metadata } = this.#tables;
    if (isRestore || keyspaces.reservation(name) === undefined) return isRestore;
    const marker = metadata.get(restoreMarkerPrefix + name);
    const { keyspaceId } = marker === undefined ? {} : parseFields(marker.value);
    // A restore clears the id before its own drop, so an administrator has dropped this keyspace to give it up.
    if (typeof keyspaceId === 'number' && keyspaceId !== 0) return false;
    throw new TypedFailure(keyspaceRestoring(name, false));
  }

  /** Clients stay rejected while the marker remains, because a restore that starts over drops its keyspace too. */
  keyspaceRemoved(name: string): void {
    const marker = this.#tables.metadata.get(restoreMarkerPrefix + name);
    if (marker !== undefined && marksIncompleteRestore(marker.value, 0)) this.reserve(name);
  }

  /**
   * The keyspace later gets another id. A rebuild from an older catalog would otherwise use an id again whose
   * shards an absent store holds.
   */
  reserve(name: string): void {
    this.#put(toReservation(this.#writer.nextId(), name));
  }

  /** Removes the reservation of a name, if it has one. */
  release(name: string): void {
    const reservation = this.#tables.keyspaces.reservation(name);
    if (reservation === undefined) return;
    this.#tables.keyspaces.delete(reservation);
    this.#writer.changed(reservation.keyspaceId);
  }

  #put(keyspace: KeyspaceRecord): void {
    this.#tables.keyspaces.put(keyspace);
    this.#writer.changed(keyspace.keyspaceId);
  }
}

export function toReservation(keyspaceId: number, name: string): KeyspaceRecord {
  const empty = { partitioning: Partitioning.UNSPECIFIED, replicaCount: 0, initialShards: 0 };
  return { keyspaceId, name, ...empty, phase: 'reserved', isRestoring: true };
}

/** Returns the keyspace whose marker has this metadata key, or null for any other key. */
export function findRestoredName(key: string): string | null {
  if (!key.startsWith(restoreMarkerPrefix)) return null;
  const name = key.slice(restoreMarkerPrefix.length);
  return name.length <= keyspaceNameBytesMax && keyspaceNamePattern.test(name) ? name : null;
}

export function rejectTooManyKeyspaces(): never {
  rejectPrecondition('TOO_MANY_KEYSPACES', `a cluster can have at most ${keyspacesMax} keyspaces: drop one first`);
}

export function keyspaceRestoring(name: string, exists: boolean): TypedError {
  // Deleting only the marker would show the partial keyspace to its clients.
  const drop = exists ? `\`skerry keyspace drop ${name} --confirm ${name}\` and ` : '';
  const remedy =
    `run \`skerry backup restore\` again, ` +
    `or give it up with ${drop}\`skerry meta delete ${restoreMarkerPrefix}${name}\``;
  return failedPrecondition(
    'KEYSPACE_RESTORING',
    `keyspace ${name} is being restored; if that was interrupted, ${remedy}`,
  );
}
