import type { MirrorState } from '../../client/core/history/mirror_access.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { hasErrorCode, nullOn } from '../../client/errors.js';
import { SkerryError } from '../../client/index.js';
import { isStandby } from '../../model/mirror_state.js';
import { type MirrorPeer, type MirrorRecord, MirrorRole } from '../../gen/skerry/v1/mirror.js';
import { isRedisNodeRow } from '../../net/wire/frontend_rows.js';
import type { BackupCluster } from '../backup/backup_cluster.js';
import { KeyspaceClaim } from './claim.js';
import { newCopyRecord } from './copy_source.js';
import { initialShardsMax, requestTimeoutMs } from './limits.js';
import { checkHistory, checkPair, MirrorRefusal, resetRemedy } from './pair_checks.js';
import { saveReport, toReport } from './report.js';
import { MirrorSource, type SourceOptions } from './source.js';

/** Creates, adopts and resets a standby keyspace. */

export interface StandbyOptions {
  /** The cluster of the standby. */
  readonly cluster: BackupCluster;
  readonly name: string;
  readonly log: (text: string) => void;
}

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

/** Connects to the standby. A missing one is created with the source's shards, so that it scales alike. */
export async function openStandby(
  { cluster, name, log }: StandbyOptions,
  source: MirrorSource,
  replicas?: number,
): Promise<KeyspaceClient> {
  const existing = await findStandby({ cluster, name });
  if (existing !== null) return existing;
  checkHistory(source);
  const shards = await source.client.listShards();
  const step = Math.ceil(shards.length / initialShardsMax);
  const splitKeys = shards.flatMap(({ startKey }, at) => (at > 0 && at % step === 0 ? [startKey] : []));
  const shape = source.client.isOrdered ? { splitKeys } : { shards: splitKeys.length + 1 };
  try {
    await cluster.admin.createKeyspace(name, { ...shape, replicas, wait: true });
    log(`created keyspace ${name}`);
  } catch (error) {
    // Another mirror has created it first.
    if (!hasErrorCode(error, 'ALREADY_EXISTS')) throw error;
  }
  return cluster.connect(name);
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
