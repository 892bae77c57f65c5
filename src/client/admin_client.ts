import { must } from '../base/assert.js';
import { hashToken, newToken } from '../access/token.js';
import { profileMsMax } from '../base/limits.js';
import { errorMessage } from '../base/thrown.js';
import {
  findVersionLack,
  initialClusterVersion,
  leaderPolicyVersion,
  rangePolicyVersion,
} from '../model/cluster_version.js';
import { hasRefinedRules, refinedRulesName } from '../model/placement_policy.js';
import type { RpcMethod } from '../net/rpc/channel.js';
import {
  AdminService,
  type ClusterEvent,
  type ClusterSetting,
  type Decision,
  type GetActivityRequest,
  type GetActivityResponse,
  type GetClusterStatusResponse,
  type GetDrainResponse,
  type KeyspaceLimitsStatus,
  type ListEventsRequest,
  type ListSlowRequestsRequest,
  type ListSlowRequestsResponse,
  type Operator,
  OperatorState,
  type RepairTimeResponse,
  type ReplicaOverride,
  type Schedule,
  type ShardStatus,
  type VerifyShardResponse,
} from '../gen/skerry/v1/admin.js';
import type { AccessChange, AccessChangeResponse, AccessRules } from '../gen/skerry/v1/access.js';
import { AccessService } from '../gen/skerry/v1/access.js';
import { DebugService } from '../gen/skerry/v1/debug.js';
import { MembersService, type MemberStatus } from '../gen/skerry/v1/members.js';
import type { RecoverApplyResponse, RecoverPlanResponse, ShardRecoveryStatus } from '../gen/skerry/v1/recover.js';
import { PlacementService } from '../gen/skerry/v1/placement.js';
import { RecoverService } from '../gen/skerry/v1/recover.js';
import { type Keyspace, Partitioning, type Store } from '../gen/skerry/v1/meta.js';
import {
  checkIsObject,
  checkOptionNames,
  type KeyLike,
  validateTimeoutMs,
  validateWholeNumber,
} from './core/arguments.js';
import { AdminChanges } from './core/admin_changes.js';
import { createKeyspace, type KeyspaceCalls } from './core/create_keyspace.js';
import { invalidArgument, SkerryError } from './errors.js';
import { adminWaitMsMax, shardsPageMax } from './limits.js';
import {
  type ClusterOptions,
  connectToPlacement,
  type PlacementConnection,
} from './core/connections/cluster_options.js';
import type { CallLimits, TypedReply } from './core/connections/placement_members.js';
import { checkPolicyNames, decodeRanges, encodeRanges, type KeyspacePolicy } from './keyspace_policy.js';
import { rangePolicyName } from '../model/range_policy.js';

export interface AdminOptions extends ClusterOptions {
  /** The timeout of a call that waits for a change to complete (`wait: true`). Default: 10 minutes. */
  readonly waitMs?: number | undefined;
}

export interface CreateKeyspaceOptions {
  /** Pre-splits the keyspace at these keys. By default it starts with one shard and splits as it grows. */
  readonly splitKeys?: readonly KeyLike[] | undefined;
  /** Distributes keys evenly by hash instead of keeping them in order. */
  readonly hash?: boolean | undefined;
  /**
   * True makes the keyspace ordered. False makes it a hash keyspace, unless it has split keys.
   * @deprecated Keyspaces are ordered by default. Use `hash` for a hash keyspace.
   */
  readonly range?: boolean | undefined;
  /** The number of shards of a hash keyspace. Implies `hash`. Default: 16. */
  readonly shards?: number | undefined;
  readonly replicas?: number | undefined;
  /** The placement policy for the keyspace's replicas. Use it instead of `replicas`. */
  readonly policy?: KeyspacePolicy | undefined;
  /**
   * The overrides of another keyspace, as a restore passes them on. Only their bounds and voters are used.
   */
  readonly overrides?: readonly ReplicaOverride[] | undefined;
  /** If true, the call resolves only when every shard has a leader. */
  readonly wait?: boolean | undefined;
}

/** Changes to the limits of a keyspace. An omitted limit stays as it is, and 0 removes a limit. */
export interface KeyspaceLimitsOptions {
  /**
   * The storage quota: the uncompressed bytes of the entries, counted once regardless of the replica count.
   */
  readonly storageBytes?: number | undefined;
  /** The rate limit over all clients and stores. A request counts once for each key that it names. */
  readonly requestsPerSecond?: number | undefined;
}

export interface DrainOptions {
  readonly cancel?: boolean | undefined;
  readonly leadersOnly?: boolean | undefined;
}

/** Exactly one field must be set. */
export interface OverrideSelection {
  readonly overrideId?: number | undefined;
  /** Selects the keys of this shard. An override remains for its other keys. */
  readonly shardId?: number | undefined;
  readonly all?: boolean | undefined;
}

const overrideSelectionNames: ReadonlySet<string> = new Set(['overrideId', 'shardId', 'all']);
const drainOptionNames: ReadonlySet<string> = new Set(['cancel', 'leadersOnly']);
const replicaChangeNames: ReadonlySet<string> = new Set(['shardId', 'addStoreId', 'removeStoreId', 'learner']);
const eventFilterNames: ReadonlySet<string> = new Set(['sinceMs', 'kind', 'storeId', 'shardId', 'limit']);
const limitNames: ReadonlySet<string> = new Set(['storageBytes', 'requestsPerSecond']);

/**
 * A typed client for the Admin service, which any placement member serves.
 *
 * A change carries a request id and is retried until its timeout, but applied at most once. If it has no
 * result by then, the call rejects with UNDETERMINED. Below cluster version 12, a lost connection does so too.
 */
export class AdminClient {
  readonly #connection: PlacementConnection;
  readonly #changes: AdminChanges;
  readonly #waitMs: number;

  private constructor(connection: PlacementConnection, waitMs: number) {
    this.#connection = connection;
    this.#changes = new AdminChanges(connection);
    this.#waitMs = waitMs;
  }

  /**
   * Connects to the cluster.
   * @throws SkerryError PLACEMENT_UNAVAILABLE, FAILED_PRECONDITION (not bootstrapped), INVALID_ARGUMENT
   */
  static async connect(options: AdminOptions): Promise<AdminClient> {
    const waitMs = validateTimeoutMs(options.waitMs ?? adminWaitMsMax);
    return new AdminClient(await connectToPlacement(options), waitMs);
  }

  get clusterId(): number {
    return this.#connection.placement.clusterId;
  }

  #limits(repeatable: boolean, wait: boolean): CallLimits {
    const { runtime, timeoutMs } = this.#connection;
    const deadlineMs = runtime.nowMs() + (wait ? this.#waitMs : timeoutMs);
    return wait ? { deadlineMs, repeatable, attemptMs: this.#waitMs } : { deadlineMs, repeatable };
  }

  /** Placement needs seconds to plan thousands of ranges, so one attempt may take the whole timeout. */
  #policyLimits(isDryRun: boolean): CallLimits {
    return { ...this.#limits(isDryRun, false), attemptMs: this.#connection.timeoutMs };
  }

  /** Adds the cluster id. @throws SkerryError INVALID_ARGUMENT if the request cannot be encoded */
  #complete<Request>(
    method: RpcMethod<Request & { clusterId: number }, unknown>,
    request: Request,
  ): Request & { clusterId: number } {
    const complete = { ...request, clusterId: this.clusterId };
    try {
      method.requestSerialize(complete);
    } catch (error) {
      const message = `the arguments do not have the fields and types of ${method.path}: ${errorMessage(error)}`;
      throw invalidArgument('request', 'WRONG_TYPE', message);
    }
    return complete;
  }

  async #call<Request, Reply extends TypedReply>(
    method: RpcMethod<Request & { clusterId: number }, Reply>,
    request: Request,
    limits: CallLimits,
  ): Promise<Reply> {
    return this.#connection.placement.members.call(method, this.#complete(method, request), limits);
  }

  #read<Request, Reply extends TypedReply>(
    method: RpcMethod<Request & { clusterId: number }, Reply>,
    request: Request,
  ): Promise<Reply> {
    return this.#call(method, request, this.#limits(true, false));
  }

  async #change<Request, Reply extends TypedReply>(
    method: RpcMethod<Request & { clusterId: number }, Reply>,
    request: Request,
    limits = this.#limits(false, false),
  ): Promise<Reply> {
    return this.#changes.send(method, this.#complete(method, request), limits);
  }

  async #operator<Request extends { wait: boolean }, Reply extends TypedReply & { operator?: Operator | undefined }>(
    method: RpcMethod<Request & { clusterId: number }, Reply>,
    request: Request,
    ids: readonly (keyof Request & string)[],
    wanted: OperatorState = OperatorState.SUCCESS,
  ): Promise<Operator> {
    checkIsObject(request, `{ ${ids.join(', ')} }`);
    for (const id of ids) validateWholeNumber(Number(request[id]), id, 0, Number.MAX_SAFE_INTEGER);
    return this.#changes.runOperator(
      method,
      this.#complete(method, request),
      this.#limits(false, request.wait),
      wanted,
    );
  }

  /** Creates a keyspace. The call recovers from a lost connection (see create_keyspace.ts). */
  async createKeyspace(name: string, options: CreateKeyspaceOptions = {}): Promise<Keyspace> {
    const request = toCreateRequest(name, options);
    await this.#checkPolicy(options.policy, options.overrides);
    const { splitKeys } = request;
    const isRange = request.partitioning === Partitioning.RANGE;
    const { deadlineMs } = this.#limits(false, request.wait);
    const calls: KeyspaceCalls = {
      policy: () => this.#call(AdminService.getKeyspacePolicy, { keyspace: name }, { deadlineMs, repeatable: true }),
      list: () => this.listKeyspaces(),
      create: async () => {
        const reply = await this.#change(AdminService.createKeyspace, request, { deadlineMs, repeatable: false });
        return must(reply.keyspace, 'a keyspace in the reply');
      },
    };
    // The boundaries of ranges add shards.
    const rangeShards = (request.ranges?.ranges.length ?? 0) > 0 ? 0 : splitKeys.length + 1;
    const shape = { ...request, shards: isRange ? rangeShards : request.shards };
    return createKeyspace(calls, shape, this.#connection.runtime, deadlineMs);
  }

  /**
   * Reports how many replicas each store would get, without creating the keyspace.
   * @throws SkerryError the same errors as createKeyspace()
   */
  async planKeyspace(name: string, options: CreateKeyspaceOptions = {}): Promise<string[]> {
    await this.#checkPolicy(options.policy, options.overrides);
    const request = { ...toCreateRequest(name, options), plan: true };
    return (await this.#call(AdminService.createKeyspace, request, this.#policyLimits(true))).changes;
  }

  /**
   * Permanently deletes a keyspace and its keys. The name can be reused immediately, and the disk space is
   * reclaimed shortly afterwards.
   * @throws SkerryError KEYSPACE_NOT_FOUND
   */
  async dropKeyspace(name: string): Promise<Keyspace> {
    return must((await this.#change(AdminService.dropKeyspace, { name })).keyspace, 'a keyspace in the reply');
  }

  async listKeyspaces(): Promise<Keyspace[]> {
    return (await this.#read(AdminService.listKeyspaces, {})).keyspaces;
  }

  /**
   * Lists shards in id order, fetching them in pages. A non-empty `keyspace` selects the shards of that
   * keyspace, and a non-zero `storeId` selects those with a replica on that store.
   */
  async *listShards(keyspace = '', storeId = 0): AsyncGenerator<ShardStatus, void, undefined> {
    let afterShardId = 0;
    for (;;) {
      const request = { keyspace, storeId, afterShardId, limit: shardsPageMax };
      const page = await this.#read(AdminService.listShards, request);
      yield* page.shards;
      const last = page.shards.at(-1)?.route?.shard?.shardId;
      if (!page.more || last === undefined) return;
      afterShardId = last;
    }
  }

  async getShard(shardId: number): Promise<ShardStatus> {
    return must((await this.#read(AdminService.getShard, { shardId })).shard, 'a shard in the reply');
  }

  /** Runs a consistency check of the shard's replicas. It reads all rows, and times out after `waitMs`. */
  verifyShard(shardId: number): Promise<VerifyShardResponse> {
    return this.#call(AdminService.verifyShard, { shardId }, this.#limits(true, true));
  }

  mergeShards(request: { shardId: number; targetShardId: number; wait: boolean }): Promise<Operator> {
    return this.#operator(AdminService.mergeShards, request, ['shardId', 'targetShardId']);
  }

  async splitShard(request: { shardId: number; splitKey: Buffer | string; wait: boolean }): Promise<Operator> {
    checkIsObject(request, '{ shardId, splitKey }');
    const splitKey = typeof request.splitKey === 'string' ? Buffer.from(request.splitKey) : request.splitKey;
    return this.#operator(AdminService.splitShard, { ...request, splitKey }, ['shardId']);
  }

  addReplica(request: { shardId: number; storeId: number; learner: boolean; wait: boolean }): Promise<Operator> {
    return this.#operator(AdminService.addReplica, request, ['shardId', 'storeId']);
  }

  moveReplica(request: { shardId: number; fromStoreId: number; toStoreId: number; wait: boolean }): Promise<Operator> {
    return this.#operator(AdminService.moveReplica, request, ['shardId', 'fromStoreId', 'toStoreId']);
  }

  removeReplica(request: { shardId: number; storeId: number; wait: boolean }): Promise<Operator> {
    return this.#operator(AdminService.removeReplica, request, ['shardId', 'storeId']);
  }

  /**
   * A dry run of addReplica(), of removeReplica() or, with both stores, of moveReplica().
   * @throws SkerryError the error with which the change would be rejected
   */
  async planReplicaChange(change: {
    shardId: number;
    addStoreId?: number;
    removeStoreId?: number;
    learner?: boolean;
  }): Promise<{ steps: string[]; warnings: string[] }> {
    checkOptionNames(change, replicaChangeNames);
    const { shardId, addStoreId = 0, removeStoreId = 0, learner = false } = change;
    const request = { shardId, addStoreId, removeStoreId, learner };
    const { steps, warnings } = await this.#read(AdminService.planReplicaChange, request);
    return { steps, warnings };
  }

  promoteLearner(request: { shardId: number; storeId: number; wait: boolean }): Promise<Operator> {
    return this.#operator(AdminService.promoteLearner, request, ['shardId', 'storeId']);
  }

  transferLeader(request: { shardId: number; storeId: number; wait: boolean }): Promise<Operator> {
    return this.#operator(AdminService.transferLeader, request, ['shardId', 'storeId']);
  }

  /** Lets the balancer move a shard again whose replicas or leader were placed manually. */
  releaseShard(request: { shardId: number; wait: boolean }): Promise<Operator> {
    return this.#operator(AdminService.releaseShard, request, ['shardId']);
  }

  /** Lists the settings that can change while the cluster runs. */
  async getSettings(): Promise<ClusterSetting[]> {
    return (await this.#read(AdminService.getSettings, {})).settings;
  }

  /**
   * Changes settings persistently, all or none, and returns all settings. Null returns a setting to its
   * configured value. The call is safe to retry.
   * @throws SkerryError INVALID_ARGUMENT UNKNOWN_SETTING, INVALID_SETTING
   */
  async setSettings(changes: Readonly<Record<string, string | number | boolean | null>>): Promise<ClusterSetting[]> {
    checkIsObject(changes, "{ 'pause.balancing': '30m' }");
    const values = Object.fromEntries(
      Object.entries(changes).map(([name, to]) => [name, to === null ? '' : String(to)]),
    );
    return (await this.#change(AdminService.setSettings, { values }, this.#limits(true, false))).settings;
  }

  /** Lists the events that match, oldest first. `more` is true if `limit` has left out older ones. */
  async listEvents(
    filter: Partial<Omit<ListEventsRequest, 'clusterId'>> = {},
  ): Promise<{ events: ClusterEvent[]; more: boolean }> {
    checkOptionNames(filter, eventFilterNames);
    const { sinceMs = 0, kind = '', storeId = 0, shardId = 0, limit = 0 } = filter;
    const { events, more } = await this.#read(AdminService.listEvents, { sinceMs, kind, storeId, shardId, limit });
    return { events, more };
  }

  /**
   * Returns the load of the stores, and the hottest shards and keys, over the last few seconds. A key is
   * hidden unless the user may read it.
   */
  getActivity(request: Partial<Omit<GetActivityRequest, 'clusterId'>> = {}): Promise<GetActivityResponse> {
    const defaults = { keyspace: '', storeId: 0, shardId: 0, order: 0, limit: 0 } as const;
    return this.#read(AdminService.getActivity, { ...defaults, ...request });
  }

  /** Lists recent slow requests, newest first by default. A key is hidden unless the user may read it. */
  listSlowRequests(
    request: Partial<Omit<ListSlowRequestsRequest, 'clusterId'>> = {},
  ): Promise<ListSlowRequestsResponse> {
    const defaults = { keyspace: '', storeId: 0, shardId: 0, limit: 0, slowestFirst: false };
    return this.#read(AdminService.listSlowRequests, { ...defaults, ...request });
  }

  async listStores(): Promise<Store[]> {
    return (await this.#read(AdminService.listStores, {})).stores;
  }

  /**
   * Starts or cancels the drain of a store. With `leadersOnly`, starts or cancels maintenance instead, which
   * moves the leaders away but keeps the replicas. A full drain in progress then continues, even if `cancel`
   * is true.
   */
  async drainStore(storeId: number, cancel: boolean | DrainOptions = false, leadersOnly = false): Promise<Store> {
    const options = typeof cancel === 'object' && Boolean(cancel) ? cancel : { cancel: Boolean(cancel), leadersOnly };
    checkOptionNames(options, drainOptionNames);
    const request = { storeId, cancel: options.cancel ?? false, leadersOnly: options.leadersOnly ?? false };
    const { store } = await this.#change(AdminService.drainStore, request);
    return must(store, 'a store in the reply');
  }

  /**
   * A dry run of drainStore().
   * @throws SkerryError the error with which the drain would be rejected
   */
  async planDrain(storeId: number): Promise<{ replicas: number; warnings: string[] }> {
    const { replicas, warnings } = await this.#read(AdminService.planDrain, { storeId });
    return { replicas, warnings };
  }

  /**
   * Removes a store that has no replicas and is not connected.
   * @throws SkerryError FAILED_PRECONDITION (STORE_NOT_EMPTY, STORE_CONNECTED, NOT_KNOWN_YET),
   * STORE_NOT_FOUND
   */
  async removeStore(storeId: number): Promise<void> {
    await this.#change(AdminService.removeStore, { storeId });
  }

  /**
   * Reports what remains on a store that is draining or in maintenance.
   * @throws SkerryError FAILED_PRECONDITION NOT_DRAINING
   */
  getDrain(storeId: number): Promise<GetDrainResponse> {
    return this.#read(AdminService.getDrain, { storeId });
  }

  /** Lists the scheduled tasks of the placement service. */
  async listSchedules(): Promise<Schedule[]> {
    return (await this.#read(AdminService.listSchedules, {})).schedules;
  }

  /** Lists operators, including those of earlier placement leaders. A `shardId` of 0 selects all shards. */
  async listOperators(history = false, shardId = 0): Promise<Operator[]> {
    return (await this.#read(AdminService.listOperators, { history, shardId })).operators;
  }

  /**
   * Stops an operator at its current step. With `wait`, resolves once the stores have rolled back a merge
   * that was in progress.
   * @throws SkerryError FAILED_PRECONDITION, only with `wait`: OPERATOR_SUCCESS if the merge had already
   * finished, or OPERATOR_TIMEOUT if the merge target has not decided yet.
   */
  async cancelOperator(operatorId: number, wait = false): Promise<Operator> {
    return this.#operator(AdminService.cancelOperator, { operatorId, wait }, ['operatorId'], OperatorState.CANCELED);
  }

  /**
   * Waits until an operator has succeeded, for at most `waitMs` and through changes of the placement leader.
   * @throws SkerryError FAILED_PRECONDITION OPERATOR_CANCELED, OPERATOR_TIMEOUT or OPERATOR_REPLACED if it has
   * failed; UNDETERMINED OPERATOR_UNFINISHED after `waitMs`; OPERATOR_NOT_FOUND
   */
  async waitOperator(operatorId: number): Promise<Operator> {
    validateWholeNumber(operatorId, 'operatorId', 1, Number.MAX_SAFE_INTEGER);
    return this.#changes.waitOperator(operatorId, this.#limits(true, true).deadlineMs, OperatorState.SUCCESS);
  }

  /** Explains what the placement service plans to do with a shard, and what is blocking it. */
  async whyShard(shardId: number): Promise<Decision[]> {
    return (await this.#read(AdminService.whyShard, { shardId })).decisions;
  }

  async whyStore(storeId: number): Promise<Decision[]> {
    return (await this.#read(AdminService.whyStore, { storeId })).decisions;
  }

  /**
   * Sets a keyspace's policy and returns the resulting changes. With `plan`, this is a dry run. A policy
   * without the field `ranges` keeps the existing ranges, and `ranges: []` removes them.
   */
  async setKeyspacePolicy(keyspace: string, policy: KeyspacePolicy, plan = false): Promise<string[]> {
    const ranges = encodeRanges((policy as KeyspacePolicy | undefined)?.ranges);
    await this.#checkPolicy(policy);
    const request = { keyspace, policy, plan, ranges };
    if (!plan) return (await this.#change(AdminService.setKeyspacePolicy, request)).changes;
    return (await this.#call(AdminService.setKeyspacePolicy, request, this.#policyLimits(true))).changes;
  }

  /** The encoder drops unknown fields, and an earlier placement service ignores the rules that it lacks. */
  async #checkPolicy(policy: KeyspacePolicy | undefined, overrides: readonly unknown[] = []): Promise<void> {
    if (policy !== undefined) checkPolicyNames(policy);
    if ((policy?.ranges?.length ?? 0) > 0) await this.#requireVersion(rangePolicyVersion, rangePolicyName);
    else if (overrides.length > 0) await this.#requireVersion(rangePolicyVersion, 'a keyspace with overrides');
    else if (policy !== undefined && hasRefinedRules(policy))
      await this.#requireVersion(leaderPolicyVersion, refinedRulesName);
  }

  async #requireVersion(version: number, feature: string): Promise<void> {
    const { clusterVersion = initialClusterVersion } = await this.#read(PlacementService.getClusterInfo, {});
    const message = findVersionLack(clusterVersion, version, feature);
    if (message !== null)
      throw new SkerryError('FAILED_PRECONDITION', message, { details: { reason: 'VERSION_TOO_LOW' } });
  }

  /** Returns a keyspace's policy. It has the field `ranges` only if there are any. */
  async getKeyspacePolicy(keyspace: string): Promise<KeyspacePolicy> {
    const { policy, ranges } = await this.#read(AdminService.getKeyspacePolicy, { keyspace });
    return { ...must(policy, 'a policy in the reply'), ...(ranges && { ranges: decodeRanges(ranges) }) };
  }

  /**
   * Lists the ranges of keys whose replicas were added or removed manually, in key order.
   * @throws SkerryError FAILED_PRECONDITION VERSION_TOO_LOW below cluster version 10
   */
  async listReplicaOverrides(keyspace: string): Promise<ReplicaOverride[]> {
    await this.#requireVersion(rangePolicyVersion, 'listing overrides');
    return (await this.#read(AdminService.listReplicaOverrides, { keyspace })).overrides;
  }

  /**
   * Returns keys to the keyspace's policy. Resolves with the number of overrides that were removed or
   * narrowed.
   * @throws SkerryError FAILED_PRECONDITION OVERRIDE_NOT_FOUND, or VERSION_TOO_LOW below cluster version 10
   */
  async removeReplicaOverrides(keyspace: string, selection: OverrideSelection): Promise<number> {
    checkOptionNames(selection, overrideSelectionNames);
    const { overrideId = 0, shardId = 0, all = false } = selection;
    if (typeof all !== 'boolean') throw invalidArgument('all', 'WRONG_TYPE', 'all must be true or false');
    validateWholeNumber(overrideId, 'overrideId', 0, Number.MAX_SAFE_INTEGER);
    validateWholeNumber(shardId, 'shardId', 0, Number.MAX_SAFE_INTEGER);
    await this.#requireVersion(rangePolicyVersion, 'removing an override');
    return (await this.#change(AdminService.removeReplicaOverrides, { keyspace, overrideId, shardId, all })).removed;
  }

  /**
   * Sets the storage quota or the request rate limit of a keyspace. The call is safe to retry.
   * @throws SkerryError KEYSPACE_NOT_FOUND, or FAILED_PRECONDITION VERSION_TOO_LOW below cluster version 4
   */
  async setKeyspaceLimits(keyspace: string, limits: KeyspaceLimitsOptions): Promise<KeyspaceLimitsStatus> {
    checkOptionNames(limits, limitNames);
    const { storageBytes, requestsPerSecond } = limits;
    if (storageBytes !== undefined) validateWholeNumber(storageBytes, 'storageBytes', 0, Number.MAX_SAFE_INTEGER);
    if (requestsPerSecond !== undefined) validateWholeNumber(requestsPerSecond, 'requestsPerSecond', 0, 2 ** 32 - 1);
    const request = { keyspace, storageBytes, requestsPerSecond };
    const { status } = await this.#change(AdminService.setKeyspaceLimits, request, this.#limits(true, false));
    return must(status, 'a status in the reply');
  }

  /** Returns the limits of a keyspace, where 0 means unlimited, and how much of them it uses. */
  async getKeyspaceLimits(keyspace: string): Promise<KeyspaceLimitsStatus> {
    return must((await this.#read(AdminService.getKeyspaceLimits, { keyspace })).status, 'a status in the reply');
  }

  /**
   * Returns the metrics of the store or placement member at an address. With `profileMs`, it also records a
   * CPU profile, which is a .cpuprofile file compressed with gzip.
   */
  async inspectServer(address: string, profileMs = 0): Promise<{ metrics: string; cpuProfile: Uint8Array }> {
    validateWholeNumber(profileMs, 'profileMs', 0, profileMsMax);
    const { placement, timeoutMs } = this.#connection;
    const { metrics, cpuProfile } = await placement.members.callServer(
      address,
      DebugService.inspect,
      { profileMs },
      timeoutMs + profileMs,
    );
    return { metrics, cpuProfile };
  }

  clusterStatus(): Promise<GetClusterStatusResponse> {
    return this.#read(AdminService.getClusterStatus, {});
  }

  /** Returns the access rules. Token hashes are included only if `tokenHashes` is true. */
  async accessRules({ tokenHashes = false }: { readonly tokenHashes?: boolean } = {}): Promise<AccessRules> {
    return must((await this.#read(AccessService.get, { tokenHashes })).rules, 'the rules in the reply');
  }

  /**
   * Changes the access rules. Resolves when the connected stores enforce the change. `storesBehind` lists the
   * stores that do not enforce it yet. The call is safe to retry.
   * @throws SkerryError FAILED_PRECONDITION, for example NEEDS_ADMIN if the caller would be locked out, or
   * ROLE_NOT_FOUND
   */
  async changeAccess(
    change: NonNullable<AccessChange['change']>,
  ): Promise<Pick<AccessChangeResponse, 'tokenId' | 'storesBehind'>> {
    return this.#call(AccessService.change, { change: { change } }, this.#limits(true, false));
  }

  /** Creates a user, or replaces the roles of an existing one. */
  async setUser(name: string, roles: readonly string[]): Promise<Pick<AccessChangeResponse, 'storesBehind'>> {
    return this.changeAccess({ $case: 'putUser', value: { name, roles: [...roles], number: 0 } });
  }

  /**
   * Creates a token. Only its hash is sent to the cluster, so the token cannot be retrieved later. Without
   * `expiresAt`, it never expires.
   */
  async createToken(user: string, expiresAt?: Date): Promise<{ readonly tokenId: number; readonly token: string }> {
    const token = newToken();
    const expiresAtMs = expiresAt?.getTime() ?? 0;
    const value = { tokenId: 0, user, hash: hashToken(token), expiresAtMs, createdAtMs: 0 };
    const { tokenId } = await this.changeAccess({ $case: 'putToken', value });
    return { tokenId, token };
  }

  async listMembers(): Promise<MemberStatus[]> {
    return (await this.#read(MembersService.list, {})).members;
  }

  /** Adds a placement member. With `wait`, resolves once it is a voter. An interrupted call is retried. */
  async addMember(address: string, wait = false): Promise<number> {
    return (await this.#call(MembersService.add, { address, wait }, this.#limits(true, wait))).memberId;
  }

  /**
   * Removes a placement member. With `wait`, resolves once the removal is complete. The call is idempotent.
   * @throws SkerryError FAILED_PRECONDITION STORES_NOT_TOLD if the stores in `details.storeIds` know none of
   * the remaining voters. `force` skips this check.
   */
  async removeMember(memberId: number, wait = false, force = false): Promise<void> {
    // The member may be the only one that this client knows, and it may exit before it responds.
    this.#connection.placement.members.learn((await this.#read(PlacementService.getClusterInfo, {})).memberList);
    await this.#call(MembersService.remove, { memberId, wait, force }, this.#limits(true, wait));
  }

  /** Plans the recovery of unserved keys, given the lost stores, if any. It changes nothing. */
  async planRecovery(deadStoreIds: readonly number[]): Promise<Omit<RecoverPlanResponse, 'error'>> {
    return this.#call(RecoverService.plan, { deadStoreIds: [...deadStoreIds] }, this.#policyLimits(true));
  }

  /**
   * Permanently removes the dead stores and recovers their shards from the remaining replicas. An interrupted
   * call may be partly applied, in which case a new plan covers the rest.
   * @throws SkerryError FAILED_PRECONDITION PLAN_CHANGED, STORE_ALIVE, STORE_SILENT; INVALID_ARGUMENT
   * NOT_CONFIRMED
   */
  async applyRecovery(
    deadStoreIds: readonly number[],
    planId: string,
    confirmation: string,
    wait = false,
  ): Promise<Pick<RecoverApplyResponse, 'shards' | 'underWay'>> {
    const limits = wait ? this.#limits(false, true) : this.#policyLimits(false);
    return this.#call(RecoverService.apply, { deadStoreIds: [...deadStoreIds], planId, confirmation, wait }, limits);
  }

  async recoveryStatus(): Promise<ShardRecoveryStatus[]> {
    return (await this.#read(RecoverService.status, {})).shards;
  }

  /**
   * Moves back the clock of each shard that is ahead of the cluster time, and reports those that remain. With
   * `acceptClocks`, each store first accepts its wall clock as it is now, which expires entries immediately
   * if it jumped forward. The call is idempotent.
   */
  async repairTime(
    options: { readonly acceptClocks?: boolean | undefined } = {},
  ): Promise<Omit<RepairTimeResponse, 'error'>> {
    const request = { acceptClocks: options.acceptClocks ?? false };
    return this.#change(AdminService.repairTime, request, this.#limits(true, true));
  }

  close(): void {
    this.#connection.placement.close();
  }
}

/** @throws SkerryError INVALID_ARGUMENT */
function isHashKeyspace(options: CreateKeyspaceOptions): boolean {
  // eslint-disable-next-line @typescript-eslint/no-deprecated -- this implements the option
  const { range, hash, shards, splitKeys } = options;
  const wantsHash = hash === true || shards !== undefined;
  if (range === true && wantsHash) {
    const message = 'a keyspace is either ordered (range) or hashed (hash, shards): remove one of these options';
    throw invalidArgument('range', 'CONFLICTING_OPTIONS', message);
  }
  return wantsHash || (range === false && hash === undefined && splitKeys === undefined);
}

function toCreateRequest(name: string, options: CreateKeyspaceOptions) {
  return {
    name,
    partitioning: isHashKeyspace(options) ? Partitioning.HASH : Partitioning.RANGE,
    shards: options.shards ?? 0,
    splitKeys: (options.splitKeys ?? []).map((key) => (typeof key === 'string' ? Buffer.from(key) : key)),
    // With a policy, this is its number of voters. After a lost connection, createKeyspace() compares this
    // number to recognize the keyspace.
    replicaCount: options.replicas ?? options.policy?.voters ?? 0,
    wait: options.wait ?? false,
    policy: options.policy,
    ranges: encodeRanges(options.policy?.ranges),
    overrides: options.overrides && { overrides: [...options.overrides] },
    plan: false,
  };
}
