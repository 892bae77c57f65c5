import { sleep } from '../../../base/runtime.js';
import type { Message, SnapshotMeta } from '../../../raft/message.js';
import type { SnapshotHeadInfo, SnapshotSink } from '../../../net/transport/transport.js';
import type { StagedForInstall, StagingWriter } from '../host.js';
import { isRunning, type HostContext } from '../host_context.js';
import type { Replica } from '../replica/replica.js';
import { removeStagedFiles, StagedFileWriter } from './staging.js';

/** A rejected snapshot. The message is returned to the sender. */
class SnapshotRefusedError extends Error {
  override readonly name = 'SnapshotRefusedError';
}

/** How often a waiting offer looks for a free place. It is short compared with a snapshot that fills one. */
const offerPollMs = 50;

type ReplicaFor = (fromHost: number, groupId: number, message: Message) => Replica | null;

/**
 * Stages incoming snapshots on disk and passes each to its group's core once it is complete and synced
 * (INV-26). It receives one snapshot per group and a few per host at a time.
 *
 * An accepted snapshot is installed in three steps (INV-26, INV-27): the state machine persists it, the log
 * is reset, and the snapshot is acknowledged. A crash after the first step leaves the applied index beyond
 * the end of the log, which the group's next start repairs (prepare_log.ts).
 */
export class SnapshotReceiver {
  readonly #host: HostContext;
  readonly #replicaFor: ReplicaFor;
  readonly #receiving = new Set<number>();
  /** The bytes of each group's snapshot that is being received or installed, oldest first. */
  readonly #stagedBytes = new Map<number, number>();
  #count = 0;
  /** Staged files that are being removed. */
  readonly #removing = new Set<Promise<void>>();

  constructor(host: HostContext, replicaFor: ReplicaFor) {
    this.#host = host;
    this.#replicaFor = replicaFor;
  }

  /** @throws SnapshotRefusedError if this host cannot accept the snapshot now */
  async receive(fromHost: number, head: SnapshotHeadInfo): Promise<SnapshotSink> {
    const { groupId } = head;
    const meta = head.message.snapshot;
    const { runtime, options } = this.#host;
    // A rejected sender would return at its next heartbeat, each time with a new view and a new connection.
    const untilMs = runtime.nowMs() + options.limits.snapshotOfferWaitMs;
    while (this.#isFull(head) && isRunning(this.#host) && runtime.nowMs() < untilMs) await sleep(runtime, offerPollMs);
    if (!isRunning(this.#host)) throw new SnapshotRefusedError('the host is closing');
    if (meta === null) throw new SnapshotRefusedError('the snapshot has no metadata');
    if (this.#receiving.has(groupId)) throw new SnapshotRefusedError('another snapshot of the group is being received');
    if (this.#isFull(head)) throw new SnapshotRefusedError('too many snapshots are being received');
    const { stateMachine } = this.#checkAcceptable(fromHost, head);
    this.#receiving.add(groupId);
    try {
      this.#count++;
      const name = `${String(groupId)}-${String(meta.index)}-${String(meta.term)}-${String(this.#count)}.staged`;
      const file = await StagedFileWriter.create(this.#host.disk, this.#host.stagingDirectory, name);
      return this.#createSink(fromHost, head, stateMachine.wrapStagingFile?.(head.descriptor, file) ?? file);
    } catch (error) {
      this.#receiving.delete(groupId);
      throw error;
    }
  }

  #isFull({ yields }: SnapshotHeadInfo): boolean {
    const { snapshotsReceiving, yieldingSnapshotsReceiving } = this.#host.options.limits;
    return this.#receiving.size >= Math.min(snapshotsReceiving, yields ? yieldingSnapshotsReceiving : Infinity);
  }

  #createSink(fromHost: number, head: SnapshotHeadInfo, writer: StagingWriter): SnapshotSink {
    const { groupId } = head;
    return {
      write: async (chunk, crc32) => {
        this.#stagedBytes.set(groupId, (this.#stagedBytes.get(groupId) ?? 0) + chunk.length);
        this.#checkAcceptable(fromHost, head);
        await writer.write(chunk, crc32);
      },
      finish: async () => {
        const staged = await writer.finish();
        this.#checkAcceptable(fromHost, head).deliverSnapshot(fromHost, { head, staged });
        this.#receiving.delete(groupId);
      },
      abort: async () => {
        this.#receiving.delete(groupId);
        this.#stagedBytes.delete(groupId);
        await writer.abort();
      },
    };
  }

  #checkAcceptable(fromHost: number, head: SnapshotHeadInfo): Replica {
    if (!isRunning(this.#host)) throw new SnapshotRefusedError('the host is closing');
    const peer = this.#replicaFor(fromHost, head.groupId, head.message);
    if (peer === null) throw new SnapshotRefusedError('this host has no replica of the group');
    if (peer.term() > head.message.term) throw new SnapshotRefusedError('the snapshot comes from an earlier term');
    const readVersion = peer.stateMachine.snapshotFormatVersion;
    if (head.formatVersion !== readVersion) {
      throw new SnapshotRefusedError(
        `the snapshot has format version ${String(head.formatVersion)}; this host reads ${String(readVersion)}`,
      );
    }
    if (peer.storage.hasSnapshot) throw new SnapshotRefusedError('a snapshot is being installed');
    if (!this.isAccepted(head)) {
      throw new SnapshotRefusedError('the snapshot does not fit on the disk or overlaps another replica');
    }
    return peer;
  }

  get stagedBytes(): number {
    return [...this.#stagedBytes.values()].reduce((sum, staged) => sum + staged, 0);
  }

  /**
   * Asks the store whether to accept the snapshot. Older snapshots get priority when space is short, because
   * otherwise none might complete.
   */
  isAccepted(head: SnapshotHeadInfo): boolean {
    const groups = [...this.#stagedBytes.keys()];
    const upTo = groups.indexOf(head.groupId) + 1;
    const bytes = [...this.#stagedBytes.values()].slice(0, upTo).reduce((sum, staged) => sum + staged, 0);
    return this.#host.callbacks.acceptSnapshot?.(head.groupId, head, bytes) ?? true;
  }

  /** Starts the installation synchronously, and calls `done` once the snapshot is durable. */
  async install(peer: Replica, meta: SnapshotMeta, snapshot: StagedForInstall, done: () => void): Promise<void> {
    try {
      await peer.stateMachine.installSnapshot(meta, snapshot.head.descriptor, snapshot.staged);
      this.discard(snapshot);
      if (this.#host.failed) return;
      this.#host.counters.snapshotsReceived++;
      if (snapshot.staged.attachments !== undefined) this.#host.counters.snapshotsWithAttachments++;
      done();
    } catch (error) {
      this.#host.fail(error);
    }
  }

  /** Removes a staged snapshot that is no longer needed. If that fails, the store's next start removes it. */
  discard(snapshot: StagedForInstall): void {
    const { path, attachments } = snapshot.staged;
    this.#stagedBytes.delete(snapshot.head.groupId);
    const removed = removeStagedFiles(this.#host.disk, path, attachments !== undefined).catch((error: unknown) => {
      this.#host.logger.warn({ err: error, path }, 'staged snapshot could not be removed');
    });
    this.#removing.add(removed);
    void removed.then(() => this.#removing.delete(removed));
  }

  async close(): Promise<void> {
    await Promise.all(this.#removing);
  }
}
