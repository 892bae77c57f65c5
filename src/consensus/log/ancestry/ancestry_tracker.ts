import { repeatedLogMs } from '../../../base/limits.js';
import { markReached } from '../../../base/coverage_marks.js';
import { randomInt, type Runtime, type TimerHandle } from '../../../base/runtime.js';
import { currentRunId, judgeAncestry, unwitnessedBatches, type Ancestry } from '../../../model/ancestry.js';
import {
  type Anchors,
  OwnLineage as OwnAncestry,
  WitnessedLineages as WitnessedAncestries,
} from '../../../gen/skerry/v1/meta.js';
import { decodeUnbounded, encodeGenerated } from '../../../net/wire/generated_messages.js';
import { logAdvanceMs, witnessedHostsMax, witnessSaveMs } from '../limits.js';
import type { RaftLog } from '../raft_log.js';
import { AnchorTable, type WitnessKind } from './anchors.js';
import { type FileLocation, type ReadableLocation, readCheckedFile, writeCheckedFile } from './checked_file.js';
import { acceptLastRun, appendRun, findIsolationStart } from './isolated_runs.js';
import { Witness } from './witness.js';

const ownName = 'runs';
const witnessedName = 'witnessed';

/** Whether a file in the directory of the Raft log is written by the tracker, or is an unfinished version. */
export function isAncestryFile(name: string): boolean {
  return [ownName, witnessedName].includes(name.replace(/\.new$/, ''));
}

export async function readOwnAncestry(location: ReadableLocation): Promise<OwnAncestry> {
  return decodeUnbounded(OwnAncestry, await readCheckedFile(location, ownName));
}

type AnchorTables = Readonly<Record<WitnessKind, AnchorTable>>;

function listAnchors({ peer, other }: AnchorTables): Record<'peerAnchors' | 'otherAnchors', Anchors> {
  return { peerAnchors: peer.all, otherAnchors: other.all };
}

export interface AncestryOptions extends FileLocation {
  readonly runtime: Runtime;
  readonly log: Pick<RaftLog, 'id' | 'syncedSequence' | 'advance'>;
  /** The name of a restore that an administrator accepts. Each name applies to a directory only once. */
  readonly acceptRestore?: string | undefined;
  /** True if the directory had a host id before this start, so that even an empty log may be an old copy. */
  readonly wasRegistered?: boolean | undefined;
  /** The generation of the placement group whose recovery created the log. */
  readonly generation?: number | undefined;
  /** While it returns true, the log is not advanced. Only a server without peers may be idle. */
  readonly isIdle?: (() => boolean) | undefined;
  /** Creates the error with which a copy exits. It adds the remedy to the evidence. */
  readonly copyError: (evidence: string) => Error;
  /** Called once if this directory turns out to be a copy. The process must exit. */
  readonly fatal: (error: Error) => void;
}

/**
 * Keeps the ancestry of this data directory, and the records of other servers (src/model/ancestry.ts).
 * Both are files in the directory of the Raft log.
 *
 * A witness only refuses connections, and returns its record. A server exits only if its current ancestry
 * confirms that it is on a copy. A delayed message therefore cannot stop a healthy server.
 */
export class AncestryTracker {
  /** The other hosts of this server's Raft groups. */
  readonly peers: Witness;
  /** The stores that report to this placement member. */
  readonly stores: Witness;
  /** The placement members, if this server is a store. */
  readonly members: Witness;
  readonly #options: AncestryOptions;
  readonly #own: OwnAncestry;
  /** The last position that this process has sent to each peer. */
  readonly #sentTo = new Map<number, number>();
  /** No peer without an entry in #sentTo has been sent a later position. */
  #sentToOthers: number;
  /** The last position that it has sent to any server. */
  #sent: number;
  readonly #timers: readonly TimerHandle[];
  #acceptedSequence = 0;
  /** No later position may be reported (isolated_runs.ts). */
  #isolationStart: number;
  readonly #anchors: AnchorTables;
  #isAccepted = false;
  /** True if the acceptance of this run or an anchor still has to be written. */
  #hasOwnChanged = false;
  /** Those writes. It never rejects. */
  #writingOwn: Promise<void> | null = null;
  #isClosed = false;
  #refusal: Promise<Error> | null = null;
  #saving: Promise<boolean> | null = null;
  #displacedLoggedAtMs = -Infinity;
  /** The record that came with the last deferral. */
  #rival: Ancestry | null = null;

  /**
   * Begins a run, and resolves after that is durable. Call it before anything else writes to the log.
   * @throws the result of `copyError` if an earlier run was refused
   */
  static async open(options: AncestryOptions): Promise<AncestryTracker> {
    const { runtime, logger, log, acceptRestore = '' } = options;
    const own = await readOwnAncestry(options);
    const startedAtMs = Math.max(0, Math.floor(runtime.wallMs()));
    const isEmpty = log.syncedSequence === 0 && own.runs.length === 0;
    if (isEmpty) own.createdAtMs = startedAtMs;
    if (acceptRestore !== '' && acceptRestore !== own.restoreName) {
      logger.warn({ acceptRestore }, 'accepting this data directory even if it is an old copy');
      own.restoreName = acceptRestore;
      // A new directory is not a copy. Recording a restore for it would make mirrors suspect a fork.
      if (!isEmpty || options.wasRegistered === true) own.restoredAtMs = Math.max(own.restoredAtMs + 1, startedAtMs);
      own.refusal = '';
    }
    // Otherwise a supervisor could restart the copy until it reaches only servers that lack a later record.
    if (own.refusal !== '') throw options.copyError(own.refusal);
    const run = { runId: randomInt(runtime, 1, 2 ** 48), startSequence: log.syncedSequence, startedAtMs };
    const anchors = { peer: new AnchorTable(own.peerAnchors, run), other: new AnchorTable(own.otherAnchors, run) };
    Object.assign(own, appendRun(own, run), listAnchors(anchors));
    await writeCheckedFile(options, ownName, encodeGenerated(OwnAncestry, own));
    const witnessed = decodeUnbounded(WitnessedAncestries, await readCheckedFile(options, witnessedName));
    return new AncestryTracker(options, own, anchors, witnessed);
  }

  private constructor(
    options: AncestryOptions,
    own: OwnAncestry,
    anchors: AnchorTables,
    witnessed: WitnessedAncestries,
  ) {
    const { runtime, log } = options;
    this.#options = options;
    this.#own = own;
    this.#anchors = anchors;
    this.#isolationStart = findIsolationStart(own);
    this.peers = new Witness(runtime, witnessed.peers);
    this.stores = new Witness(runtime, witnessed.stores);
    this.members = new Witness(runtime, witnessed.members);
    this.#sent = this.#sentToOthers = this.#sequence;
    this.#timers = [
      // Without this, a clone of an idle server could not be distinguished from its restart.
      runtime.every(logAdvanceMs, () => {
        if (options.isIdle?.() !== true) log.advance();
      }),
      runtime.every(witnessSaveMs, () => {
        if (this.#saving === null) void this.save();
        if (this.#hasOwnChanged) this.#saveOwn();
      }),
    ];
  }

  /** Every later run of this directory begins at or after this position. */
  get #syncedPosition(): number {
    return Math.max(0, this.#options.log.syncedSequence - unwitnessedBatches);
  }

  /** The position to report to witnesses. */
  get #sequence(): number {
    return Math.max(0, Math.min(this.#syncedPosition, this.#isolationStart - unwitnessedBatches));
  }

  /** True once this directory is known to be a copy. The server must then communicate no more. */
  get isRefused(): boolean {
    return this.#refusal !== null;
  }

  /** True if this run has the setting `accept_restore`, even if an earlier run has applied it. */
  get acceptsRestore(): boolean {
    return this.#options.acceptRestore !== undefined;
  }

  /** The name of the last restore that this directory has accepted, if any. */
  get restoreName(): string | undefined {
    return this.#own.restoreName || undefined;
  }

  /** When this server or a peer last accepted a restore, or 0. A peer may have passed on its old replicas. */
  get lastRestoreAtMs(): number {
    return Math.max(this.#own.restoredAtMs, this.peers.restoredAtMs);
  }

  /** Identifies the last restore of this directory, and says whether the current run has accepted it. */
  get ownRestore(): { readonly restoredAtMs: number; readonly isNew: boolean } {
    const { restoredAtMs, runs } = this.#own;
    return { restoredAtMs, isNew: this.acceptsRestore && restoredAtMs >= (runs.at(-1)?.startedAtMs ?? 0) };
  }

  /**
   * Returns the ancestry to present to a peer, or without `peerId` to a server of the other kind. It has the
   * last position that was sent there instead of the current one, because the log of a process that was
   * reverted with its memory keeps growing, and would soon pass the position that the witness remembers.
   */
  present(peerId?: number): Ancestry {
    const { log, generation } = this.#options;
    const { runs, earlier, restoredAtMs, createdAtMs } = this.#own;
    const sequence = peerId === undefined ? this.#sent : (this.#sentTo.get(peerId) ?? this.#sentToOthers);
    const acceptedSequence = this.#acceptedSequence;
    const anchors = peerId === undefined ? this.#anchors.other.all : this.#anchors.peer.select(peerId);
    return { logId: log.id, runs, earlier, anchors, sequence, acceptedSequence, restoredAtMs, createdAtMs, generation };
  }

  /** Returns the current position, to be sent on a connection whose handshake has succeeded. */
  reportPosition(peerId?: number): number {
    if (!this.#isAccepted) this.#saveOwn();
    this.#sent = this.#sequence;
    if (peerId === undefined) return this.#sent;
    if (this.#sentTo.set(peerId, this.#sent).size > witnessedHostsMax) {
      this.#sentTo.clear();
      this.#sentToOthers = this.#sent;
    }
    return this.#sent;
  }

  /**
   * Anchors this run at a witness, in the background. The witness must have admitted the run, because a copy
   * could otherwise move its anchor past what the witness remembers. Returns false if this run has too many
   * witnesses to anchor another.
   */
  anchor(kind: WitnessKind, witnessId: number): boolean {
    const table = this.#anchors[kind];
    if (table.add(witnessId)) this.#saveOwn();
    return !table.isExcluded(witnessId);
  }

  /** True once that anchor is durable. Only then may the witness be told. */
  isAnchored(kind: WitnessKind, witnessId: number): boolean {
    return this.#anchors[kind].isAnchored(witnessId);
  }

  /** Records that another server has accepted this run, and its anchors. */
  #saveOwn(): void {
    this.#isAccepted = this.#hasOwnChanged = true;
    if (this.#writingOwn === null && this.#needsWrite()) this.#writingOwn = this.#writeOwn();
  }

  async #writeOwn(): Promise<void> {
    try {
      do {
        this.#hasOwnChanged = false;
        const anchors = listAnchors(this.#anchors);
        Object.assign(this.#own, acceptLastRun(this.#own), anchors);
        await writeCheckedFile(this.#options, ownName, encodeGenerated(OwnAncestry, this.#own));
        this.#isolationStart = Infinity;
        this.#anchors.peer.confirm(anchors.peerAnchors);
        this.#anchors.other.confirm(anchors.otherAnchors);
      } while (this.#needsWrite());
    } catch (err) {
      // The earlier position and anchors stay valid, so a full disk need not stop the server.
      this.#options.logger.warn({ err }, 'could not record that another server has accepted this one; retrying');
      this.#hasOwnChanged = true;
    }
    this.#writingOwn = null;
  }

  /** A frame that is sent after close() must not start a write, and none may overwrite a refusal. */
  #needsWrite(): boolean {
    return this.#hasOwnChanged && !this.#isClosed && !this.isRefused;
  }

  /** Notes a message from a server that has admitted this run. */
  noteAccepted(): void {
    this.#acceptedSequence = this.#syncedPosition;
  }

  /**
   * Compares this directory with what `witness` remembers of it, and returns whether the two may communicate.
   * If the directory is a copy, that is recorded and the server fails. `peerId` is as in present().
   */
  check(witnessed: Ancestry | undefined, witness: string, peerId?: number): boolean {
    if (this.isRefused) return false;
    const { runtime, logger } = this.#options;
    const verdict = judgeAncestry(this.present(peerId), witnessed);
    if (verdict === 'copy') {
      this.refuse(`${witness} has seen this server in a state that the directory lacks`);
    } else if (verdict === 'displaced' && runtime.nowMs() - this.#displacedLoggedAtMs >= repeatedLogMs) {
      this.#displacedLoggedAtMs = runtime.nowMs();
      logger.error(
        { witness },
        'a copy of this data directory has run in its place, or this machine was reverted to a snapshot; this ' +
          'server is excluded until another server accepts it: ' +
          'see "Copies of a data directory" in docs/store_failures.md',
      );
    }
    return verdict === 'continues' || verdict === 'original';
  }

  /**
   * Notes that placement defers this run in favour of `rival`, which is connected with the same id. If that
   * run keeps advancing, it is alive, and a copy of it is refused despite an accepted restore. The copy would
   * otherwise wait, and replace the original with old data at its next restart.
   */
  noteDeferred(rival: Ancestry): void {
    const previous = this.#rival;
    this.#rival = rival;
    if (previous === null) return;
    const isAlive = currentRunId(rival) === currentRunId(previous) && rival.sequence > previous.sequence;
    if (isAlive && this.isCopyDespiteRestore(rival)) this.refuse('the original is still running');
  }

  /** Whether a record shows that this directory is a copy, even if an administrator has accepted it. */
  isCopyDespiteRestore(witnessed: Ancestry): boolean {
    return judgeAncestry({ ...this.present(), restoredAtMs: witnessed.restoredAtMs }, witnessed) === 'copy';
  }

  /** Ends the start of a server that has been refused. @throws the result of `copyError` */
  async throwIfRefused(): Promise<void> {
    if (this.#refusal !== null) throw await this.#refusal;
  }

  /** Saves the records of other servers, and returns whether they are durable. It never rejects. */
  async save(): Promise<boolean> {
    while (this.#saving !== null) await this.#saving;
    if (![this.peers, this.stores, this.members].some(({ hasChanged }) => hasChanged)) return true;
    this.#saving = this.#writeWitnessed().finally(() => (this.#saving = null));
    return this.#saving;
  }

  async close(): Promise<void> {
    for (const timer of this.#timers) timer.cancel();
    this.#isClosed = true;
    await this.#writingOwn;
    await this.#refusal;
    await this.save();
  }

  async #writeWitnessed(): Promise<boolean> {
    const records = { peers: this.peers.take(), stores: this.stores.take(), members: this.members.take() };
    const content = encodeGenerated(WitnessedAncestries, records);
    try {
      await writeCheckedFile(this.#options, witnessedName, content);
      return true;
    } catch (err) {
      // The previous records stay valid, so a full disk need not stop the server.
      this.#options.logger.warn({ err }, 'could not save the log positions of other servers; retrying');
      this.peers.hasChanged = true;
      return false;
    }
  }

  /** Records that this directory is a copy, and makes the server fail. */
  refuse(evidence: string): void {
    if (this.isRefused) return;
    const { logger, copyError, fatal } = this.#options;
    markReached('copy-refused');
    const content = encodeGenerated(OwnAncestry, { ...this.#own, refusal: evidence });
    this.#refusal = Promise.resolve(this.#writingOwn)
      .then(() => writeCheckedFile(this.#options, ownName, content))
      .catch((err: unknown) => logger.warn({ err }, 'could not record that this data directory is a copy'))
      .then(() => copyError(evidence));
    void this.#refusal.then(fatal);
  }
}
