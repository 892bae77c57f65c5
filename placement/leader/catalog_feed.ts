import { createHash } from 'node:crypto';
import type { CatalogRow, CatalogUpdate } from '../../src/gen/skerry/v1/placement.js';
import { catalogCounterStep } from '../limits.js';
import type { ClusterState } from '../state/cluster_state.js';
import { catalogRows, isCatalogKey, metaKey, type StateRow } from '../state/rows.js';
import type { MetaRecord } from '../state/state_records.js';

export interface LogPosition {
  readonly term: number;
  readonly index: number;
}

/** The rows that one batch of applied entries wrote, as of the last of these entries. */
export interface AppliedRows extends LogPosition {
  readonly rows: readonly StateRow[];
  readonly meta: MetaRecord;
}

/**
 * The catalog as the leader sends it to the stores. The catalog is the part of the placement state that
 * cannot be derived from the replicas: the counters, stores, keyspaces, members, access rules, overrides
 * and unsafe recoveries. Every store keeps a copy, from which placement can be rebuilt (../rebuild/).
 *
 * It consists of the state's own rows, so a new field of a record needs no change here. The feed mirrors
 * these rows instead of reading the state, which may be ahead of the changes that have been announced. Every
 * update therefore leaves a store with exactly the catalog of one log position.
 */
export class CatalogFeed {
  /** The rows by their key in hexadecimal. */
  readonly #rows = new Map<string, CatalogRow>();
  /** The XOR of the hashes of all rows except the counters, which change all the time. */
  readonly #digest = Buffer.alloc(digestBytes);
  #position: LogPosition;
  #meta: MetaRecord;
  /** The counters as of the last change that was announced. */
  #announcedCounters: number;

  constructor(state: ClusterState, position: LogPosition) {
    this.#position = position;
    this.#meta = state.metaRecord;
    this.#announcedCounters = sumCounters(state.metaRecord);
    this.#mirror(catalogRows(state));
  }

  /** The log index as of which update() describes the catalog. */
  get index(): number {
    return this.#position.index;
  }

  /** Returns the keys of the rows that the stores must be sent. */
  applied({ rows, term, index, meta }: AppliedRows): string[] {
    if (index <= this.#position.index) return [];
    const isNewVersion = meta.clusterVersion !== this.#meta.clusterVersion;
    this.#position = { term, index };
    this.#meta = meta;
    const keys = this.#mirror(rows.filter(({ key }) => isCatalogKey(key)));
    // Every new client advances a counter. A recovery skips far more ids than are left unannounced here.
    const onlyCounters = !isNewVersion && keys.every((key) => key === metaName);
    if (onlyCounters && sumCounters(meta) - this.#announcedCounters < catalogCounterStep) return [];
    this.#announcedCounters = sumCounters(meta);
    return keys;
  }

  /** Returns the rows that a store lacks, given the digest of the last update that it has stored. */
  findMissing(digest: Uint8Array | undefined): Set<string> | 'all' {
    return digest !== undefined && this.#digest.equals(digest) ? new Set([metaName]) : 'all';
  }

  /** Builds an update with the given rows, or with the whole catalog. */
  update(keys: ReadonlySet<string> | 'all'): CatalogUpdate {
    const full = keys === 'all';
    const rows = full
      ? [...this.#rows.values()]
      : [...new Set([metaName, ...keys])].map((key) => this.#rows.get(key) ?? { key: Buffer.from(key, 'hex') });
    const { term, index } = this.#position;
    const digest = Buffer.from(this.#digest);
    return { generation: this.#meta.generation ?? 0, term, index, full, rows, rowCount: this.#rows.size, digest };
  }

  #mirror(rows: readonly StateRow[]): string[] {
    return rows.map(({ key, value }) => {
      const name = key.toString('hex');
      if (name !== metaName) for (const one of [this.#rows.get(name)?.value, value]) if (one) this.#toggle(key, one);
      if (value === null) this.#rows.delete(name);
      else this.#rows.set(name, { key, value });
      return name;
    });
  }

  /** Adds a row to the digest, or takes it out again. All keys have the same length. */
  #toggle(key: Buffer, value: Uint8Array): void {
    const hash = createHash('sha256').update(key).update(value).digest();
    for (let at = 0; at < digestBytes; at += 4)
      this.#digest.writeInt32LE(this.#digest.readInt32LE(at) ^ hash.readInt32LE(at), at);
  }
}

const digestBytes = 16;
const metaName = metaKey.toString('hex');

function sumCounters({ nextId, metadataVersion, nextSessionIds }: MetaRecord): number {
  return nextId + metadataVersion + (nextSessionIds?.plain ?? 0) + (nextSessionIds?.reserved ?? 0);
}
