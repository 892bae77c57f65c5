import type { Engine } from '../../src/storage/engine.js';
import { storeKey } from '../../src/storage/keys.js';
import { rowsIn } from '../snapshots/shard_snapshot.js';

/** Each kind is also the prefix of its rows. */
const kinds = ['contradicted', 'corrupt'] as const;
export type QuarantineKind = (typeof kinds)[number];

export interface Quarantine {
  readonly kind: QuarantineKind;
  /** What an administrator names to end it. A later quarantine of the same replica has another id. */
  readonly quarantineId: string;
}

/**
 * Records the quarantines that a restart would not detect again.
 *
 * - A `contradicted` replica has a history that contradicts that of another replica. It may have the only copy
 *   of acknowledged writes, which a snapshot from the leader would overwrite before the conflict shows again.
 *   Placement does not replace it by itself, and the store keeps it even if it is no longer a member.
 * - A `corrupt` replica has lost rows or entries, and placement replaces it.
 *
 * A quarantine ends with its replica, or at a start whose setting end_quarantine names it. That is the way out
 * if so many replicas have stopped that their shard cannot replace them.
 */
export class Quarantines {
  readonly #engine: Engine;
  readonly #incarnation: number;
  readonly #byReplicaId = new Map<number, Quarantine>();

  constructor(engine: Engine, incarnation: number) {
    this.#engine = engine;
    this.#incarnation = incarnation;
  }

  async load(): Promise<void> {
    for (const kind of kinds) {
      // The digit is the character after the slash.
      const rows = { start: storeKey(`${kind}/`), end: storeKey(`${kind}0`) };
      for await (const { key, value } of rowsIn(this.#engine, rows)) {
        const replicaId = Number(key.subarray(rows.start.length).toString());
        const quarantineId = value.length > 0 ? value.toString() : toQuarantineId(replicaId, 0);
        if (!this.isContradicted(replicaId)) this.#byReplicaId.set(replicaId, { kind, quarantineId });
      }
    }
  }

  get(replicaId: number): Quarantine | undefined {
    return this.#byReplicaId.get(replicaId);
  }

  isContradicted(replicaId: number): boolean {
    return this.get(replicaId)?.kind === 'contradicted';
  }

  /** Resolves when the quarantine is durable. Rejects only if the engine has failed. */
  async add(replicaId: number, kind: QuarantineKind): Promise<void> {
    const quarantineId = toQuarantineId(replicaId, this.#incarnation);
    this.#byReplicaId.set(replicaId, { kind, quarantineId });
    const batch = this.#engine.newBatch();
    batch.put(storeKey(`${kind}/${replicaId}`), Buffer.from(quarantineId));
    await Promise.all([this.#engine.write(batch), this.#engine.sync()]);
  }

  /** Ends a quarantine before the replicas start. Returns false if there is none with this id. */
  async end(quarantineId: string): Promise<boolean> {
    const found = [...this.#byReplicaId].find(([, one]) => one.quarantineId === quarantineId);
    if (found !== undefined) await this.delete(found[0]);
    return found !== undefined;
  }

  /** A row that a crash leaves of a destroyed replica is harmless, because ids are never reused. */
  async delete(replicaId: number): Promise<void> {
    if (!this.#byReplicaId.delete(replicaId)) return;
    const batch = this.#engine.newBatch();
    for (const kind of kinds) batch.delete(storeKey(`${kind}/${replicaId}`));
    await this.#engine.write(batch);
  }
}

function toQuarantineId(replicaId: number, incarnation: number): string {
  return `${replicaId}-${incarnation}`;
}
