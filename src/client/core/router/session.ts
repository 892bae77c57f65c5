import { assert } from '../../../base/assert.js';
import { WriteAges, type WriteClock } from './write_ages.js';

/**
 * The client side of request deduplication. A session assigns sequence numbers to writes, and tells each
 * shard which of them it can forget.
 *
 * A write keeps its sequence number across retries. A shard applies each sequence number of a session once,
 * and must remember it as long as a retry is possible. Each request therefore carries a low watermark: the
 * smallest outstanding sequence number among the writes whose keys are currently in that shard, including
 * writes that are waiting to retry. No retry is sent below the watermark. Watermarks are per shard, so that a
 * stuck write does not hold back other shards. After a split or merge, the affected writes are reassigned by
 * the new ranges.
 *
 * If a split separates the keys of a write with an unknown outcome, the write continues in parts. Each part
 * has its own sequence number and also carries that of the original, which may already have been applied. A
 * part holds the watermark at or below both.
 *
 * A write that was abandoned without a response may still be in a socket buffer or a Raft log. It does not
 * hold back the watermark, but it is finished only when the watermark has passed it. From then on, the shard
 * rejects it however late it arrives.
 */

/** The fields of a write that the session uses. */
export interface SequencedWrite {
  /** The sequence number, or 0 if none is assigned yet. */
  sequence: number;
  /** The sequence numbers of the writes that this one was split from, in ascending order. */
  partOf: readonly number[];
  /** Its node in the list of its key's shard. This field and the following ones are private to the session. */
  node: WriteNode | null;
  /** Its nodes in the lists of other shards and, for a part, those with the original's sequence number. */
  moreNodes: WriteNode[] | null;
  /** True if the write was abandoned with an unknown outcome and will not be retried. */
  isAbandoned: boolean;
}

const noSequences: readonly number[] = [];

/** The deduplication state of a write. */
export class SessionEntry<W> implements SequencedWrite {
  readonly write: W;
  sequence = 0;
  partOf = noSequences;
  /** The shard for which the sequence number was assigned. */
  shardId = 0;
  node: WriteNode | null = null;
  moreNodes: WriteNode[] | null = null;
  isAbandoned = false;

  constructor(write: W) {
    this.write = write;
  }
}

/** A node in one shard's list of outstanding writes, which is sorted by sequence number. */
export interface WriteNode {
  readonly write: SequencedWrite;
  readonly sequence: number;
  readonly list: OutstandingList;
  /** The list's `numbered` before this write, or a lower bound if it was numbered for another shard. */
  readonly position: number;
  previous: WriteNode | null;
  next: WriteNode | null;
}

class OutstandingList {
  first: WriteNode | null = null;
  last: WriteNode | null = null;
  /** The number of nodes that belong to abandoned writes. */
  abandoned = 0;
  /** True once the shard's range has changed and the writes in this list are being reassigned. */
  isDropped = false;
  /** The total weight of the writes that have joined the list. */
  numbered = 0;

  insert(write: SequencedWrite, sequence: number, position: number): WriteNode {
    const node: WriteNode = { write, sequence, list: this, position, previous: this.last, next: null };
    // New writes are appended. Only reassigned writes have to search the list.
    while (node.previous !== null && node.previous.sequence > sequence) {
      node.next = node.previous;
      node.previous = node.previous.previous;
    }
    if (node.previous === null) this.first = node;
    else node.previous.next = node;
    if (node.next === null) this.last = node;
    else node.next.previous = node;
    if (write.isAbandoned) this.abandoned++;
    return node;
  }

  remove(node: WriteNode): void {
    if (node.write.isAbandoned) this.abandoned--;
    if (node.previous === null) this.first = node.next;
    else node.previous.next = node.next;
    if (node.next === null) this.last = node.previous;
    else node.next.previous = node.previous;
    // Clear the links, so that an old node does not keep later ones from being garbage collected early.
    node.previous = null;
    node.next = null;
  }
}

/** The placeholder shard id for keys without a known route. */
const noShardId = 0;

export class Session {
  /** The session id, or 0 until the cluster has assigned one. */
  #id = 0;
  #nextSequence = 1;
  #ages: WriteAges | null = null;
  readonly #shards = new Map<number, OutstandingList>();
  /** The number of abandoned writes that may still be applied. */
  #abandoned = 0;
  readonly #onFinished: (write: SequencedWrite) => void;

  /** `onFinished` is called synchronously when an abandoned write can no longer be applied. */
  constructor(onFinished: (write: SequencedWrite) => void) {
    this.#onFinished = onFinished;
  }

  get id(): number {
    return this.#id;
  }

  open(id: number): void {
    assert(this.#id === 0 && id > 0, 'a session is opened once');
    this.#id = id;
  }

  /** Assigns the next sequence number to a write that has none. */
  number(write: SequencedWrite): void {
    assert(write.sequence === 0, 'a write is numbered once');
    write.sequence = this.#nextSequence++;
    this.#ages?.recordSequence(write.sequence);
  }

  /** Starts to track the ages of writes. Without a clock, no write counts as recent. */
  trackAges(clock: WriteClock): void {
    this.#ages = new WriteAges(clock);
  }

  /** Whether a write, and every write that it was split from, is recent (write_ages.ts). */
  isRecent({ sequence, partOf }: SequencedWrite): boolean {
    return this.#ages?.isRecent(partOf[0] ?? sequence) ?? false;
  }

  /**
   * Assigns a numbered write to the shard that contains all its keys, replacing any earlier assignment. It
   * takes the space of `weight` plain writes in the shard's session table.
   */
  assignToShard(write: SequencedWrite, shardId: number, weight = 1): void {
    const { node, moreNodes } = write;
    write.node = null;
    write.moreNodes = null;
    this.#insert(write, shardId, node, weight);
    this.#leave(node, moreNodes);
  }

  /** Like assignToShard(), for keys in several shards. A null id stands for a key whose shard is unknown. */
  assignToShards(write: SequencedWrite, shardIds: Iterable<number | null>): void {
    const { node, moreNodes } = write;
    write.node = null;
    write.moreNodes = null;
    for (const shardId of new Set(shardIds)) this.#insert(write, shardId ?? noShardId, node, 1);
    this.#leave(node, moreNodes);
    if (write.isAbandoned) this.#passAll(write);
  }

  #insert(write: SequencedWrite, shardId: number, old: WriteNode | null, weight: number): void {
    assert(write.sequence > 0, 'a write is numbered before it is assigned to a shard');
    let list = this.#shards.get(shardId);
    if (list === undefined) {
      list = new OutstandingList();
      this.#shards.set(shardId, list);
    }
    const [oldest] = write.partOf;
    // After a split or merge, the shard may have inherited any write that was numbered since this one.
    const later = this.#nextSequence - 1 - (oldest ?? write.sequence);
    const position = old?.list === list ? old.position : list.numbered - later;
    if (old?.list !== list) list.numbered += weight;
    const node = list.insert(write, write.sequence, position);
    if (write.node === null) write.node = node;
    else (write.moreNodes ??= []).push(node);
    if (oldest !== undefined) (write.moreNodes ??= []).push(list.insert(write, oldest, position));
  }

  /** Removes a write that has a response or was replaced by its parts. The call is idempotent. */
  remove(write: SequencedWrite): void {
    const { node, moreNodes } = write;
    write.node = null;
    write.moreNodes = null;
    this.#leave(node, moreNodes);
  }

  /** Removes a write's old nodes. It is called last, so that a moving write holds the watermark throughout. */
  #leave(node: WriteNode | null, moreNodes: readonly WriteNode[] | null): void {
    if (node === null) return;
    node.list.remove(node);
    for (const one of moreNodes ?? []) one.list.remove(one);
    this.#pass(node.list);
    for (const { list } of moreNodes ?? []) this.#pass(list);
  }

  /** Abandons a write that has no response and will not be retried. */
  abandon(write: SequencedWrite): void {
    write.isAbandoned = true;
    if (write.node === null) {
      this.#onFinished(write);
      return;
    }
    this.#abandoned++;
    for (const { list } of listNodes(write)) list.abandoned++;
    this.#passAll(write);
  }

  /**
   * Whether there are too many abandoned writes, some of them in this shard. They accumulate while an older
   * write is still being retried and holds back the watermark.
   */
  isBlocked(shardId: number, abandonedMax: number): boolean {
    return this.#abandoned >= abandonedMax && (this.#shards.get(shardId)?.abandoned ?? 0) > 0;
  }

  #passAll(write: SequencedWrite): void {
    for (const { list } of listNodes(write)) this.#pass(list);
  }

  /** Removes the abandoned writes that the watermark has passed from a shard's list. */
  #pass(list: OutstandingList): void {
    if (list.isDropped) return;
    for (let first = list.first; first?.write.isAbandoned === true; first = list.first) {
      const { write } = first;
      list.remove(first);
      const left = listNodes(write).filter((node) => node !== first);
      write.node = left[0] ?? null;
      write.moreNodes = left.slice(1);
      if (left.length > 0) continue;
      this.#abandoned--;
      this.#onFinished(write);
    }
  }

  /** Returns the weight of the writes that a shard must remember: those from its low watermark on. */
  span(shardId: number): number {
    const first = this.#shards.get(shardId)?.first ?? null;
    return first === null ? 0 : first.list.numbered - first.position;
  }

  /** Returns the low watermark. Every earlier write to this shard has a response or was abandoned. */
  ackedBelow(shardId: number): number {
    return this.#shards.get(shardId)?.first?.sequence ?? this.#nextSequence;
  }

  /**
   * Returns the writes to reassign after these shards have changed, plus those without a known shard.
   * Abandoned writes come last, so that the writes that hold back the watermarks are reassigned first.
   */
  unassign(shardIds: readonly number[]): SequencedWrite[] {
    const writes = new Set<SequencedWrite>();
    for (const shardId of [noShardId, ...shardIds]) {
      const list = this.#shards.get(shardId);
      if (list === undefined) continue;
      for (let node = list.first; node !== null; node = node.next) writes.add(node.write);
      list.isDropped = true;
      this.#shards.delete(shardId);
    }
    const all = [...writes];
    return [...all.filter((write) => !write.isAbandoned), ...all.filter((write) => write.isAbandoned)];
  }
}

function listNodes({ node, moreNodes }: SequencedWrite): WriteNode[] {
  return node === null ? [] : [node, ...(moreNodes ?? [])];
}
