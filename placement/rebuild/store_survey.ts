import pLimit from 'p-limit';
import { must } from '../../src/base/assert.js';
import { type ClusterVersion, initialClusterVersion } from '../../src/model/cluster_version.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import type { MemberList } from '../../src/gen/skerry/v1/members.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { CatalogUpdate, RegisterStoreRequest } from '../../src/gen/skerry/v1/placement.js';
import { PlacementRecoveryService } from '../../src/gen/skerry/v1/placement_recovery.js';
import { type Dial, type RpcChannel, RpcError, type RpcMethod } from '../../src/net/rpc/channel.js';
import { recoveryCallsMax, recoveryCallTimeoutMs } from '../limits.js';
import { ClusterState } from '../state/cluster_state.js';
import { restoreRow } from '../state/rows.js';
import { PlacementRecoveryError } from './recovery_error.js';

/** The state that one store reports in a survey. */
export interface SurveyedStore extends RegisterStoreRequest {
  readonly clusterVersion: ClusterVersion;
  readonly memberList: MemberList | undefined;
  /** True if the store has a session with a placement leader. */
  readonly connected: boolean;
  readonly replicas: readonly Shard[];
}

/** The catalog of a store, as a state without shards. */
export interface Catalog extends Pick<CatalogUpdate, 'generation' | 'term' | 'index'> {
  readonly state: ClusterState;
}

export interface StoreSurvey {
  readonly clusterId: number;
  /** The stores that responded, ordered by id. */
  readonly stores: readonly SurveyedStore[];
  /** The newest catalog of these stores, or null if none has one. */
  readonly catalog: Catalog | null;
  /** Why each of the other addresses did not respond. */
  readonly failures: ReadonlyMap<string, string>;
}

/**
 * Finds and queries all stores of a cluster. It starts with the `seeds` and the stores that `survivor` knows,
 * and continues with the stores that their catalogs list.
 * @throws PlacementRecoveryError if no store responds, or a seed belongs to another cluster
 */
export async function surveyStores(
  dial: Dial,
  seeds: readonly string[],
  survivor: ClusterState | null,
): Promise<StoreSurvey> {
  const limit = pLimit(recoveryCallsMax);
  const stores = new Map<number, SurveyedStore>();
  const failures = new Map<string, string>();
  const queried = new Set<string>();
  let clusterId = survivor?.clusterId ?? 0;
  let catalog: Catalog | null = null;
  for (let addresses = [...new Set([...seeds, ...(survivor?.stores.addresses() ?? [])])]; addresses.length > 0;) {
    for (const address of addresses) queried.add(address);
    const replies = await Promise.all(
      addresses.map(async (address) => [address, await limit(queryStore, dial, address)] as const),
    );
    for (const [address, reply] of replies) {
      if (typeof reply === 'string') {
        failures.set(address, reply);
        continue;
      }
      const { store, update } = reply;
      if (clusterId === 0) clusterId = store.clusterId;
      if (store.clusterId !== clusterId) {
        const problem = `it belongs to cluster ${store.clusterId}, not to cluster ${clusterId}`;
        if (seeds.includes(address)) throw seedMismatch(address, problem, survivor !== null);
        failures.set(address, problem);
        continue;
      }
      stores.set(store.storeId, store);
      if (update !== undefined && (catalog === null || comparePositions(update, catalog) > 0))
        catalog = loadCatalog(update);
    }
    addresses = (catalog?.state.stores.addresses() ?? []).filter((address) => !queried.has(address));
  }
  if (stores.size === 0) {
    const tried = [...failures].map(([address, problem]) => `${address} (${problem})`).join(', ');
    const message =
      `no store responds${tried === '' ? '' : ` at ${tried}`}: ` +
      'start the stores, and name one with --stores HOST:PORT';
    throw new PlacementRecoveryError('STORE_UNAVAILABLE', message);
  }
  return { clusterId, stores: [...stores.values()].sort((a, b) => a.storeId - b.storeId), catalog, failures };
}

/**
 * Makes the stores follow a new generation of the placement group.
 * @throws PlacementRecoveryError unless all of them have recorded it
 */
export async function fenceStores(
  dial: Dial,
  { clusterId, stores }: StoreSurvey,
  memberList: MemberList,
): Promise<void> {
  const limit = pLimit(recoveryCallsMax);
  const fence = async ({ storeId, address }: SurveyedStore): Promise<string[]> => {
    const reply = await withChannel(dial, address, (channel) =>
      call(channel, PlacementRecoveryService.fence, { clusterId, memberList }),
    );
    return typeof reply === 'string' ? [`store ${storeId} at ${address} (${reply})`] : [];
  };
  const problems = (await Promise.all(stores.map((store) => limit(fence, store)))).flat();
  if (problems.length === 0) return;
  const problem = `the recovery is incomplete, because it could not be recorded on ${problems.join(', ')}`;
  throw new PlacementRecoveryError('STORE_UNAVAILABLE', `${problem}: run it again`);
}

/** Orders positions in the placement log across generations. Positive if `a` is later. */
export function comparePositions(a: Omit<Catalog, 'state'>, b: Omit<Catalog, 'state'>): number {
  return a.generation - b.generation || a.term - b.term || a.index - b.index;
}

function seedMismatch(address: string, problem: string, hasSurvivor: boolean): PlacementRecoveryError {
  const remedy = hasSurvivor ? 'correct --stores, or use an empty data directory' : 'correct --stores';
  return new PlacementRecoveryError(
    'CLUSTER_MISMATCH',
    `cannot use the store at ${address}, because ${problem}: ${remedy}`,
  );
}

function loadCatalog({ generation, term, index, rows }: CatalogUpdate): Catalog {
  const state = new ClusterState();
  for (const { key, value } of rows)
    restoreRow(state, Buffer.from(key), Buffer.from(must(value, 'the value of a stored row')));
  return { generation, term, index, state };
}

function queryStore(
  dial: Dial,
  address: string,
): Promise<{ store: SurveyedStore; update: CatalogUpdate | undefined } | string> {
  return withChannel(dial, address, async (channel) => {
    const described = await call(channel, PlacementRecoveryService.describeStore, { withCatalog: true });
    const { memberList, connected, catalog, clusterVersion = initialClusterVersion } = described;
    const description = must(described.store, 'the description of a store');
    const replicas: Shard[] = [];
    for (let more = true; more;) {
      const request = { clusterId: description.clusterId, afterShardId: replicas.at(-1)?.shardId ?? 0 };
      const page = await call(channel, PlacementRecoveryService.listReplicas, request);
      replicas.push(...page.shards);
      more = page.more;
    }
    return { store: { ...description, clusterVersion, memberList, connected, replicas }, update: catalog };
  });
}

/** Returns the result of `use`, or the reason why one of its calls failed. */
async function withChannel<T>(
  dial: Dial,
  address: string,
  use: (channel: RpcChannel) => Promise<T>,
): Promise<T | string> {
  const channel = dial(address);
  try {
    return await use(channel);
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    return error.failure === 'unimplemented' ? 'it is not a store, or its release is too old' : error.message;
  } finally {
    channel.close();
  }
}

/** @throws RpcError, also for a typed error in the reply */
async function call<Request, Reply extends { readonly error: TypedError | undefined }>(
  channel: RpcChannel,
  method: RpcMethod<Request, Reply>,
  request: Request,
): Promise<Reply> {
  const reply = await channel.unary(method, request, { timeoutMs: recoveryCallTimeoutMs });
  if (reply.error !== undefined) throw new RpcError('failed', reply.error.message);
  return reply;
}
