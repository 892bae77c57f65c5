import { markReached } from '../../../base/coverage_marks.js';
import { RepeatFilter } from '../../../base/repeat_filter.js';
import { errorMessage } from '../../../base/thrown.js';
import { isCorruptionError } from '../../../storage/engine.js';
import { isMember } from '../../../raft/confchange/conf_state.js';
import type { Message } from '../../../raft/message.js';
import { isRunning, type HostContext } from '../host_context.js';
import { yieldingLogShare } from '../limits.js';
import type { HostLiveness } from '../liveness/host_liveness.js';
import type { Replica } from '../replica/replica.js';
import { estimateLogCost } from '../turn/catch_up.js';
import { SnapshotMeter, type SnapshotStatus } from './snapshot_meter.js';

interface SendJob {
  /** Identifies the group and the follower. */
  readonly key: string;
  readonly peer: Replica;
  readonly message: Message;
  readonly requestedAtMs: number;
}

/**
 * Sends snapshots. Each MsgSnap from the core becomes a job that opens a snapshot of the state machine,
 * streams it, and reports the outcome to the core. The index in the MsgSnap is only a lower bound; the
 * snapshot is sent with its actual index.
 *
 * There is at most one job per follower of a group. A few jobs run concurrently across all groups, and the
 * rest are queued. If the queue is full, the core is told that the snapshot failed, and retries when the
 * follower next responds. A job ends when its follower leaves the group, as after a canceled move, because the
 * receiver may not learn of its removal for a long time.
 *
 * The snapshot for a move yields to callers if placement allows that, and so does the one for a lagging voter while no
 * write waits for it. Both stop yielding as soon as the group lacks a voter, if they have taken too long, or if much
 * was written meanwhile. Any other snapshot is a repair, which never waits for one that yields.
 */
export class SnapshotSender {
  readonly #host: HostContext;
  readonly #liveness: HostLiveness;
  readonly #active = new Set<string>();
  readonly #failures = new RepeatFilter();
  readonly #queue: SendJob[] = [];
  readonly #running = new Map<Promise<void>, SendJob>();
  /** The learner whose snapshots may yield. Placement adds one at a time. */
  readonly #moves = new WeakMap<
    Replica,
    { readonly learnerId: number; readonly term: number; readonly atMs: number }
  >();
  /** The last snapshot of each follower, by its replica id. */
  readonly #meters = new WeakMap<Replica, Map<number, SnapshotMeter>>();

  constructor(host: HostContext, liveness: HostLiveness) {
    this.#host = host;
    this.#liveness = liveness;
  }

  /** False if the queue is full and the core should not start another snapshot. */
  get hasCapacity(): boolean {
    return this.#queue.length < this.#host.options.limits.snapshotSendQueue;
  }

  allowYielding(peer: Replica, learnerId: number): void {
    this.#moves.set(peer, { learnerId, term: peer.term(), atMs: this.#host.runtime.nowMs() });
  }

  request(peer: Replica, message: Message): void {
    const key = `${String(peer.groupId)}:${String(message.to)}`;
    if (!this.hasCapacity || this.#active.has(key)) {
      peer.snapshotReported(message.to, false);
      return;
    }
    this.#active.add(key);
    // Pin the entries after this index, which the follower will need to catch up.
    peer.pins.pin(message.to, peer.appliedIndex);
    this.#queue.push({ key, peer, message, requestedAtMs: this.#host.runtime.nowMs() });
    this.#startNext();
  }

  /** Returns the progress of the last snapshot that the peer has begun to send to a follower in this term. */
  findStatus(peer: Replica, replicaId: number): SnapshotStatus | undefined {
    const meter = this.#meters.get(peer)?.get(replicaId);
    return meter?.term === peer.term() ? meter.status(this.#host.runtime.nowMs()) : undefined;
  }

  /** Discards the queued jobs and waits for the running ones. */
  async close(): Promise<void> {
    this.#queue.length = 0;
    await Promise.all(this.#running.keys());
  }

  #startNext(): void {
    for (let job = this.#takeNext(); job !== undefined; job = this.#takeNext()) {
      const done = this.#run(job).then(() => {
        this.#running.delete(done);
        if (isRunning(this.#host)) this.#startNext();
      });
      this.#running.set(done, job);
    }
  }

  /** Removes and returns the job that may start now, if there is one. Repairs come first. */
  #takeNext(): SendJob | undefined {
    const { snapshotsSending } = this.#host.options.limits;
    const repairs = [...this.#running.values()].filter((job) => !this.#yields(job)).length;
    if (repairs >= snapshotsSending) return undefined;
    const at = this.#queue.findIndex((job) => !this.#yields(job));
    if (at >= 0) return this.#queue.splice(at, 1)[0];
    return this.#running.size < snapshotsSending ? this.#queue.shift() : undefined;
  }

  #yields({ peer, message: { to, snapshot }, requestedAtMs }: SendJob): boolean {
    const { runtime, transport, options } = this.#host;
    const { voters, learners } = peer.confState;
    const move = this.#moves.get(peer);
    const isMove = move?.learnerId === to && move.term === peer.term() && learners.includes(to);
    if (!isMove && (!voters.includes(to) || peer.core.waitsFor(to))) return false;
    const isUp = (hostId: number): boolean => transport.isConnected(hostId) && !this.#liveness.stalled.has(hostId);
    if (!voters.every((voter) => voter === peer.replicaId || isUp(peer.findHost(voter)))) return false;
    // If the log dropped the entries after this snapshot, the follower would need one snapshot after another.
    if (estimateLogCost(peer, snapshot?.index ?? 0) >= options.compaction.groupBytesMax * yieldingLogShare)
      return false;
    const arrivedMib = (this.findStatus(peer, to)?.bytes ?? 0) / 2 ** 20;
    const elapsedMs = runtime.nowMs() - (isMove ? move.atMs : requestedAtMs);
    return elapsedMs < options.limits.yieldingMsMax + arrivedMib * options.limits.yieldingMsPerMib;
  }

  async #run(job: SendJob): Promise<void> {
    const { key, peer, message } = job;
    let ok = false;
    try {
      ok = await this.#send(job);
    } catch (error) {
      markReached('snapshot-not-delivered');
      // The stream failed or the receiver rejected the snapshot. The core will retry.
      const { logger, runtime } = this.#host;
      if (this.#failures.admit(`${key} ${errorMessage(error)}`, runtime.nowMs()))
        logger.info({ err: error, groupId: peer.groupId, to: message.to }, 'the receiver did not accept a snapshot');
    }
    this.#active.delete(key);
    if (ok) {
      this.#host.counters.snapshotsSent++;
      peer.pins.markSent(message.to, this.#host.runtime.nowMs() + this.#host.options.compaction.snapshotPinMs);
    } else {
      peer.pins.unpin(message.to);
      this.#meters.get(peer)?.get(message.to)?.markFailed();
    }
    // A snapshot sent in an earlier term does not count as a success in the current term.
    if (isRunning(this.#host)) peer.snapshotReported(message.to, ok && peer.term() === message.term);
  }

  async #send(job: SendJob): Promise<boolean> {
    const { peer, message } = job;
    const hostId = peer.findHost(message.to);
    if (peer.stopped || !peer.isLeader() || hostId === 0 || !this.#host.transport.isConnected(hostId)) return false;
    if (!isMember(peer.confState, message.to)) return false;
    const snapshot = await peer.stateMachine.openSnapshot();
    const { meta, descriptor, formatVersion } = snapshot;
    const { runtime, transport } = this.#host;
    const meter = this.#openMeter(peer, message);
    meter.beginAttempt(runtime.nowMs());
    const head = { groupId: peer.groupId, message: { ...message, snapshot: meta }, descriptor, formatVersion };
    await transport.sendSnapshot(hostId, {
      head: this.#yields(job) ? { ...head, yields: true } : head,
      yields: () => this.#yields(job),
      next: () => {
        if (peer.stopped || !isRunning(this.#host)) return Promise.reject(new Error('the group was stopped'));
        if (!isMember(peer.confState, message.to)) return Promise.reject(new Error('the replica was removed'));
        return snapshot.next().catch((error: unknown) => {
          if (isCorruptionError(error)) peer.reportCorruption();
          throw error;
        });
      },
      acknowledged: (bytes) => {
        meter.acknowledge(bytes, runtime.nowMs());
        // A queued move may have become a repair.
        if (isRunning(this.#host)) this.#startNext();
      },
      close: () => snapshot.close(),
    });
    meter.markDelivered();
    return true;
  }

  /** Continues the meter of a failed attempt, or starts a new one. Those of removed followers are dropped. */
  #openMeter(peer: Replica, { to, term }: Message): SnapshotMeter {
    const meters = this.#meters.get(peer) ?? new Map<number, SnapshotMeter>();
    for (const replicaId of meters.keys()) if (peer.findHost(replicaId) === 0) meters.delete(replicaId);
    const last = meters.get(to);
    const meter = last?.term === term && !last.isDelivered ? last : new SnapshotMeter(term, this.#host.runtime.nowMs());
    this.#meters.set(peer, meters.set(to, meter));
    return meter;
  }
}
