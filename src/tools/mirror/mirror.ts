import { backoffMs } from '../../base/backoff.js';
import { pause } from '../../base/runtime.js';
import { errorMessage } from '../../base/thrown.js';
import { hasReason } from '../../client/core/history/history_calls.js';
import type { MirrorState } from '../../client/core/history/mirror_access.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { hasErrorCode } from '../../client/errors.js';
import { SkerryError, type SkerryErrorCode } from '../../client/index.js';
import { compareClaims, compareRecords, describePeer, fencedReason, isStandby } from '../../model/mirror_state.js';
import { type MirrorClaim, type MirrorRecord, MirrorRole } from '../../gen/skerry/v1/mirror.js';
import { LogHold } from '../backup/change_log.js';
import { applyChanges } from './apply_changes.js';
import { KeyspaceClaim } from './claim.js';
import { copySource, newCopyRecord } from './copy_source.js';
import { heartbeatMs, heartbeatMsPerShard, idlePollMs, retryDelays, takeoverMs } from './limits.js';
import { markFork, readFork } from './lineage.js';
import {
  checkHistory,
  checkPair,
  checkPeer,
  droppedSourceRefusal,
  findFinalRole,
  findGap,
  formatTime,
  isSameKeyspace,
  MirrorRefusal,
} from './pair_checks.js';
import { saveReport, switchoverProblem, toReport } from './report.js';
import { atSource, MirrorSource, type SourceOptions } from './source.js';
import { adopt, findEntries, findStandby, inspect, openStandby, type StandbyOptions } from './standby.js';
import { verifyLineage } from './verify_lineage.js';

/**
 * `skerry mirror` keeps a standby keyspace in step with a source keyspace, usually in another cluster. It is
 * an ordinary client of both, and keeps no state of its own.
 *
 *     ordinary ──▶ adopting ──▶ copying ◀──▶ standby ──promote.ts──▶ promoted
 *                                               ▲
 *     the source of a switchover ──▶ frozen ────┘
 *
 * The role, the cursor and the claim of the one session that may write are replicated in each shard of the
 * standby (mirror.proto), which enforces them (store/mirror/shard_mirror.ts). The mirror takes the claim
 * (claim.ts), copies a snapshot (copy_source.ts), and then applies the change log in transactions that also
 * store the cursor (apply_changes.ts). After any failure it starts again with a new session and a new claim.
 * Whenever the source's stores may have restarted, it checks that their history is the same (lineage.ts).
 *
 * Known limitations: one transaction is applied at a time, and a new copy replaces the old one in place.
 */

export interface MirrorOptions extends StandbyOptions, SourceOptions {
  /** The replica count of a standby that has to be created. */
  readonly replicas?: number | undefined;
  /** If true, a standby that cannot continue from its cursor is copied again. */
  readonly recopy?: boolean | undefined;
  /** If true, it outlasts a promotion and `lastingRefusals`, for supervisors that restart every exit. */
  readonly keepRunning?: boolean | undefined;
  /** Receives the number of entries of each copied page. */
  readonly progress?: ((entries: number) => void) | undefined;
  readonly findSourceClusterId: () => Promise<number>;
  readonly signal: AbortSignal;
}

/** Errors that no retry can fix. */
const fatalCodes: ReadonlySet<SkerryErrorCode> = new Set([
  'KEYSPACE_NOT_FOUND',
  'PERMISSION_DENIED',
  'UNAUTHENTICATED',
  'CLUSTER_MISMATCH',
  'INVALID_ARGUMENT',
]);

/** Refusals that a restart cannot fix. They last until a command changes the standby's record. */
const lastingRefusals: readonly MirrorRefusal['reason'][] = [
  'PROMOTED',
  'FORKED',
  'SOURCE_DROPPED',
  'OTHER_SOURCE',
  'CURSOR_EXPIRED',
  'STANDBY_DAMAGED',
];

/**
 * Runs until the signal is aborted or the standby is promoted. Once both keyspaces have been opened, it waits
 * for as long as a cluster is unavailable.
 * @throws SkerryError, which is a MirrorRefusal if the keyspaces do not fit
 */
export async function runMirror(options: MirrorOptions): Promise<void> {
  if (options.keepRunning !== true) return runUntilPromoted(options);
  const { name, log, signal } = options;
  let lastRefusal = '';
  while (!signal.aborted) {
    // This is read first, so that a reset right after the refusal is not missed.
    const before = await readStandby(options);
    try {
      await runUntilPromoted(options);
    } catch (error) {
      if (!(error instanceof MirrorRefusal) || !lastingRefusals.includes(error.reason)) throw error;
      if (error.message !== lastRefusal) log(`${error.message}; this mirror is idle until keyspace ${name} changes`);
      lastRefusal = error.message;
    }
    await waitForChange(options, before?.record);
  }
}

async function waitForChange(options: MirrorOptions, before: MirrorRecord | undefined): Promise<void> {
  while (await pause(options.cluster.runtime, idlePollMs, options.signal)) {
    try {
      if (compareRecords((await readStandby(options))?.record, before) !== 0) return;
    } catch (error) {
      if (!(error instanceof SkerryError) || fatalCodes.has(error.code)) throw error;
      options.log(`could not read keyspace ${options.name}: ${error.message}`);
    }
  }
}

async function runUntilPromoted(options: MirrorOptions): Promise<void> {
  // The source is not contacted here, or a supervisor would restart the mirror forever after a disaster.
  const finalRole = findFinalRole((await readStandby(options))?.record, options.name);
  if (finalRole?.reason === 'PROMOTED') throw finalRole;
  let source: MirrorSource | undefined;
  try {
    source = await MirrorSource.open(options);
    await new Mirror(options, source, await openStandby(options, source, options.replicas)).run();
  } catch (error) {
    throw hasErrorCode(error, 'KEYSPACE_NOT_FOUND') ? ((await refuseDroppedSource(options)) ?? error) : error;
  } finally {
    source?.close();
  }
}

async function readStandby(
  options: MirrorOptions,
): Promise<{ readonly keyspaceId: number; readonly record: MirrorRecord | undefined } | null> {
  const client = await findStandby(options);
  if (client === null) return null;
  const { record } = await inspect(client).finally(() => client.close());
  return { keyspaceId: client.keyspaceId, record };
}

/** Called when a keyspace was not found. Supervisors do not restart a mirror that exits with a refusal. */
async function refuseDroppedSource(options: MirrorOptions): Promise<MirrorRefusal | null> {
  const { keyspaceId = 0, record } = (await readStandby(options)) ?? {};
  // The standby may have been promoted since the mirror last read its record.
  if (record?.role === MirrorRole.PROMOTED) return findFinalRole(record, options.name);
  if (record === undefined || !isStandby(record) || record.peer?.name !== options.sourceName) return null;
  // A mistaken --source names a cluster that never had the keyspace.
  if ((await atSource(options.findSourceClusterId())) !== record.peer.clusterId) return null;
  const refusal = droppedSourceRefusal(record, options.name);
  await saveReport(options, toReport(keyspaceId, record, refusal.message));
  return refusal;
}

class Mirror {
  readonly #options: MirrorOptions;
  readonly #source: MirrorSource;
  readonly #keyspaceId: number;
  /** The client of the standby for the next attempt, if one is open already. */
  #client: KeyspaceClient | null;
  #lastClaim: MirrorClaim | undefined;
  /** The last known record, once the standby is known to belong to this source. */
  #record: MirrorRecord | null = null;
  /** Keeps the changes that are made during a copy, however long it takes. */
  #hold: LogHold | null = null;
  /** True while another mirror or a promotion holds the claim, and is the one that reports. */
  #isWaiting = false;
  #failures = 0;
  #lastMessage = '';
  #lastReportMessage = '';

  constructor(options: MirrorOptions, source: MirrorSource, client: KeyspaceClient) {
    this.#options = options;
    this.#source = source;
    this.#client = client;
    this.#keyspaceId = client.keyspaceId;
  }

  async run(): Promise<void> {
    const { cluster, signal } = this.#options;
    try {
      do {
        await this.#attempt().catch((error: unknown) => this.#handleFailure(error));
      } while (
        await pause(cluster.runtime, backoffMs(this.#failures++, retryDelays, cluster.runtime.random()), signal)
      );
    } catch (error) {
      if (!hasReason(error, 'PROMOTED') || this.#record === null) throw error;
      this.#log(`keyspace ${this.#options.name} was promoted, so the mirror ends`);
    } finally {
      await this.#releaseHold();
    }
  }

  /** Throws the error unless another attempt can succeed. */
  async #handleFailure(error: unknown): Promise<void> {
    if (!(error instanceof SkerryError)) throw error;
    if (this.#options.signal.aborted || hasReason(error, fencedReason)) return;
    // A promotion removes the report, but a write that was in flight may have stored it again.
    if (hasReason(error, 'PROMOTED')) await saveReport(this.#options, null);
    else await this.#report(error.message);
    // A revision that is a few seconds ahead of the source's clock can be closed a moment later.
    const isFatal = fatalCodes.has(error.code) && !hasReason(error, 'REVISION_TOO_LATE');
    if (error instanceof MirrorRefusal || isFatal) throw error;
    this.#log(`the mirror was interrupted and will continue: ${error.message}`);
  }

  async #attempt(): Promise<void> {
    const { cluster, name, signal } = this.#options;
    const client = this.#client ?? (await cluster.connect(name));
    this.#client = null;
    try {
      if (client.keyspaceId !== this.#keyspaceId) {
        throw new SkerryError('KEYSPACE_NOT_FOUND', `the standby keyspace ${name} was dropped and created again`);
      }
      let state = await this.#examine(client);
      while (this.#isWaiting) {
        this.#log(`another mirror or a promotion has claimed keyspace ${name}; this mirror takes over if it stops`);
        if (!(await pause(cluster.runtime, heartbeatMs, signal))) return;
        state = await this.#examine(client);
      }
      await this.#runWith(await KeyspaceClaim.take(client, state));
    } finally {
      client.close();
    }
  }

  /** Checks both keyspaces without changing them, so that wrong arguments do not stop another mirror. */
  async #examine(client: KeyspaceClient): Promise<MirrorState> {
    const { name, signal } = this.#options;
    // The standby comes first, so that a promotion is noticed while the source is down.
    const state = await inspect(client, signal);
    this.#isWaiting = state.claimAgeMs < takeoverMs && compareClaims(state.claim, this.#lastClaim) !== 0;
    const finalRole = findFinalRole(state.record, name);
    if (finalRole?.reason === 'PROMOTED') throw finalRole;
    await this.#source.refresh(signal);
    checkPair(this.#source, client);
    this.#check(state);
    const isOrdinary = (state.record?.role ?? MirrorRole.UNSPECIFIED) === MirrorRole.UNSPECIFIED;
    const refusal = isOrdinary ? await findEntries(client, name) : null;
    if (refusal !== null) throw refusal;
    return state;
  }

  /** Returns a gap that needs a new copy, or a fork that has yet to be stored. @throws MirrorRefusal */
  #check(state: MirrorState): MirrorRefusal | null {
    const { name, recopy = false } = this.#options;
    const { record } = state;
    const finalRole = findFinalRole(record, name);
    if (finalRole !== null) throw finalRole;
    if (record !== undefined && isStandby(record)) {
      checkPeer(this.#source, record, name);
      this.#record = record;
    }
    checkHistory(this.#source);
    const gap = isStandby(record) ? findGap(this.#source, state, name) : null;
    // A standby that is being copied has nothing to lose. After a fork, it may have the only copy of writes.
    if (gap === null || record?.role !== MirrorRole.STANDBY) return gap;
    if (gap.reason === 'FORKED' ? readFork(record) !== undefined : !recopy) throw gap;
    return gap;
  }

  async #runWith(claim: KeyspaceClaim): Promise<void> {
    const { signal } = this.#options;
    const stop = (): void => claim.end();
    signal.addEventListener('abort', stop);
    if (signal.aborted) stop();
    this.#lastClaim = claim.id;
    const loops: Promise<void>[] = [];
    try {
      await this.#prepare(claim);
      loops.push(this.#repeat(claim, () => this.#advanceSource(claim)));
      loops.push(this.#repeat(claim, () => this.#reportProgress(claim)));
      if (claim.record.role === MirrorRole.COPYING) await this.#copy(claim);
      this.#log(`following ${describePeer(this.#source.peer)} from ${formatTime(claim.record.completeAtMs)}`);
      await applyChanges(claim, this.#source);
    } catch (error) {
      // The error of an aborted request does not contain the reason for the abort.
      throw claim.signal.reason instanceof SkerryError ? claim.signal.reason : error;
    } finally {
      signal.removeEventListener('abort', stop);
      claim.end();
      await Promise.all(loops);
      if (isStandby(claim.record) && this.#record !== null) this.#record = claim.record;
      if (signal.aborted) await claim.release();
    }
  }

  async #prepare(claim: KeyspaceClaim): Promise<void> {
    const { name } = this.#options;
    // The earlier holder may have changed the state after it was examined.
    const gap = this.#check(claim.found);
    if (gap?.reason === 'FORKED' && claim.record.role === MirrorRole.STANDBY) {
      // The fork is stored, because `recopy` would discard the standby once the source no longer shows it.
      await claim.publish(markFork(claim.record, { after: 0, upTo: claim.record.cursor }));
      throw gap;
    }
    if (gap !== null) {
      this.#log(`standby ${name} cannot continue from its cursor, and is copied again`);
      await claim.publish(newCopyRecord(this.#source));
    } else if (!isStandby(claim.record)) await adopt(claim, this.#source, name);
    else if (!claim.found.isUniform) await claim.publish({});
    this.#record = claim.record;
    // The check detects a restored shard by its low revision, so it must run before cut() raises that.
    if (claim.record.role === MirrorRole.STANDBY) await verifyLineage(claim, this.#source);
    await this.#source.cut(claim.signal);
  }

  async #copy(claim: KeyspaceClaim): Promise<void> {
    const { cluster, name, log, progress = () => undefined } = this.#options;
    const { client, peer } = this.#source;
    const holdId = `mirror/${claim.client.clusterId}/${this.#keyspaceId}`;
    this.#hold ??= await atSource(LogHold.take(client.history, holdId, { runtime: cluster.runtime, warn: log }));
    const verb = claim.record.cursor === 0 ? 'copying' : 'continuing to copy';
    this.#log(`${verb} ${describePeer(peer)}; keyspace ${name} serves no reads until that is complete`);
    await this.#report(null, claim.record);
    await copySource(claim, this.#source, progress);
  }

  /** Runs a step at every heartbeat. Its failure ends the attempt. */
  async #repeat(claim: KeyspaceClaim, step: () => Promise<void>): Promise<void> {
    try {
      while (await pause(this.#options.cluster.runtime, heartbeatMs, claim.signal)) await step();
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      claim.end(error);
    }
  }

  /** Without this, the cursor of an idle source would not advance, and would look like a lag. */
  async #advanceSource(claim: KeyspaceClaim): Promise<void> {
    await this.#source.cut(claim.signal);
    const { shards, timeMs, retainMs } = this.#source.state;
    const { role, completeAtMs } = claim.record;
    if (role === MirrorRole.STANDBY && timeMs - completeAtMs < retainMs / 2 + heartbeatMs) await this.#releaseHold();
    const extraMs = shards * heartbeatMsPerShard - heartbeatMs;
    if (extraMs > 0) await pause(this.#options.cluster.runtime, extraMs, claim.signal);
  }

  async #reportProgress({ record, client }: KeyspaceClaim): Promise<void> {
    if (record.sequence !== this.#record?.sequence) this.#failures = 0;
    this.#record = record;
    const { record: atPeer } = this.#source.state;
    const isFrozen = atPeer?.role === MirrorRole.FROZEN && isSameKeyspace(atPeer.peer, client);
    await this.#report(isFrozen ? switchoverProblem : null);
  }

  async #report(problem: string | null, record = this.#record): Promise<void> {
    if (record === null || this.#isWaiting) return;
    const log = (text: string): void => {
      if (text !== this.#lastReportMessage) this.#options.log((this.#lastReportMessage = text));
    };
    await saveReport({ ...this.#options, log }, toReport(this.#keyspaceId, record, problem));
  }

  async #releaseHold(): Promise<void> {
    const hold = this.#hold;
    this.#hold = null;
    await hold?.release().catch((error: unknown) => {
      this.#log(`the hold on the source's change log will expire by itself: ${errorMessage(error)}`);
    });
  }

  /** Logs a message unless it repeats the last one. */
  #log(text: string): void {
    if (text !== this.#lastMessage) this.#options.log((this.#lastMessage = text));
  }
}
