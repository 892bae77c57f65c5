import { assert } from '../../base/assert.js';
import { mutationBytes } from '../../client/core/mutations.js';
import type { LogBatch, LoggedChange } from '../../client/index.js';
import { transactionBytesMax, transactionKeysMax } from '../../client/limits.js';
import { inRange, type KeySpan, tokenBytes, toMapKey } from '../../model/encoded_key.js';
import { type MirrorLineage, MirrorRole } from '../../gen/skerry/v1/mirror.js';
import { isRedisNodeRow } from '../../net/wire/frontend_rows.js';
import type { Mutation } from '../../net/wire/kv_codec.js';
import { decodeRow, mayExpire } from '../../net/wire/row_codec.js';
import { toRecords } from '../backup/change_log.js';
import type { KeyspaceClaim } from './claim.js';
import { batchBytesMax, batchKeysMax, rangeKeysMax } from './limits.js';
import { extendLineage } from './lineage.js';
import type { MirrorSource } from './source.js';
import { isVerified, verifyLineage } from './verify_lineage.js';

/** Applies the source's changes from the standby's cursor up to a revision, or until the claim ends. */
export async function applyChanges(claim: KeyspaceClaim, source: MirrorSource, upTo?: number): Promise<void> {
  do {
    const lineage = await verifyLineage(claim, source);
    const applier = new ChangeApplier(claim, source, lineage);
    const request = { after: claim.record.cursor, upTo, timeline: lineage.timeline };
    for await (const batch of source.changes(request, claim.signal)) {
      if (!isVerified(claim, source)) break;
      await applier.apply(batch);
    }
  } while (!isVerified(claim, source));
}

/**
 * Makes the standby unreadable. The closed revision is above every state that could be read so far, and below
 * every write that follows, so no snapshot can contain a part of those.
 */
export async function hideStandby(
  claim: KeyspaceClaim,
  change: Parameters<KeyspaceClaim['publish']>[0],
): Promise<void> {
  await claim.publish({ ...change, role: MirrorRole.COPYING });
  await claim.closeRevision();
}

/** The reverse of hideStandby(). Every later snapshot contains all writes so far. */
export async function revealStandby(claim: KeyspaceClaim): Promise<void> {
  await claim.closeRevision();
  await claim.publish({ role: MirrorRole.STANDBY, consistentAt: 0 });
}

/**
 * Converts a row of the source to a write. An expiry keeps its absolute time. Locks are mirrored too, so that
 * no client acquires one after a promotion while its holder at the source may still rely on it.
 */
export function toMutation(isOrdered: boolean, encodedKey: Buffer, row: Buffer | null): Mutation {
  const key = isOrdered ? encodedKey : encodedKey.subarray(tokenBytes);
  // The standby's stores would otherwise send Redis clients and messages to the source's addresses.
  if (row === null || (isRedisNodeRow(key) && mayExpire(row))) return { kind: 'delete', key };
  const { value, tag, expiresAtMs } = decodeRow(row);
  return { kind: 'set', key, value, tag, expiresAtMs };
}

/** The last mutation of each key, by the user key. */
class MutationSet {
  readonly byKey = new Map<string, Mutation>();
  bytes = 0;

  add(mutation: Mutation, name = toMapKey(mutation.key)): void {
    const earlier = this.byKey.get(name);
    this.bytes += mutationBytes(mutation) - (earlier === undefined ? 0 : mutationBytes(earlier));
    this.byKey.set(name, mutation);
  }

  fits(keysMax: number, bytesMax: number, other?: MutationSet): boolean {
    return this.byKey.size + (other?.byKey.size ?? 0) <= keysMax && this.bytes + (other?.bytes ?? 0) <= bytesMax;
  }
}

/**
 * Turns the changes of whole revisions into transactions on the standby, each of which also stores the
 * cursor. The standby therefore moves from one state of the source to a later one.
 */
class ChangeApplier {
  readonly #claim: KeyspaceClaim;
  readonly #source: MirrorSource;
  readonly #isOrdered: boolean;
  #pending = new MutationSet();
  /** It covers the whole current batch, and is stored no later than any of its changes. */
  #lineage: MirrorLineage;

  constructor(claim: KeyspaceClaim, source: MirrorSource, lineage: MirrorLineage) {
    this.#lineage = lineage;
    this.#claim = claim;
    this.#source = source;
    this.#isOrdered = claim.client.isOrdered;
  }

  get #isReadable(): boolean {
    return this.#claim.record.role === MirrorRole.STANDBY;
  }

  async apply({ changes, resolved }: LogBatch): Promise<void> {
    this.#lineage = extendLineage(this.#lineage, { changes, resolved });
    let previous = this.#claim.record.cursor;
    for (const { revision, group } of groupByRevision(changes)) {
      assert(revision > previous && revision <= resolved, 'INV-72: a standby applies whole revisions once, in order');
      previous = revision;
      const mutations = new MutationSet();
      const records = toRecords(group);
      for (const record of records) if (!('key' in record)) await this.#deleteRange(record, revision, mutations);
      for (const record of records)
        if ('key' in record) mutations.add(toMutation(this.#isOrdered, record.key, record.row));
      if (!this.#pending.fits(batchKeysMax, batchBytesMax, mutations)) await this.#flush(revision - 1);
      for (const [name, mutation] of mutations.byKey) this.#pending.add(mutation, name);
      if (!mutations.fits(transactionKeysMax, transactionBytesMax)) await this.#flushHidden(revision);
    }
    await this.#flush(resolved);
  }

  /**
   * A transaction cannot contain a range deletion, so it deletes the keys that the standby has in the range.
   * A range with too many is deleted by itself, which like at the source is atomic only within each shard.
   */
  async #deleteRange(span: KeySpan, revision: number, mutations: MutationSet): Promise<void> {
    const { client, options } = this.#claim;
    const keys = this.#isReadable ? await client.mirror.listKeys(span, rangeKeysMax, options) : null;
    if (keys === null) {
      await this.#flush(revision - 1);
      await this.#saveLineage();
      // The closed revisions order the deletions of all shards between the adjacent commits.
      await this.#claim.closeRevision();
      await client.mirror.deleteSpan(span, options);
      await this.#claim.closeRevision();
      return;
    }
    for (const key of keys) mutations.add({ kind: 'delete', key });
    for (const { key } of this.#pending.byKey.values()) {
      if (inRange(client.mirror.encodeKey(key), span.startKey, span.endKey)) mutations.add({ kind: 'delete', key });
    }
  }

  /**
   * Independent writes to different shards can have the same revision, and then exceed the size of any
   * transaction together. The standby is hidden while it has a part of them.
   */
  async #flushHidden(revision: number): Promise<void> {
    if (!this.#isReadable) return this.#flush(revision);
    await hideStandby(this.#claim, { consistentAt: revision });
    await this.#flush(revision);
    await revealStandby(this.#claim);
  }

  async #flush(cursor: number): Promise<void> {
    const claim = this.#claim;
    const mutations = [...this.#pending.byKey.values()];
    this.#pending = new MutationSet();
    if (mutations.length === 0 && cursor <= claim.record.cursor) return;
    if (!this.#isReadable && mutations.length > 0) {
      await this.#saveLineage();
      await claim.writeUnordered(mutations.splice(0), cursor);
    }
    await claim.commit(mutations, { ...this.#source.describeProgress(cursor, claim.record), lineage: this.#lineage });
  }

  /** Must precede a write that carries no record. */
  async #saveLineage(): Promise<void> {
    if (this.#claim.record.lineage !== this.#lineage) await this.#claim.commit([], { lineage: this.#lineage });
  }
}

function* groupByRevision(changes: readonly LoggedChange[]): Generator<{ revision: number; group: LoggedChange[] }> {
  let start = 0;
  for (const [at, { revision }] of changes.entries()) {
    if (changes[at + 1]?.revision === revision) continue;
    yield { revision, group: changes.slice(start, at + 1) };
    start = at + 1;
  }
}
