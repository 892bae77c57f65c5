import type { Logger } from '../../src/base/logger.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import type { ReplicaChecksum, StoreCommand } from '../../src/gen/skerry/v1/placement.js';
import type { ClusterView } from '../view/cluster_view.js';
import {
  scrubChecksInClusterMax,
  scrubReplyMs,
  scrubRequestsMax,
  scrubShardsInFlightMax,
  scrubShardsPerReportMax,
  scrubSlowdownFactor,
  scrubStartMs,
  scrubWindowShards,
} from '../limits.js';
import { type CheckedReplica, differenceLine, compareChecksums, type ScrubVerdict } from './verdict.js';

/**
 * The scrubber checks that the replicas of a shard are consistent. It checks all shards on a schedule, and
 * single shards on request. Each store takes part in a few checks at a time, so a larger cluster runs more.
 *
 *     waiting ─▶ VerifyShard to the leader ─▶ ChecksumCommand through the shard's log
 *        ▲            │ rejected                    ─▶ a checksum from each replica
 *        └────────────┘ (limited retries)           ─▶ all arrived, or no more can ─▶ verdict
 *
 * Every replica computes its checksum at the same log index, so writes continue during a check. An
 * inconsistency is only reported, because an administrator must decide which replica is correct. Results are
 * stored in the placement state (ClusterState.scrubResults), so they survive a change of the leader.
 */
export interface ScrubberOptions {
  readonly view: ClusterView;
  readonly logger: Logger;
  readonly bytesPerSecond: number;
  readonly send: (storeId: number, command: StoreCommand) => void;
  /** Ids must stay unique for as long as a delayed report can arrive. */
  readonly newCheckId: () => number;
  /** Called when a check has finished, because a request may be waiting for it. */
  readonly onFinished: () => void;
  /** Called with a verdict when a shard's replicas differ, and with null when they are equal again. */
  readonly found?: (shardId: number, verdict: ScrubVerdict | null) => void;
}

/** A requested check. */
export interface ScrubCheck {
  readonly shardId: number;
  verdict: ScrubVerdict | null;
}

interface Member {
  readonly replicaId: number;
  readonly storeId: number;
  report: ReplicaChecksum | null;
}

interface RunningCheck {
  readonly check: ScrubCheck;
  /** False until the command has been sent to a leader, and again after a leader has rejected it. */
  sent: boolean;
  checkId: number;
  members: readonly Member[];
  /** The deadline for finding a leader that accepts the command, and the deadline for the checksums. */
  readonly requestUntilMs: number;
  untilMs: number;
  /** Why no leader has accepted the command. */
  lastRejection: string;
}

/** A scrub of all shards. */
interface ScrubRound {
  /** The shards that have not entered the window yet, or null if there are none. */
  rest: Iterator<{ readonly shardId: number }> | null;
  /** The shards that are checked next, as soon as their stores are free. */
  readonly window: Set<number>;
  readonly counts: Counts;
}

/** The number of finished checks, by outcome. */
type Counts = Record<ScrubVerdict['outcome'], number>;
const noCounts: Readonly<Counts> = { consistent: 0, inconsistent: 0, unchecked: 0 };

export class Scrubber {
  /** The last result of each shard whose replicas differed. */
  readonly inconsistent = new Map<number, ScrubVerdict>();
  readonly counts: Counts = { ...noCounts };
  readonly #options: ScrubberOptions;
  readonly #requests = new Set<ScrubCheck>();
  /** The number of running checks on each store. */
  readonly #checksOn = new Map<number, number>();
  readonly #running = new Set<RunningCheck>();
  #round: ScrubRound | null = null;

  constructor(options: ScrubberOptions) {
    this.#options = options;
    // Load the inconsistencies that earlier leaders found.
    for (const verdict of options.view.state.scrubResults.all()) this.inconsistent.set(verdict.shardId, verdict);
  }

  get checksRunning(): number {
    return this.#running.size;
  }

  /** Requests a check of one shard. Returns null if too many requests are queued. */
  request(shardId: number): ScrubCheck | null {
    if (this.#requests.size >= scrubRequestsMax) return null;
    const check = { shardId, verdict: null };
    this.#requests.add(check);
    this.#startWaiting(0);
    return check;
  }

  /** Starts a scrub of all shards, unless one is already running. */
  startRound(): void {
    if (this.#round !== null) return;
    const { shards } = this.#options.view.state;
    if (shards.size === 0) return;
    this.#round = { rest: shards.all(), window: new Set(), counts: { ...noCounts } };
    this.#options.logger.info({ shards: shards.size }, 'comparing the replicas of all shards');
    this.#startWaiting();
  }

  /** Handles a checksum that a store reported. */
  checksumReported(storeId: number, report: ReplicaChecksum): void {
    for (const running of this.#running) {
      if (!running.sent || running.checkId !== report.checkId) continue;
      const member = running.members.find((m) => m.replicaId === report.replicaId && m.storeId === storeId);
      if (member !== undefined) member.report = report;
      this.#finishIfComplete(running);
    }
    this.#startWaiting(scrubShardsPerReportMax);
  }

  /** Handles a rejection by the leader's store. A later tick resends the command to the current leader. */
  commandResult(commandId: number, error: TypedError | undefined): void {
    for (const running of this.#running) {
      if (running.checkId !== commandId || error === undefined) continue;
      running.sent = false;
      running.lastRejection = `its leader rejected the check: ${error.message}`;
    }
  }

  shardRemoved(shardId: number): void {
    this.inconsistent.delete(shardId);
  }

  tick(): void {
    const { nowMs } = this.#options.view;
    for (const running of this.#running) {
      if (!running.sent && nowMs < running.requestUntilMs) this.#send(running);
      else if (nowMs >= (running.sent ? running.untilMs : running.requestUntilMs)) this.#finish(running);
      else this.#finishIfComplete(running);
    }
    this.#startWaiting();
  }

  /** Starts the checks whose stores are free. It examines all requests, and `count` shards of the round. */
  #startWaiting(count = scrubWindowShards): void {
    /** The stores that a request waits for. The round must not keep them busy. */
    const reserved = new Set<number>();
    const listStores = (shardId: number): number[] =>
      this.#options.view.state.shards.get(shardId)?.replicas.map(({ storeId }) => storeId) ?? [];
    const mayStart = (shardId: number): boolean =>
      this.#running.size < scrubChecksInClusterMax &&
      listStores(shardId).every((id) => !reserved.has(id) && (this.#checksOn.get(id) ?? 0) < scrubShardsInFlightMax);
    for (const check of this.#requests) {
      if (mayStart(check.shardId)) {
        this.#requests.delete(check);
        this.#start(check);
      } else {
        for (const storeId of listStores(check.shardId)) reserved.add(storeId);
      }
    }
    const round = this.#round;
    if (round === null) return;
    while (round.rest !== null && round.window.size < scrubWindowShards) {
      const next = round.rest.next();
      if (next.done === true) round.rest = null;
      else round.window.add(next.value.shardId);
    }
    let left = Math.min(count, round.window.size);
    for (const shardId of round.window) {
      if (left-- === 0) break;
      round.window.delete(shardId);
      if (mayStart(shardId)) this.#start({ shardId, verdict: null });
      else round.window.add(shardId);
    }
    if (round.rest !== null || round.window.size > 0 || this.#running.size > 0) return;
    this.#round = null;
    this.#options.logger.info(round.counts, 'the replicas of all shards were compared');
  }

  #start(check: ScrubCheck): void {
    const requestUntilMs = this.#options.view.nowMs + scrubStartMs;
    const lastRejection = 'no leader of the shard can be reached';
    const times = { requestUntilMs, untilMs: requestUntilMs };
    const running: RunningCheck = { check, sent: false, checkId: 0, members: [], ...times, lastRejection };
    this.#running.add(running);
    this.#send(running);
  }

  #countOnStores({ members }: RunningCheck, by: 1 | -1): void {
    for (const { storeId } of members) this.#checksOn.set(storeId, (this.#checksOn.get(storeId) ?? 0) + by);
  }

  /** Starts a check of the shard's current replicas. A replica that is added later is not included. */
  #send(running: RunningCheck): void {
    const { view, send, newCheckId, bytesPerSecond } = this.#options;
    const { shardId } = running.check;
    const replicas = view.state.shards.get(shardId)?.replicas ?? [];
    this.#countOnStores(running, -1);
    running.members = replicas.map(({ replicaId, storeId }) => ({ replicaId, storeId, report: null }));
    this.#countOnStores(running, 1);
    if (replicas.length < 2) {
      running.lastRejection = 'there is no other replica to compare it with';
      this.#finish(running);
      return;
    }
    const leader = view.findLiveLeader(shardId);
    if (leader === undefined) return;
    const checkId = newCheckId();
    const readingMs = ((view.status(shardId)?.approximateBytes ?? 0) * 1_000) / bytesPerSecond;
    Object.assign(running, {
      checkId,
      sent: true,
      untilMs: view.nowMs + scrubReplyMs + readingMs * scrubSlowdownFactor,
    });
    const value = { shardId, checkId, bytesPerSecond };
    send(leader.leaderStoreId, { commandId: checkId, command: { $case: 'verifyShard', value } });
  }

  #finishIfComplete(running: RunningCheck): void {
    const waiting = running.members.some((m) => m.report === null && this.#blocker(running, m) === null);
    if (running.sent && !waiting) this.#finish(running);
  }

  /** Returns why no report can be expected from a replica, or null if one can. */
  #blocker({ check }: RunningCheck, { replicaId, storeId }: Member): string | null {
    const { view } = this.#options;
    if (!view.isConnected(storeId)) return 'its store cannot be reached';
    if (view.isQuarantined(replicaId)) return 'it is quarantined; see `skerry cluster health`';
    return view.findProgress(check.shardId, replicaId)?.down === true ? 'it does not respond to its leader' : null;
  }

  #finish(running: RunningCheck): void {
    const { check, members, sent, lastRejection } = running;
    this.#running.delete(running);
    this.#countOnStores(running, -1);
    const now = new Set(this.#options.view.state.shards.get(check.shardId)?.replicas.map((r) => r.replicaId));
    const late = sent ? 'its checksum did not arrive in time' : lastRejection;
    const replicas = members
      // A replica that was removed in the meantime needs no report.
      .filter((m) => m.report !== null || now.has(m.replicaId))
      .map((m): CheckedReplica => ({ ...m, reason: this.#blocker(running, m) ?? late }));
    check.verdict = compareChecksums(check.shardId, replicas);
    this.#note(check.verdict);
    this.#options.onFinished();
  }

  #note(verdict: ScrubVerdict): void {
    const { logger } = this.#options;
    const { shardId, outcome, index, replicas } = verdict;
    this.counts[outcome]++;
    if (outcome === 'inconsistent') {
      this.inconsistent.set(shardId, verdict);
      this.#options.found?.(shardId, verdict);
      logger.error({ shardId, index, replicas }, `replicas differ: ${differenceLine(verdict)}`);
    } else if (outcome === 'consistent') {
      if (this.inconsistent.delete(shardId)) {
        this.#options.found?.(shardId, null);
        logger.info({ shardId, index }, 'the replicas of a shard are equal again');
      }
    } else if (replicas.length > 1) {
      logger.warn({ shardId, replicas }, 'not all replicas of a shard could be compared');
    }
    // A manual check during the round is counted too, because its shard was compared.
    if (this.#round !== null) this.#round.counts[outcome]++;
  }
}
