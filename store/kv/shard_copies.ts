import { createHash } from 'node:crypto';
import { viewIdleMs } from '../../src/base/limits.js';
import { toEncodedKey } from '../../src/storage/keys.js';
import type { Engine, EngineView, PackedPage } from '../../src/storage/engine.js';
import { failedPrecondition, serverIsBusy } from '../../src/model/wire_errors.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { type CopyOp, encodeCopyPageHead, ResultKind } from '../../src/net/wire/kv_codec.js';
import { busyRetryAfterMs, copiesMax, copyPageBytesMax, snapshotPageBytesMax, pageRowsMax } from '../limits.js';
import { resolvedRevision } from '../history/shard_history.js';
import { ShardKeys } from '../shard/shard_keys.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import { RowTag } from '../snapshots/shard_snapshot.js';
import type { KvCall } from './kv_call.js';
import { type DeadlineWheel, type DeadlineEntry, notInWheel } from './deadline_wheel.js';

const pageLimits = {
  limit: pageRowsMax,
  maxBytes: snapshotPageBytesMax,
  // A page is one chunk, unless its last row is large.
  chunkBytes: 2 * snapshotPageBytesMax,
};

/** A consistent view of a shard from the time when the copy began. */
interface Copy {
  readonly shard: Shard;
  readonly revision: number;
  readonly resolved: number;
  readonly view: EngineView;
  /** The idle timeout, which closes the view if the client stops requesting pages. */
  readonly idle: DeadlineEntry;
}

/**
 * Exports whole shards for backups. All pages of a copy are read from one engine view, regardless of later
 * changes to the shard.
 */
export class ShardCopies {
  readonly #engine: Engine;
  readonly #deadlines: DeadlineWheel;
  readonly #copies = new Map<number, Copy>();
  #opening = 0;
  #lastId: number;

  /** `firstId` must differ for each process, so that a view id from before a restart is not accepted. */
  constructor(engine: Engine, deadlines: DeadlineWheel, firstId: number) {
    this.#engine = engine;
    this.#deadlines = deadlines;
    this.#lastId = firstId;
  }

  /** Serves one page. Rejects if the engine has failed. */
  async page(call: KvCall, op: CopyOp): Promise<void> {
    const id = op.view === 0 ? await this.#open(call.machine) : op.view;
    if (id === null) {
      call.fail(serverIsBusy('copies', busyRetryAfterMs));
      return;
    }
    const copy = this.#copies.get(id);
    if (copy?.shard.keyspaceId !== call.machine.shard.keyspaceId) {
      call.fail(failedPrecondition('VIEW_GONE', 'the view of this shard copy is closed: restart from the first page'));
      return;
    }
    const { shard, view, revision, resolved } = copy;
    const keys = new ShardKeys(shard);
    const { start, end } = keys.scanRange(op);
    const parts: Buffer[] = [];
    const hash = createHash('sha256');
    let entries = 0;
    let bytes = 0;
    let next: Buffer | null = start;
    let isLast = false;
    // While a page is read, its view is not idle.
    this.#deadlines.remove(copy.idle);
    try {
      // Read in several smaller steps, so that other requests can use the storage thread in between.
      while (next !== null && bytes < copyPageBytesMax) {
        const from = { start: next, end, tag: RowTag.data, skip: keys.prefix.length };
        const page: PackedPage = await view.pack({ ...from, ...pageLimits });
        for (const chunk of page.chunks) {
          hash.update(chunk);
          bytes += chunk.length;
          parts.push(chunk);
        }
        entries += page.rows;
        next = page.next;
      }
      isLast = next === null && end.equals(keys.end);
    } finally {
      // Another attempt at the same page may have finished first, and may have closed the view.
      this.#deadlines.remove(copy.idle);
      if (isLast) this.#close(id);
      else if (this.#copies.has(id)) this.#deadlines.add(copy.idle, viewIdleMs);
    }
    const sha256 = hash.digest();
    const head = { view: isLast ? 0 : id, revision, resolved, nextKey: toEncodedKey(next ?? end), entries, sha256 };
    // The content is omitted if the caller already has it.
    const isKnown = sha256.equals(op.sha256);
    call.complete(ResultKind.copy, encodeCopyPageHead(head, isKnown ? null : bytes), isKnown ? undefined : parts);
  }

  async #open(machine: ShardStateMachine): Promise<number | null> {
    if (this.#copies.size + this.#opening >= copiesMax) return null;
    // The view includes everything that has been applied so far.
    const { shard, revision } = machine;
    const resolved = resolvedRevision(machine);
    this.#opening++;
    try {
      const view = await this.#engine.openView();
      const id = ++this.#lastId;
      this.#copies.set(id, { shard, revision, resolved, view, idle: { ...notInWheel, expire: () => this.#close(id) } });
      return id;
    } finally {
      this.#opening--;
    }
  }

  #close(id: number): void {
    const copy = this.#copies.get(id);
    this.#copies.delete(id);
    void copy?.view.close();
  }
}
