import { hasReason } from '../../client/core/history/history_calls.js';
import type { MirrorState } from '../../client/core/history/mirror_access.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { describePeer, fencedReason, isStandby, isWritable } from '../../model/mirror_state.js';
import { type MirrorPeer, MirrorRecord, MirrorRole } from '../../gen/skerry/v1/mirror.js';
import { applyChanges } from './apply_changes.js';
import { KeyspaceClaim } from './claim.js';
import { promotionAttemptsMax, revisionMarginMs, switchoverRoundMs, switchoverRoundsMax } from './limits.js';
import { findCheckStart, findFork, hasChanges, startLineage } from './lineage.js';
import {
  checkHistory,
  checkPair,
  checkPeer,
  damagedRefusal,
  describeRevision,
  findFinalRole,
  findGap,
  forkRefusal,
  possibleForkRefusal,
  isSameKeyspace,
  type KeyspaceIdentity,
  MirrorRefusal,
} from './pair_checks.js';
import { saveReport, switchoverProblem, toReport } from './report.js';
import { atSource, MirrorSource, type SourceOptions } from './source.js';
import { connectStandby, inspect, type StandbyOptions } from './standby.js';
import { verifyLineage } from './verify_lineage.js';

/**
 * Makes a standby writable. A planned switchover has these steps, and a forced promotion only 1 and 4.
 *
 * 1. Take the standby's claim, which stops its mirror at a transaction boundary.
 * 2. Catch up, freeze the source, and close its last revision.
 * 3. Apply the remaining changes, and mark the source as handed over. A cancellation loses the race for that
 *    mark, or makes this step fail.
 * 4. Raise the standby's revisions above the source's, and publish the role `promoted`.
 * 5. Make the source a standby of the promoted keyspace, with a cursor, so that failing back needs no copy.
 *
 * Each step is stored in the shards, so a command that was interrupted can be repeated. Writes are stopped at
 * the source before they start at the standby, wherever it is interrupted.
 */

export interface SwitchoverOptions extends StandbyOptions, SourceOptions {
  /** The metadata table of the source's cluster. */
  readonly sourceMeta: StandbyOptions['cluster']['meta'];
}

/** The record of a keyspace after a promotion, and what the command did. */
export interface Promotion extends MirrorRecord {
  /** `repeated` means that an earlier command had promoted it, and `cancelled` that it was no standby. */
  readonly outcome: 'switched' | 'forced' | 'repeated' | 'cancelled';
}

/** Promotes a standby without losing a write. @throws SkerryError */
export async function switchOver(options: SwitchoverOptions): Promise<Promotion> {
  const source = await MirrorSource.open(options);
  try {
    return await withClaim(
      options,
      (client, state) => checkSwitchover(source, client, state, options.name),
      async (claim) => {
        const standby = claim.client.mirror.toPeer();
        const wasPromoted = claim.record.role === MirrorRole.PROMOTED;
        const isRepeated = wasPromoted && isStandby(source.state.record);
        if (wasPromoted) await claim.publish({});
        else await handOver(claim, source, standby, options);
        await saveReport(options, null);
        await reverse(source, standby, claim, options);
        return isRepeated ? 'repeated' : 'switched';
      },
    );
  } finally {
    source.close();
  }
}

/**
 * Promotes a standby as it is, without contacting its source. A frozen source becomes an ordinary keyspace
 * again. If it was handed over, that needs `isStandbyLost`. @throws SkerryError
 */
export function forcePromotion(options: StandbyOptions, isStandbyLost = false): Promise<Promotion> {
  return withClaim(
    options,
    (_client, state) => checkForcedPromotion(state, options.name, isStandbyLost),
    async (claim) => {
      const { role, sourceRevision, sourceTimeMs } = claim.record;
      if (role === MirrorRole.STANDBY) {
        // The source may have issued fencing tokens until now, and its clock may be ahead of this cluster's.
        const sourceNowMs = sourceTimeMs + claim.found.recordAgeMs;
        const atLeast = Math.max(sourceRevision, sourceNowMs * 1000) + revisionMarginMs * 1000;
        await keepHistory(claim, claim.record.retainMs);
        await openForWrites(claim, atLeast, false);
      } else await claim.publish(role === MirrorRole.PROMOTED ? {} : MirrorRecord.create());
      await saveReport(options, null);
      return role === MirrorRole.STANDBY ? 'forced' : role === MirrorRole.PROMOTED ? 'repeated' : 'cancelled';
    },
  );
}

/** Makes the checks of switchOver(), and changes nothing. Returns the standby's state. @throws SkerryError */
export async function rehearseSwitchover(options: StandbyOptions & SourceOptions): Promise<MirrorState> {
  const source = await MirrorSource.open(options);
  let client: KeyspaceClient | undefined;
  try {
    client = await connectStandby(options);
    const state = await inspect(client);
    await checkSwitchover(source, client, state, options.name);
    const { record } = state;
    if (record?.role !== MirrorRole.STANDBY || record.lineage === undefined) return state;
    const { lineage } = record;
    const log = await source.openLog();
    const isRestored = source.hasUndatedRestore(record);
    const lowestRevision = isRestored ? 0 : source.state.lowestRevision;
    const reachesBack = findCheckStart(log, lineage, lowestRevision).revision < findCheckStart(log, lineage).revision;
    // Reading the log would raise the revision of the shard that went back, and a rehearsal stores no fork.
    if (reachesBack && !isRestored) throw possibleForkRefusal(options.name);
    const fork = await findFork(log, lineage, lowestRevision);
    if (fork !== null) throw forkRefusal(fork, options.name);
    return isRestored ? { ...state, record: { ...record, lineage: { ...lineage, isPartial: true } } } : state;
  } finally {
    client?.close();
    source.close();
  }
}

/** @throws MirrorRefusal */
export function checkForcedPromotion({ record, isUniform }: MirrorState, name: string, isStandbyLost: boolean): void {
  if (record?.isHandedOver === true && !isStandbyLost) {
    const problem = `${describePeer(record.peer)} may already accept writes in place of keyspace ${name}`;
    const remedy = `repeat \`skerry mirror promote\` there or, if it is lost, add --confirm ${name}`;
    throw new MirrorRefusal('HANDED_OVER', `${problem}: ${remedy}`);
  }
  const isUnfinished = record?.role === MirrorRole.FROZEN || record?.role === MirrorRole.ADOPTING;
  // An interrupted cancellation leaves frozen shards in a keyspace that is ordinary already.
  if (!isUnfinished && (isUniform || !isWritable(record))) checkPromotable(record, name);
}

/** `check` also runs before the claim is taken, so that a mistaken command does not interrupt the mirror. */
async function withClaim(
  options: StandbyOptions,
  check: (client: KeyspaceClient, state: MirrorState) => Promise<void> | void,
  run: (claim: KeyspaceClaim) => Promise<Promotion['outcome']>,
): Promise<Promotion> {
  for (let attempt = 1; ; attempt++) {
    const client = await connectStandby(options);
    let claim: KeyspaceClaim | undefined;
    try {
      const state = await inspect(client);
      await check(client, state);
      claim = await KeyspaceClaim.take(client, state);
      await check(client, claim.found);
      const outcome = await run(claim);
      await claim.release();
      return { ...claim.record, outcome };
    } catch (error) {
      const isFenced = hasReason(error, fencedReason) || hasReason(claim?.signal.reason, fencedReason);
      if (!isFenced || attempt === promotionAttemptsMax) throw error;
    } finally {
      claim?.end();
      client.close();
    }
  }
}

function checkPromotable(record: MirrorRecord | undefined, name: string): asserts record is MirrorRecord {
  if (record?.role === MirrorRole.STANDBY || record?.role === MirrorRole.PROMOTED) return;
  if (record?.role === MirrorRole.COPYING) {
    const problem = `standby ${name} is being copied, so its entries are not a state that the source ever had`;
    throw new MirrorRefusal('COPY_INCOMPLETE', `${problem}: let \`skerry mirror run\` finish, or restore a backup`);
  }
  const message = `keyspace ${name} is not a standby: check that --placement names the standby cluster`;
  throw findFinalRole(record, name) ?? new MirrorRefusal('NOT_A_STANDBY', message);
}

async function checkSwitchover(
  source: MirrorSource,
  client: KeyspaceClient,
  state: MirrorState,
  name: string,
): Promise<void> {
  const { record: sourceRecord } = await source.refresh();
  const { record } = state;
  if (record?.role === MirrorRole.PROMOTED && isSameKeyspace(record.peer, source.peer))
    return checkRepetition(source, client, record);
  checkPair(source, client);
  checkPromotable(record, name);
  checkPeer(source, record, name);
  checkHistory(source);
  const gap = findGap(source, state, name);
  if (gap !== null) throw gap;
  checkFreezable(sourceRecord, client);
}

/** A promoted keyspace takes no further changes, so its old source must not have had any since. */
async function checkRepetition(source: MirrorSource, promoted: KeyspaceClient, promotion: MirrorRecord): Promise<void> {
  const { isLossless, cursor, lineage } = promotion;
  const log = await source.openLog();
  const { record, revision, lowestRevision } = source.state;
  const isPeer = isSameKeyspace(record?.peer, promoted);
  if (isPeer && isStandby(record)) return;
  const isHandedOver = isPeer && isLossless && record?.isHandedOver === true;
  if (isHandedOver && !source.mayHaveLostWritesOf(promotion) && !(await hasChanges(log, cursor, revision))) {
    if (lineage === undefined || (await findFork(log, lineage, lowestRevision)) === null) return;
  }
  const other = describePeer(source.peer);
  // The two keyspaces usually have the same name.
  const own = describePeer(promoted.mirror.toPeer());
  const problem = isWritable(record)
    ? `${own} and ${other} both accept writes`
    : `${own} was already promoted, and ${other} has not followed it`;
  const fork = `the first has none of the other's writes after ${describeRevision(cursor)}`;
  const remedy = 'save the writes of the one that you give up, and run `skerry mirror reset` on it';
  throw new MirrorRefusal('FORKED', `${problem}: ${fork}; ${remedy}`);
}

function checkFreezable(record: MirrorRecord | undefined, standby: KeyspaceIdentity): void {
  if (isWritable(record) || (record?.role === MirrorRole.FROZEN && isSameKeyspace(record.peer, standby))) return;
  const role = isStandby(record) ? 'is itself a standby of' : 'is being switched over to';
  const problem = `the source ${role} ${describePeer(record?.peer)}`;
  throw new MirrorRefusal('SOURCE_READ_ONLY', `${problem}: to detach this standby from it, use --force`);
}

async function handOver(
  claim: KeyspaceClaim,
  source: MirrorSource,
  standby: MirrorPeer,
  options: StandbyOptions,
): Promise<void> {
  const { runtime } = claim.client;
  // The check detects a restored shard by its low revision, which a claim or cut() would raise.
  await verifyLineage(claim, source);
  // The steps that can fail for lack of a grant run before the source is frozen.
  const sourceClaim = await atSource(KeyspaceClaim.take(source.client, source.state));
  try {
    checkFreezable(sourceClaim.found.record, standby);
    await claim.publish({});
    await keepHistory(claim, source.state.retainMs);
    for (let round = 1; round <= switchoverRoundsMax; round++) {
      const startMs = runtime.nowMs();
      await applyChanges(claim, source, await source.cut(claim.signal));
      if (runtime.nowMs() - startMs < switchoverRoundMs) break;
    }
    await saveReport(options, toReport(standby.keyspaceId, claim.record, switchoverProblem));
    options.log('stopping writes at the source; if this command is interrupted, run it again');
    const connections = source.client.mirror.connectionsOpened;
    await atSource(sourceClaim.publish({ ...MirrorRecord.create(), role: MirrorRole.FROZEN, peer: standby }));
    let lastRevision = await source.cut(claim.signal);
    await applyChanges(claim, source, lastRevision);
    await markHandedOver(sourceClaim);
    // If the source was restored meanwhile, it may have accepted writes until markHandedOver() froze it.
    if (source.client.mirror.connectionsOpened !== connections)
      await applyChanges(claim, source, (lastRevision = await source.cut(claim.signal)));
    await openForWrites(claim, lastRevision, true);
  } finally {
    sourceClaim.end();
  }
}

async function markHandedOver(sourceClaim: KeyspaceClaim): Promise<void> {
  try {
    await atSource(sourceClaim.publish({ isHandedOver: true }));
  } catch (error) {
    if (!hasReason(error, fencedReason) && !hasReason(sourceClaim.signal.reason, fencedReason)) throw error;
    const problem = 'another command has taken over the source, so the standby was not promoted';
    throw new MirrorRefusal('SWITCHOVER_CANCELLED', `${problem}: see \`skerry mirror status\` at the source`);
  }
}

/** A mirror in the other direction needs the changes from the promotion on. */
async function keepHistory(claim: KeyspaceClaim, retainMs: number): Promise<void> {
  const { retainMs: own, availableAfter } = claim.found;
  if (own === 0 || availableAfter === null) await claim.client.history.setRetention(own || retainMs, claim.options);
}

async function openForWrites(claim: KeyspaceClaim, atLeast: number, isLossless: boolean): Promise<void> {
  const promotedAt = await claim.closeRevision(atLeast);
  // A store may have been restored while this command waited for it.
  const { hasRecoveredShard: isDamaged } = await inspect(claim.client, claim.signal);
  if (isDamaged && isLossless) throw damagedRefusal(claim.client.mirror.toPeer().name);
  await claim.publish({ role: MirrorRole.PROMOTED, promotedAt, isLossless, isDamaged });
}

/** The frozen source has exactly the entries that the standby had at its promotion. */
async function reverse(
  source: MirrorSource,
  standby: MirrorPeer,
  promoted: KeyspaceClaim,
  { sourceMeta, sourceName, log }: SwitchoverOptions,
): Promise<void> {
  const { isLossless, promotedAt, completeAtMs, retainMs, lineage } = promoted.record;
  const isUnfinished = ({ record, isUniform }: MirrorState): boolean =>
    isSameKeyspace(record?.peer, standby) && (record?.role === MirrorRole.FROZEN || (isStandby(record) && !isUniform));
  if (!isLossless || !isUnfinished(await source.refresh())) return;
  const claim = await atSource(KeyspaceClaim.take(source.client, source.state));
  try {
    if (!isUnfinished(claim.found)) return;
    // A repeated command may get here long after the promotion.
    const successor = await MirrorSource.of(promoted.client);
    const changes = await successor.openLog(promoted.signal);
    const { revision, timeMs } = successor.state;
    const position = {
      cursor: promotedAt,
      completeAtMs,
      sourceRevision: Math.max(promotedAt, revision),
      sourceTimeMs: Math.max(Math.ceil(promotedAt / 1000), timeMs),
      isHandedOver: false,
      lineage: await startLineage(changes, promotedAt, lineage?.isPartial ?? true),
    };
    const isFrozen = claim.record.role === MirrorRole.FROZEN;
    await atSource(claim.publish(isFrozen ? { ...position, role: MirrorRole.STANDBY, retainMs } : {}));
    await atSource(claim.release());
    if (claim.record.isDamaged) log(`warning: at ${describePeer(source.peer)}, ${damagedRefusal(sourceName).message}`);
    const report = toReport(source.peer.keyspaceId, claim.record);
    await saveReport({ cluster: { meta: sourceMeta }, name: sourceName, log }, report);
  } finally {
    claim.end();
  }
}
