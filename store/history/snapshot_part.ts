import type { MemoryAccount } from '../../src/base/memory_account.js';
import { assert } from '../../src/base/assert.js';
import { hasPrefix, inRange, type KeySpan, keyAfter } from '../../src/model/encoded_key.js';
import { isIndexRow } from '../../src/model/index_rows.js';
import { firstIndex } from '../../src/base/first_index.js';
import type { EngineView } from '../../src/storage/engine.js';
import { toEncodedKey, type RowRange } from '../../src/storage/keys.js';
import { nextStart } from '../../src/storage/packed_rows.js';
import type { ReadSnapshotResult, SnapshotRow } from '../../src/gen/skerry/v1/history.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { isExpired, rowHeaderBytesMax, sliceRowHeader } from '../../src/net/wire/row_codec.js';
import { pageBytesMax } from '../limits.js';
import type { AppliedChange, ChangeListener } from '../shard/applied_changes.js';
import { getEpoch } from '../shard/descriptor.js';
import type { ShardState } from '../shard/shard_state.js';
import type { ShardKeys } from '../shard/shard_keys.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import { overlayChangeBytes } from './limits.js';
import { resolvedRevision } from './shard_history.js';

/** A change that was applied after the view had been opened. A null row deletes the key. */
type Collected = { readonly revision: number; readonly key: Buffer } & (
  { readonly row: Buffer | null } | { readonly end: Buffer }
);

interface OverlayRow {
  readonly key: Buffer;
  readonly value: Buffer | null;
}

interface PageRequest extends KeySpan {
  readonly prefix: Buffer;
  readonly limit: number;
  readonly keysOnly: boolean;
  /** See ReadSnapshotOp. */
  readonly countBelow?: Uint8Array | undefined;
  readonly hidesIndexRows?: boolean;
}

/**
 * One replica's part of a read snapshot. The engine view shows the replica before the snapshot's revision
 * has been chosen. This class collects the changes that follow, and once the replica has resolved that
 * revision, it keeps those at or below it as an overlay on the view.
 *
 *     collecting ──seal()──▶ sealed
 *          └── a split, merge or Raft snapshot, or too many changes ──▶ lost
 */
export class SnapshotPart implements ChangeListener {
  state: 'collecting' | 'sealed' | 'lost' = 'collecting';
  readonly shard: Shard;
  readonly span: KeySpan;
  readonly #machine: ShardStateMachine;
  readonly #keys: ShardKeys;
  /** A Raft snapshot replaces the shard's state, which is how it is detected. */
  readonly #shardState: ShardState;
  readonly #range: RowRange;
  readonly #budget: MemoryAccount;
  #bytes = 0;
  #wantedRevision: number | null = null;
  #collected: Collected[] = [];
  /** In key order. These rows are newer than the deleted ranges. */
  #overlay: readonly OverlayRow[] = [];
  readonly #deletedRanges: RowRange[] = [];
  /** The time that decides which entries have expired. */
  #timeUs: number;

  /** The view must be opened synchronously with this call. */
  constructor(machine: ShardStateMachine, span: KeySpan, budget: MemoryAccount) {
    this.#machine = machine;
    this.shard = machine.shard;
    this.#keys = machine.shardKeys;
    this.#shardState = machine.state;
    this.#range = machine.shardKeys.scanRange(span);
    this.span = { startKey: toEncodedKey(this.#range.start), endKey: toEncodedKey(this.#range.end) };
    this.#budget = budget;
    this.#timeUs = machine.timeUs;
    machine.changes.subscribe(this);
  }

  toEngineKey(encodedKey: Buffer): Buffer {
    return this.#keys.fromEncoded(encodedKey);
  }

  changed(change: AppliedChange): void {
    if (change.kind === 'internal' || change.kind === 'expire') return;
    assert(this.state === 'collecting', 'a part that is sealed or lost receives no changes');
    const { revision } = change;
    const key = Buffer.from(change.kind === 'deleteRange' ? change.start : change.key);
    const row = change.kind === 'set' ? Buffer.concat([change.head, change.value]) : null;
    this.#collected.push(change.kind === 'deleteRange' ? { revision, key, end: change.end } : { revision, key, row });
    this.#charge(overlayChangeBytes + key.length + (row?.length ?? 0));
    if (this.#budget.freeBytes < 0) this.close();
  }

  /** A follower can reach the revision and apply a split in one batch, between two calls of seal(). */
  beforeAdminCommand(): void {
    if (this.#wantedRevision !== null) this.seal(this.#wantedRevision);
  }

  /** Fixes the state at a revision if the replica has resolved it. Otherwise it keeps collecting. */
  seal(revision: number): void {
    if (this.state !== 'collecting') return;
    this.#wantedRevision = revision;
    const machine = this.#machine;
    const hasSameKeys = getEpoch(machine.shard).version === getEpoch(this.shard).version;
    if (!hasSameKeys || machine.phase !== 'normal' || machine.state !== this.#shardState) this.close();
    else if (resolvedRevision(machine, this.#range) >= revision) {
      machine.changes.unsubscribe(this);
      this.#buildOverlay(revision);
      this.#timeUs = Math.max(this.#timeUs, machine.nextTimeMs() * 1000);
      this.state = 'sealed';
    }
  }

  close(): void {
    this.state = 'lost';
    this.#machine.changes.unsubscribe(this);
    this.#collected = [];
    this.#overlay = [];
    this.#charge(-this.#bytes);
  }

  /** Returns the row that an engine key has in the snapshot, given its row in the view. */
  selectRow(key: Buffer, stored: Buffer | null): Buffer | null {
    assert(this.state === 'sealed', 'INV-70: a key is read only once its revision is resolved');
    const newer = this.#overlay[findInOverlay(this.#overlay, key)];
    const older = this.#isDeleted(key) ? null : stored;
    const row = newer?.key.equals(key) === true ? newer.value : older;
    return row === null || isExpired(row, this.#timeUs) ? null : row;
  }

  #isDeleted(key: Buffer): boolean {
    return this.#deletedRanges.some(({ start, end }) => inRange(key, start, end));
  }

  /** Reads a page from the start of a span, which must lie in this part. The page may be empty. */
  async read(view: EngineView, request: PageRequest): Promise<Pick<ReadSnapshotResult, 'rows' | 'nextKey' | 'count'>> {
    assert(this.state === 'sealed', 'INV-70: a part is read only once its revision is resolved');
    const { prefix, limit, keysOnly, countBelow, hidesIndexRows = false } = request;
    const requested = this.#keys.scanRange({ startKey: request.startKey, endKey: request.endKey });
    const { start } = requested;
    const end = requested.end.compare(this.#range.end) < 0 ? requested.end : this.#range.end;
    const overlay = this.#overlay;
    const headers = keysOnly ? { valueBytesMax: rowHeaderBytesMax } : {};
    const page = await view.scan({ start, end, limit, maxBytes: pageBytesMax, ...headers });
    let next = nextStart(page) ?? end;
    const newer = overlay.slice(findInOverlay(overlay, start), findInOverlay(overlay, next));
    const rows: SnapshotRow[] = [];
    let bytes = 0;
    let count = 0;
    for (const { key, value } of this.#merge(page.rows, newer)) {
      if (value === null || isExpired(value, this.#timeUs)) continue;
      if (prefix.length > 0 && !hasPrefix(key.subarray(this.#keys.userKeyAt), prefix)) continue;
      if (hidesIndexRows && isIndexRow(this.#keys.userKey(key))) continue;
      if (countBelow !== undefined) {
        if (countBelow.length === 0 || key.compare(countBelow, 0, undefined, this.#keys.userKeyAt) < 0) count++;
        continue;
      }
      rows.push({ key: toEncodedKey(key), row: keysOnly ? sliceRowHeader(value) : value });
      bytes += key.length + value.length;
      if (rows.length < limit && bytes < 2 * pageBytesMax) continue;
      if (page.more || newer.length > 0) next = keyAfter(key);
      break;
    }
    return { rows, nextKey: toEncodedKey(next), count };
  }

  #merge(stored: readonly OverlayRow[], newer: readonly OverlayRow[]): readonly OverlayRow[] {
    if (newer.length + this.#deletedRanges.length === 0) return stored;
    const replaced = new Set(newer.map(({ key }) => key.toString('latin1')));
    const kept = stored.filter(({ key }) => !replaced.has(key.toString('latin1')) && !this.#isDeleted(key));
    return [...kept, ...newer].sort((a, b) => a.key.compare(b.key));
  }

  /** The changes of one key are applied in the order of their revisions, so the last one wins. */
  #buildOverlay(revision: number): void {
    const rows = new Map<string, OverlayRow>();
    for (const change of this.#collected) {
      if (change.revision > revision) continue;
      if ('row' in change) rows.set(change.key.toString('latin1'), { key: change.key, value: change.row });
      else {
        for (const [name, { key }] of rows) if (inRange(key, change.key, change.end)) rows.delete(name);
        this.#deletedRanges.push({ start: change.key, end: change.end });
      }
    }
    this.#collected = [];
    this.#overlay = [...rows.values()].sort((a, b) => a.key.compare(b.key));
    this.#charge(-this.#bytes);
    for (const { key, value } of this.#overlay) this.#charge(overlayChangeBytes + key.length + (value?.length ?? 0));
  }

  #charge(bytes: number): void {
    this.#bytes += bytes;
    this.#budget.add(bytes);
    assert(this.#bytes >= 0 && this.#budget.bytes >= this.#bytes, 'the budget counts the bytes of every part');
  }
}

/** Returns the index of the first row that is not below the key. */
function findInOverlay(overlay: readonly OverlayRow[], key: Buffer): number {
  return firstIndex(overlay.length, (at) => (overlay[at]?.key ?? key).compare(key) >= 0);
}
