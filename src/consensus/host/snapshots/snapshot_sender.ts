import { markReached } from '../../../base/coverage_marks.js';
import { isCorruptionError } from '../../../storage/engine.js';
import type { Message } from '../../../raft/message.js';
import { isRunning, type HostContext } from '../host_context.js';
import type { Replica } from '../replica/replica.js';
import { SnapshotMeter, type SnapshotStatus } from './snapshot_meter.js';

interface SendJob {
  /** Identifies the group and the follower. */
  readonly key: string;
  readonly peer: Replica;
  readonly message: Message;
}

/**
 * Sends snapshots. Each MsgSnap from the core becomes a job that opens a snapshot of the state machine,
 * streams it, and reports the outcome to the core. The index in the MsgSnap is only a lower bound; the
 * snapshot is sent with its actual index.
 *
 * There is at most one job per follower of a group. A few jobs run concurrently across all groups, and the
 * rest are queued. If the queue is full, the core is told that the snapshot failed, and retries when the
 * follower next responds.
 */
export class SnapshotSender {
  readonly #host: HostContext;
  readonly #active = new Set<string>();
  readonly #queue: SendJob[] = [];
  readonly #running = new Set<Promise<void>>();
  /** The last snapshot of each follower, by its replica id. */
  readonly #meters = new WeakMap<Replica, Map<number, SnapshotMeter>>();

  constructor(host: HostContext) {
    this.#host = host;
  }

  /** False if the queue is full and the core should not start another snapshot. */
  get hasCapacity(): boolean {
    return this.#queue.length < this.#host.options.limits.snapshotSendQueue;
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
    this.#queue.push({ key, peer, message });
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
    await Promise.all(this.#running);
  }

  #startNext(): void {
    while (this.#running.size < this.#host.options.limits.snapshotsSending) {
      const job = this.#queue.shift();
      if (job === undefined) return;
      const done = this.#run(job).then(() => {
        this.#running.delete(done);
        if (isRunning(this.#host)) this.#startNext();
      });
      this.#running.add(done);
    }
  }

  async #run(job: SendJob): Promise<void> {
    const { key, peer, message } = job;
    let ok = false;
    try {
      ok = await this.#send(job);
    } catch (error) {
      markReached('snapshot-not-delivered');
      // The stream failed or the receiver rejected the snapshot. The core will retry.
      this.#host.logger.info(
        { err: error, groupId: peer.groupId, to: message.to },
        'the receiver did not accept a snapshot',
      );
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

  async #send({ peer, message }: SendJob): Promise<boolean> {
    const hostId = peer.findHost(message.to);
    if (peer.stopped || !peer.isLeader() || hostId === 0 || !this.#host.transport.isConnected(hostId)) return false;
    const snapshot = await peer.stateMachine.openSnapshot();
    const { meta, descriptor, formatVersion } = snapshot;
    const { runtime, transport } = this.#host;
    const meter = this.#openMeter(peer, message);
    meter.beginAttempt(runtime.nowMs());
    await transport.sendSnapshot(hostId, {
      head: { groupId: peer.groupId, message: { ...message, snapshot: meta }, descriptor, formatVersion },
      next: () => {
        if (peer.stopped || !isRunning(this.#host)) return Promise.reject(new Error('the group was stopped'));
        return snapshot.next().catch((error: unknown) => {
          if (isCorruptionError(error)) peer.reportCorruption();
          throw error;
        });
      },
      acknowledged: (bytes) => meter.acknowledge(bytes, runtime.nowMs()),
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
