import { assert } from '../../../base/assert.js';
import { appendCompact } from '../../../base/short_list.js';
import { MsgType, noEntries } from '../../../raft/message.js';
import type { ConfState, LogEntry, HardState, Message, SnapshotMeta } from '../../../raft/message.js';
import type { Ready } from '../../../raft/ready.js';
import type { EntriesUnavailable, RaftStorage } from '../../../raft/storage.js';
import { RaftLogError } from '../../log/log_error.js';
import type { LogRecord } from '../../log/raft_log.js';
import type { GroupLog } from '../../log/segmented_group.js';
import type { StagedForInstall } from '../host.js';
import { isRunning } from '../host_context.js';
import type { PeerParts } from './peer_parts.js';
import type { Replica } from './replica.js';

/**
 * One group's part of the shared log, exposed to the core as RaftStorage.
 *
 * Entries that are only on disk are loaded asynchronously, one range at a time. After each load, the core
 * retries all of its reads, and the range is kept until the end of that turn.
 *
 * This class also turns the group's Readys into log records, in order, and installs snapshots between them:
 *
 *     Ready ─▶ records ─▶ turn writer
 *     Ready with a snapshot ─▶ state machine installs, durably ─▶ reset record ─▶ turn writer
 *                              (later Readys wait)
 */
export class ReplicaStorage implements RaftStorage {
  readonly #peer: Replica;
  readonly #parts: PeerParts;
  readonly #log: GroupLog;
  #isLoading = false;
  #loaded: readonly LogEntry[] = noEntries;
  /** The latest hard state. Only its commit index may be newer than what was written to the log. */
  #hardState: HardState;
  #commitUnwritten = false;
  #mayHaveVoted: boolean;
  /** The Readys that arrived while a snapshot was being installed. */
  #waiting: Ready[] = [];
  #staged: StagedForInstall | null = null;
  #installing: Promise<void> | null = null;
  #isLogDurable = false;

  constructor(peer: Replica, parts: PeerParts, log: GroupLog) {
    this.#peer = peer;
    this.#parts = parts;
    this.#log = log;
    this.#hardState = log.hardState ?? { term: 0, vote: 0, commit: 0 };
    // The log keeps only the vote of the latest term.
    this.#mayHaveVoted = this.#hardState.term > 0;
  }

  /** A vote is sent only after its Ready has passed through here. */
  get mayHaveVoted(): boolean {
    return this.#mayHaveVoted;
  }

  initialState(): { hardState: HardState | null; confState: ConfState } {
    return { hardState: this.#log.hardState, confState: this.#peer.confState };
  }

  firstIndex(): number {
    return this.#log.firstIndex();
  }

  lastIndex(): number {
    return this.#log.lastIndex();
  }

  term(index: number): number | 'compacted' | 'unavailable' {
    return this.#log.term(index);
  }

  entries(lo: number, hi: number, maxBytes: number): readonly LogEntry[] | EntriesUnavailable {
    const found = this.#log.entries(lo, hi, maxBytes);
    if (found !== 'pending') return found;
    // The log may have been truncated since the load.
    const loaded = this.#loaded.filter(({ index, term }) => index >= lo && index < hi && this.term(index) === term);
    if (loaded[0]?.index === lo) return loaded;
    if (!this.#isLoading) {
      this.#isLoading = true;
      this.load(lo, hi, maxBytes, (entries) => this.#retryReads(entries));
    }
    return 'pending';
  }

  /** Describes a snapshot of the current state, or returns null if none can be sent now. */
  snapshot(): SnapshotMeta | null {
    const { appliedIndex: index, appliedTerm: term, confState } = this.#peer;
    return index === 0 || !this.#parts.sender.hasCapacity ? null : { index, term, confState };
  }

  mayApplyUnsynced(entry: LogEntry): boolean {
    return this.#parts.writer.mayApplyAhead && this.#peer.stateMachine.mayApplyUnsynced?.(entry) === true;
  }

  needsSnapshot(): boolean {
    return this.#peer.stateMachine.needsSnapshot === true;
  }

  /** Calls `done` with the first entries of [lo, hi), or with none if they are gone or unreadable. */
  load(lo: number, hi: number, maxBytes: number, done: (entries: readonly LogEntry[]) => void): void {
    const { host } = this.#parts;
    this.#log
      .load(lo, hi, maxBytes)
      .catch((error: unknown) => {
        const code = error instanceof RaftLogError ? error.code : null;
        if (code === 'entryDamaged') this.#peer.reportCorruption();
        else if (code !== 'entriesGone' && !this.#peer.stopped) throw error;
        return noEntries;
      })
      .then((entries) => {
        if (isRunning(host)) done(entries);
      })
      .catch((error: unknown) => host.fail(error));
  }

  #retryReads(loaded: readonly LogEntry[]): void {
    if (this.#peer.stopped) return;
    this.#isLoading = false;
    this.#loaded = loaded;
    this.#peer.core.entriesLoaded();
    this.#parts.turn.markDirty(this.#peer);
  }

  /** Called after the core has produced its Ready. */
  releaseLoaded(): void {
    this.#loaded = noEntries;
  }

  /** True while a snapshot is staged for this group or being installed. The group then accepts no other. */
  get hasSnapshot(): boolean {
    return this.#staged !== null || this.#installing !== null;
  }

  get isInstalling(): boolean {
    return this.#installing !== null;
  }

  stage(staged: StagedForInstall): void {
    assert(!this.hasSnapshot, 'one snapshot at a time');
    this.#staged = staged;
  }

  /**
   * Called once the group's first log record is durable. A snapshot waits for that, because after a crash, a
   * replica with data but without a log counts as one that has lost its votes (prepare_log.ts).
   */
  logCreated(): void {
    this.#isLogDurable = true;
    if (this.#staged !== null && isRunning(this.#parts.host)) this.#parts.turn.markDirty(this.#peer);
  }

  /**
   * Offers the staged snapshot to the core once all delivered entries are applied, so that the state machine
   * can install it immediately. Returns the offered snapshot for discardIfUnaccepted().
   */
  offerStaged(): StagedForInstall | null {
    const staged = this.#staged;
    const peer = this.#peer;
    if (staged === null || !this.#isLogDurable || peer.applyState !== 'idle' || this.#installing !== null) return null;
    if (!this.#parts.receiver.isAccepted(staged.head)) return staged;
    const { message } = staged.head;
    if (message.snapshot !== null && peer.core.beginRegainingState(message.snapshot))
      this.#installBesideLog(staged, message.snapshot);
    else peer.stepRemote(message);
    return staged;
  }

  /** Installs a snapshot whose last entry is in the log, which stays (src/raft/roles/lost_state.ts). */
  #installBesideLog(staged: StagedForInstall, meta: SnapshotMeta): void {
    const peer = this.#peer;
    this.#staged = null;
    this.#installing = this.#parts.receiver.install(peer, meta, staged, () => {
      this.#installing = null;
      if (peer.stopped) return;
      peer.restored(meta);
      peer.core.finishRegainingState(meta);
      this.#resumeAfter(meta);
    });
  }

  /** Discards an offered snapshot that the core did not accept. Called after handling the core's Ready. */
  discardIfUnaccepted(offered: StagedForInstall | null): void {
    if (offered !== null && this.#staged === offered) this.#discardStaged();
  }

  /** Persists a Ready's hard state, entries and snapshot. */
  append(ready: Ready): void {
    this.#mayHaveVoted ||= ready.messagesAfterSync.some(grantsVote);
    if (this.#installing !== null) this.#waiting.push(ready);
    else if (ready.snapshot === null) this.#write(ready, null);
    else this.#install(ready, ready.snapshot);
  }

  #install(ready: Ready, snapshot: SnapshotMeta): void {
    const staged = this.#staged;
    const peer = this.#peer;
    assert(
      staged !== null && staged.head.message.snapshot?.index === snapshot.index,
      'the core installs the snapshot that it was given',
    );
    assert(peer.applyState === 'idle', 'nothing is being applied below a snapshot');
    this.#staged = null;
    this.#installing = this.#parts.receiver.install(peer, snapshot, staged, () => this.#installed(ready, snapshot));
  }

  /** Called once the installed snapshot is durable. Only then may the log discard what it covers (INV-27). */
  #installed(ready: Ready, meta: SnapshotMeta): void {
    this.#installing = null;
    if (this.#peer.stopped) return;
    this.#peer.restored(meta);
    this.#write(ready, meta);
    this.#resumeAfter(meta);
  }

  #resumeAfter(meta: SnapshotMeta): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const later of waiting) this.append(later);
    this.#peer.skippedTo(meta.index);
  }

  /** Creates the log records for one Ready. With `restored`, the log restarts after that snapshot. */
  #write(ready: Ready, restored: SnapshotMeta | null): void {
    const before = this.#hardState;
    const { groupId } = this.#peer;
    if (ready.hardState !== null) {
      this.#hardState = ready.hardState;
      this.#commitUnwritten = true;
    }
    const { term, vote, commit } = this.#hardState;
    let records: LogRecord[] = [];
    if (restored !== null) {
      this.#hardState = { term, vote, commit: Math.max(commit, restored.index) };
      const { index } = restored;
      records = [{ kind: 'reset', groupId, index, term: restored.term, hardState: this.#hardState }];
      this.#commitUnwritten = false;
    }
    const promised = term !== before.term || vote !== before.vote;
    if (ready.entries.length > 0 || (promised && restored === null)) {
      const hardState = this.#commitUnwritten ? this.#hardState : null;
      records = appendCompact(records, { kind: 'append', groupId, hardState, entries: ready.entries });
      this.#commitUnwritten = false;
    }
    this.#parts.writer.add(this.#peer, records, ready);
  }

  /** Discards all pending work. Resolves once any snapshot installation has finished. */
  async stop(): Promise<void> {
    this.#waiting = [];
    this.#discardStaged();
    await this.#installing;
  }

  #discardStaged(): void {
    const staged = this.#staged;
    this.#staged = null;
    if (staged !== null) this.#parts.receiver.discard(staged);
  }
}

function grantsVote({ type, reject }: Message): boolean {
  return type === MsgType.MsgVoteResp && !reject;
}
