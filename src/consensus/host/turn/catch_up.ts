import { getOrInsert } from '../../../base/maps.js';
import type { LogEntry } from '../../../raft/message.js';
import type { Progress } from '../../../raft/tracker/progress.js';
import type { HostContext } from '../host_context.js';
import { catchUpSliceBytesMax, catchUpSliceElections, entryCostBytes, inflightBytesMax } from '../limits.js';
import type { Replica } from '../replica/replica.js';

/** A part of a backlog that is being read, or that its follower has not acknowledged yet. */
interface Slice {
  readonly member: Progress;
  lastIndex: number;
  readonly costBytes: number;
  /** The cost of all writes of this host when it began. */
  readonly writtenBytes: number;
  /** Infinity while it is being read. */
  untilTick: number;
}

/** The lagging followers on one other host. Both queues have the order of their turns, and map to the leader. */
interface Link {
  /** Those for which writes wait. */
  readonly urgent: Map<Progress, Replica>;
  readonly others: Map<Progress, Replica>;
  /** Those that are in neither queue until their slice is read. */
  readonly reading: Set<Progress>;
  window: Slice[];
}

/**
 * Sends backlogs: the committed entries that followers lack, as after an outage. A host that returns lacks entries of
 * all its groups at once, so the limits are per host and not per group (INV-66).
 *
 *     core reports a follower ─▶ queue of its host ─▶ slice, from memory or disk ─▶ window ─▶ applied (held_acks.ts)
 *                                       ▲    └─▶ snapshot, if that is cheaper          │
 *                                       └──────────────────────────────────────────────┘
 *
 * A turn starts slices of a limited total cost for each host, so callers wait for no more than that. A catch-up that is
 * slower than the writes never ends, however. Slices therefore grow with the pending proposals, and the window grows by
 * what was written during its round trip.
 */
export class CatchUp {
  readonly #host: HostContext;
  readonly #markDirty: (peer: Replica) => void;
  readonly #links = new Map<number, Link>();

  constructor(host: HostContext, markDirty: (peer: Replica) => void) {
    this.#host = host;
    this.#markDirty = markDirty;
  }

  isActive(hostId: number): boolean {
    return this.#links.has(hostId);
  }

  /** Queues a follower. One that is already queued keeps its place, unless it has become urgent. */
  add(peer: Replica, member: Progress): void {
    const link = getOrInsert(this.#links, peer.findHost(member.id), createLink);
    if (link.reading.has(member) || link.urgent.has(member)) return;
    if (peer.core.waitsFor(member.id)) {
      link.others.delete(member);
      link.urgent.set(member, peer);
    } else if (link.others.has(member)) return;
    else link.others.set(member, peer);
    this.#host.wake();
  }

  /** Starts the slices of one turn. */
  run(): void {
    for (const [hostId, link] of this.#links) {
      link.window = link.window.filter((slice) => this.#isInFlight(slice));
      if (link.urgent.size + link.others.size > 0) this.#serve(link);
      else if (link.window.length === 0) this.#links.delete(hostId);
    }
  }

  #isInFlight({ member, lastIndex, untilTick }: Slice): boolean {
    if (untilTick === Infinity) return true;
    const isAwaited = member.state === 'replicate' && member.match < lastIndex && lastIndex < member.next;
    return isAwaited && this.#host.tick < untilTick;
  }

  get #writtenBytes(): number {
    return this.#host.log.endAddress + this.#host.counters.entriesProposed * entryCostBytes;
  }

  #serve(link: Link): void {
    const { options, budget } = this.#host;
    const sliceBytes = Math.min(options.limits.catchUpSliceBytes + 2 * budget.bytes, catchUpSliceBytesMax);
    const writtenBytes = this.#writtenBytes - (link.window[0]?.writtenBytes ?? this.#writtenBytes);
    const windowBytes = Math.min(options.limits.catchUpSlices * sliceBytes + writtenBytes, inflightBytesMax);
    let bytesLeft = Math.min(sliceBytes, windowBytes - link.window.reduce((sum, slice) => sum + slice.costBytes, 0));
    if (bytesLeft <= 0) return;
    for (const queue of [link.urgent, link.others]) {
      for (const [member, peer] of queue) {
        if (bytesLeft <= 0) break;
        queue.delete(member);
        bytesLeft -= this.#start(link, peer, member, sliceBytes);
      }
    }
    this.#host.wake();
  }

  /** Starts the next slice of a follower, or a snapshot. Returns its cost for this turn. */
  #start(link: Link, peer: Replica, member: Progress, sliceBytes: number): number {
    const end = peer.stopped ? 0 : peer.core.findBacklogEnd(member);
    if (end === 0) return entryCostBytes;
    const { next } = member;
    // One snapshot is enough. The receiver may reject it, or the writes during it may again cost more than another.
    const prefersSnapshot = !member.hadSnapshot && isSnapshotCheaper(this.#host, peer, next - 1);
    // An acknowledgement would make the core return to the log. The last one reports the follower again.
    if (prefersSnapshot && member.inflights.count > 0) return entryCostBytes;
    const isCompacted = next < peer.log.firstIndex();
    this.#markDirty(peer);
    if ((prefersSnapshot || isCompacted) && peer.core.skipBacklog(member)) return entryCostBytes;
    // The core tries the snapshot again when the follower next responds.
    if (isCompacted) return entryCostBytes;
    let lastIndex = next - 1;
    let costBytes = 0;
    while (lastIndex < end && costBytes < sliceBytes) costBytes += entryCostBytes + peer.log.dataLength(++lastIndex);
    const slice = { member, lastIndex, costBytes, writtenBytes: this.#writtenBytes, untilTick: Infinity };
    link.window.push(slice);
    // The last slice must not wait for a promise. Further entries would be committed meanwhile, without end.
    const cached = peer.log.entries(next, lastIndex + 1, Infinity);
    if (typeof cached !== 'string') this.#send(peer, slice, cached);
    else {
      link.reading.add(member);
      peer.storage.load(next, lastIndex + 1, Infinity, (entries) => {
        link.reading.delete(member);
        this.#send(peer, slice, entries);
      });
    }
    return costBytes;
  }

  #send(peer: Replica, slice: Slice, entries: readonly LogEntry[]): void {
    slice.untilTick = this.#host.tick + catchUpSliceElections * this.#host.options.electionTicks;
    slice.lastIndex = entries.at(-1)?.index ?? 0;
    if (peer.stopped) return;
    peer.core.sendBacklog(slice.member, entries);
    this.#markDirty(peer);
  }
}

function createLink(): Link {
  return { urgent: new Map(), others: new Map(), reading: new Set(), window: [] };
}

/** Returns the cost of the applied entries after an index, assuming that they have the average size. */
export function estimateLogCost({ log, appliedIndex }: Replica, afterIndex: number): number {
  const averageBytes = log.bytes() / Math.max(1, log.lastIndex() - log.firstIndex() + 1);
  return (appliedIndex - afterIndex) * (entryCostBytes + averageBytes);
}

export function isSnapshotCheaper({ options }: HostContext, peer: Replica, afterIndex: number): boolean {
  const snapshotBytes = peer.stateMachine.estimateSnapshotBytes?.(afterIndex) ?? Infinity;
  return options.limits.snapshotCostBytes + snapshotBytes < estimateLogCost(peer, afterIndex);
}
