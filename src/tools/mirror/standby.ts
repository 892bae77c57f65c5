import { isDeepStrictEqual } from 'node:util';
import { hasReason } from '../../client/core/history/history_calls.js';
import type { MirrorState } from '../../client/core/history/mirror_access.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { hasErrorCode, nullOn } from '../../client/errors.js';
import { type CreateKeyspaceOptions, SkerryError } from '../../client/index.js';
import { compareRecords, fencedReason, isStandby } from '../../model/mirror_state.js';
import type { RangeRules } from '../../model/range_policy.js';
import { PlacementPolicy } from '../../gen/skerry/v1/admin.js';
import { type MirrorPeer, type MirrorRecord, MirrorRole } from '../../gen/skerry/v1/mirror.js';
import { isRedisNodeRow } from '../../net/wire/frontend_rows.js';
import type { BackupCluster } from '../backup/backup_cluster.js';
import { withVoters } from '../backup/restore_policy.js';
import { KeyspaceClaim } from './claim.js';
import { newCopyRecord } from './copy_source.js';
import { initialShardsMax, requestTimeoutMs } from './limits.js';
import { checkHistory, checkPair, MirrorRefusal, resetRemedy } from './pair_checks.js';
import { saveReport, toReport } from './report.js';
import { atSource, MirrorSource, type SourceOptions } from './source.js';

/** Creates, adopts and resets a standby keyspace. */

export interface StandbyOptions {
  /** The cluster of the standby. */
  readonly cluster: BackupCluster;
  readonly name: string;
  readonly log: (text: string) => void;
}

type NewStandbyOptions = StandbyOptions & Pick<SourceOptions, 'readSourcePolicy'>;

export function inspect(client: KeyspaceClient, signal?: AbortSignal): Promise<MirrorState> {
  return client.mirror.inspect({ timeoutMs: requestTimeoutMs, signal });
}

/**
 * A connection alone would create the keyspace `default`, without the replicas and the shards that a standby
 * is to have. The request for its policy fails instead, and needs no further grant.
 * @throws SkerryError KEYSPACE_NOT_FOUND
 */
export async function connectStandby({ cluster, name }: Omit<StandbyOptions, 'log'>): Promise<KeyspaceClient> {
  if (name === 'default') await cluster.admin.getKeyspacePolicy(name);
  return cluster.connect(name);
}

/** Connects to the standby, or returns null if it does not exist. */
export async function findStandby(options: Omit<StandbyOptions, 'log'>): Promise<KeyspaceClient | null> {
  return connectStandby(options).catch(nullOn('KEYSPACE_NOT_FOUND'));
}

/** Returns the record of a keyspace that follows a source, or was promoted from it. @throws SkerryError */
export async function checkStandbyOf(
  options: StandbyOptions,
  source: Pick<MirrorPeer, 'clusterId' | 'name'>,
): Promise<MirrorRecord> {
  const { name } = options;
  const client = await findStandby(options);
  if (client === null)
    throw new SkerryError('KEYSPACE_NOT_FOUND', `there is no standby ${name} yet: \`skerry mirror run\` creates it`);
  const { record } = await inspect(client).finally(() => client.close());
  const isPeer = record?.peer?.clusterId === source.clusterId && record.peer.name === source.name;
  if (isPeer && (isStandby(record) || record.role === MirrorRole.PROMOTED)) return record;
  const problem = `keyspace ${name} is not a standby of keyspace ${source.name} of cluster ${source.clusterId}`;
  throw new MirrorRefusal('NOT_A_STANDBY', `${problem}: --source names the source, and --placement the standby`);
}

/**
 * Connects to the standby. A missing one is created with the source's shards, so that it scales alike. So is a
 * keyspace `default` that only exists because a client connected first.
 */
export async function openStandby(
  options: NewStandbyOptions,
  source: MirrorSource,
  replicas?: number,
): Promise<KeyspaceClient> {
  const { cluster, name, log } = options;
  const existing = await findStandby({ cluster, name });
  if (existing !== null && name !== 'default') return existing;
  let voters = replicas;
  if (existing !== null) {
    try {
      voters = (await dropUnusedDefault(options, existing, source, replicas)) ?? replicas;
    } finally {
      existing.close();
    }
    const kept = await findStandby({ cluster, name });
    if (kept !== null) return kept;
  }
  checkHistory(source);
  const shards = await source.client.listShards();
  const step = Math.ceil(shards.length / initialShardsMax);
  const splitKeys = shards.flatMap(({ startKey }, at) => (at > 0 && at % step === 0 ? [startKey] : []));
  const shape = source.client.isOrdered ? { splitKeys } : { shards: splitKeys.length + 1 };
  const placement = (await planConfinement(options, replicas)) ?? { replicas: voters };
  try {
    await cluster.admin.createKeyspace(name, { ...shape, ...placement, wait: true });
    log(`created keyspace ${name}`);
  } catch (error) {
    // Another mirror has created it first.
    if (!hasErrorCode(error, 'ALREADY_EXISTS')) throw error;
  }
  return cluster.connect(name);
}

/**
 * Returns the policy of the source if it confines data to some stores, because a copy must not leave them
 * unasked. Other rules describe only the source's cluster. @throws SkerryError if this cluster cannot meet it
 */
async function planConfinement(
  { cluster, name, readSourcePolicy }: NewStandbyOptions,
  replicas: number | undefined,
): Promise<CreateKeyspaceOptions | null> {
  if (readSourcePolicy === undefined) return null;
  const saved = await atSource(readSourcePolicy());
  const confines = ({ votersOn = [], locations }: RangeRules): boolean =>
    votersOn.length > 0 || locations !== undefined;
  if (![saved, ...(saved.ranges ?? [])].some(confines)) return null;
  const policy = replicas === undefined ? saved : withVoters(saved, replicas);
  try {
    await cluster.admin.planKeyspace(name, { policy });
  } catch (error) {
    if (hasErrorCode(error, 'ALREADY_EXISTS')) return { policy };
    if (!hasErrorCode(error, 'FAILED_PRECONDITION', 'INVALID_ARGUMENT')) throw error;
    const problem = `the standby ${name} cannot have the policy of its source: ${error.message}`;
    throw new MirrorRefusal('POLICY_NOT_MET', `${problem}; create it with another policy, or pass --no-policies`);
  }
  return { policy };
}

/** Drops the keyspace `default` if a better standby can replace it, and then returns the replicas for that one. */
async function dropUnusedDefault(
  options: NewStandbyOptions,
  client: KeyspaceClient,
  source: MirrorSource,
  replicas: number | undefined,
): Promise<number | null> {
  const { cluster, name, log } = options;
  const unused = await findUnusedDefault(cluster, client);
  if (unused === null) return null;
  const voters = replicas ?? unused.voters;
  const isConfined = (await planConfinement(options, replicas)) !== null;
  if (!isConfined && source.client.isOrdered && source.state.shards === 1 && voters === unused.voters) return null;
  checkHistory(source);
  try {
    // Clients must not lose their keyspace if the new one cannot be created.
    await cluster.admin.planKeyspace(name, { replicas: voters });
  } catch (error) {
    if (!hasErrorCode(error, 'FAILED_PRECONDITION', 'PERMISSION_DENIED')) throw error;
    log(`keyspace ${name} keeps its settings, because it cannot be created again: ${error.message}`);
    return null;
  }
  if (!(await dropIfEmpty(cluster, client, unused.state))) return null;
  log(`dropped the empty keyspace ${name}, which had other settings`);
  return voters;
}

/** Returns null unless the keyspace is exactly what the first connection creates, so that a drop loses nothing. */
async function findUnusedDefault(
  { admin }: BackupCluster,
  client: KeyspaceClient,
): Promise<{ state: MirrorState; voters: number } | null> {
  const state = await inspect(client);
  const { role = MirrorRole.UNSPECIFIED } = state.record ?? {};
  const isOrdinary = role === MirrorRole.UNSPECIFIED || role === MirrorRole.ADOPTING;
  if (!isOrdinary || !client.isOrdered || state.shards > 1 || state.availableAfter !== null) return null;
  const { ranges = [], ...policy } = await admin.getKeyspacePolicy('default');
  const { storageBytes, requestsPerSecond } = await admin.getKeyspaceLimits('default');
  const { voters } = policy;
  const plain = PlacementPolicy.fromPartial({ voters, spread: 'zone' });
  const isPlain = ranges.length === 0 && isDeepStrictEqual(PlacementPolicy.fromPartial(policy), plain);
  if (!isPlain || storageBytes + requestsPerSecond > 0) return null;
  return (await findEntries(client, 'default')) === null ? { state, voters } : null;
}

/** Writes are stopped first, so that the drop deletes none of them. Returns false if the keyspace is left as it is. */
async function dropIfEmpty({ admin }: BackupCluster, client: KeyspaceClient, state: MirrorState): Promise<boolean> {
  let claim: KeyspaceClaim | undefined;
  try {
    claim = await KeyspaceClaim.take(client, state);
    // Another mirror may have adopted it since it was inspected.
    const isUnchanged = compareRecords(claim.found.record, state.record) === 0;
    if (isUnchanged) await claim.publish({ role: MirrorRole.ADOPTING });
    if (isUnchanged && (await findEntries(client, 'default')) === null) {
      // Without the id, a mirror that stalls here could drop the standby that another one has created.
      await admin.dropKeyspace('default', { keyspaceId: client.keyspaceId });
      return true;
    }
    if (isUnchanged) await claim.publish({ role: MirrorRole.UNSPECIFIED });
    await claim.release();
    return false;
  } catch (error) {
    // Another mirror is doing the same.
    if (hasReason(error, fencedReason) || hasErrorCode(error, 'KEYSPACE_NOT_FOUND')) return false;
    throw error;
  } finally {
    claim?.end();
  }
}

/** Returns the error if a keyspace has entries. Redis stores announce themselves even in an unused one. */
export async function findEntries(client: KeyspaceClient, name: string): Promise<MirrorRefusal | null> {
  for await (const { key } of client.scan({ keysOnly: true, timeoutMs: requestTimeoutMs })) {
    if (isRedisNodeRow(key)) continue;
    const problem = `keyspace ${name} has entries and is not a standby`;
    return new MirrorRefusal(
      'NOT_EMPTY',
      `${problem}: check that --placement names the standby cluster; ${resetRemedy}`,
    );
  }
  return null;
}

/** Makes an empty keyspace a standby. Writes are stopped first, so that the copy deletes none of them. */
export async function adopt(claim: KeyspaceClaim, source: MirrorSource, name: string): Promise<void> {
  await claim.publish({ role: MirrorRole.ADOPTING });
  const refusal = await findEntries(claim.client, name);
  await claim.publish(refusal === null ? newCopyRecord(source) : { role: MirrorRole.UNSPECIFIED });
  if (refusal !== null) throw refusal;
}

/**
 * Makes a keyspace a standby whose entries the next mirror replaces, whatever it was before. `confirm` can
 * throw to prevent that. It is called once the keyspaces are known to fit.
 */
export async function resetStandby(
  options: StandbyOptions & SourceOptions,
  confirm: (record: MirrorRecord | undefined) => void,
): Promise<void> {
  const source = await MirrorSource.open(options);
  let client: KeyspaceClient | undefined;
  let claim: KeyspaceClaim | undefined;
  try {
    client = await connectStandby(options);
    checkPair(source, client);
    checkHistory(source);
    const state = await inspect(client);
    confirm(state.record);
    claim = await KeyspaceClaim.take(client, state);
    await claim.publish(newCopyRecord(source));
    await claim.release();
    await saveReport(options, toReport(client.keyspaceId, claim.record));
  } finally {
    claim?.end();
    client?.close();
    source.close();
  }
}
