import { must } from '../base/assert.js';
import { hashToken, newToken } from '../access/token.js';
import {
  AdminService,
  type ClusterSetting,
  type Decision,
  type GetActivityRequest,
  type KeyspaceLimitsStatus,
  type ListEventsRequest,
  type ListSlowRequestsRequest,
  OperatorState,
  type ReplicaOverride,
  type Schedule,
  type StopCheck,
} from '../gen/skerry/v1/admin.js';
import type { AccessChange, AccessRules } from '../gen/skerry/v1/access.js';
import { AccessService } from '../gen/skerry/v1/access.js';
import { DebugService } from '../gen/skerry/v1/debug.js';
import { MembersService } from '../gen/skerry/v1/members.js';
import type { ShardRecoveryStatus } from '../gen/skerry/v1/recover.js';
import { PlacementService } from '../gen/skerry/v1/placement.js';
import { RecoverService } from '../gen/skerry/v1/recover.js';
import { AdminCaller } from './admin/admin_caller.js';
import { checkArguments, checkCalls } from './admin/checked_calls.js';
import { planKeyspace, requestKeyspace } from './admin/keyspace_calls.js';
import { waitForBalance } from './admin/balance_wait.js';
import type {
  AdminOptions,
  ChangeOptions,
  CreateKeyspaceOptions,
  DrainOptions,
  DrainPlan,
  DryRun,
  KeyspaceInput,
  KeyspaceLimitsOptions,
  OperatorFilter,
  OverrideSelection,
  PolicyEntry,
  PolicyOptions,
  PolicyResult,
  ReplicaAddition,
  ReplicaChange,
  ReplicaMove,
  ReplicaPlan,
  ShardChange,
  ShardFilter,
} from './admin/options.js';
import { applyPolicy, editRange, readPolicy, readPolicyStatus, waitForPolicy } from './admin/policy_calls.js';
import {
  type AccessChangeResult,
  type BalanceStatus,
  type ClusterActivity,
  type ClusterStatus,
  type CreatedToken,
  type DrainStart,
  type DrainStatus,
  type EventPage,
  type KeyLocation,
  type KeyspaceInfo,
  type MemberInfo,
  type OperatorInfo,
  type PolicyStatus,
  type RecoveryPlanInfo,
  type RecoveryResult,
  type ServerInspection,
  type ShardInfo,
  type ShardVerification,
  type SlowRequestList,
  type StoreInfo,
  type TimeRepairResult,
  toBalanceStatus,
  toClusterStatus,
  toDrainStatus,
  toKeyLocation,
  toKeyspaceInfo,
  toMemberInfo,
  toOperatorInfo,
  toShardInfo,
  toShardVerification,
  toStoreInfo,
} from './admin/results.js';
import { listShards, type ShardList } from './admin/shard_list.js';
import { connectSignature, signatures } from './admin/signatures.js';
import { type AbortOptions, validateTimeoutMs } from './core/arguments.js';
import { connectToPlacement } from './core/connections/cluster_options.js';
import { invalidArgument, SkerryError } from './errors.js';
import {
  type AdminKey,
  encodeAdminKey,
  type KeyspacePolicy,
  type PolicyInput,
  type PolicyRange,
  type RangeInput,
  type RangeKeys,
} from './keyspace_policy.js';
import { adminWaitMsMax } from './limits.js';
import { type Duration, isTemporalDuration, type PointInTime, readEpochMs, toMs } from './core/time_values.js';

/* eslint @typescript-eslint/no-unused-vars: [error, { argsIgnorePattern: ^_options$ }] -- checkCalls() reads them */

/** The argument of a method after its check, which has supplied the defaults. */
type Complete<T> = T & { wait: boolean; learner: boolean; dryRun: boolean };

/**
 * A typed client for the Admin service, which any placement member serves.
 *
 * The arguments of each method are checked and converted to one form before its body runs
 * (admin/signatures.ts). A wrong type or a misspelled option fails with INVALID_ARGUMENT. No unknown option
 * is ignored silently.
 *
 * A change carries a request id and is retried until its timeout, but applied at most once. If it has no
 * result by then, the call rejects with UNDETERMINED.
 *
 * Every method takes a `signal`, in its object of options or in a last argument `{ signal }`. An abort rejects
 * with ABORTED, and `details.maybeApplied` says whether a change had been sent. It cancels no operator.
 */
export class AdminClient implements Disposable {
  readonly #caller: AdminCaller;

  static {
    // The type makes a method without a signature a compile error.
    checkCalls<
      Exclude<keyof AdminClient, 'clusterId' | 'clusterTimeMs' | 'listShards' | 'close' | symbol>,
      AdminClient
    >(this.prototype, signatures, (client, signal) => client.#withSignal(signal));
  }

  private constructor(caller: AdminCaller) {
    this.#caller = caller;
  }

  /** Returns a client for one call. Its caller has the signal, so the methods need not read that option. */
  #withSignal(signal: AbortSignal | undefined): AdminClient {
    return signal === undefined ? this : new AdminClient(this.#caller.withSignal(signal));
  }

  /**
   * Connects to the cluster.
   * @throws SkerryError PLACEMENT_UNAVAILABLE, FAILED_PRECONDITION (not bootstrapped), INVALID_ARGUMENT
   */
  static async connect(options: AdminOptions): Promise<AdminClient> {
    checkArguments('connect', connectSignature, [options]);
    const waitMs = validateTimeoutMs(options.waitMs ?? adminWaitMsMax, 'waitMs');
    return new AdminClient(new AdminCaller(await connectToPlacement(options), waitMs));
  }

  get clusterId(): number {
    return this.#caller.connection.placement.clusterId;
  }

  /** @internal The time of placement, in milliseconds since the Unix epoch. */
  clusterTimeMs(): number {
    return Math.floor(this.#caller.connection.placement.time.nowMs());
  }

  /** The same as planKeyspace(). */
  createKeyspace(name: string, options: KeyspaceInput & DryRun): Promise<string[]>;
  /** Creates a keyspace. */
  createKeyspace(name: string, options?: KeyspaceInput): Promise<KeyspaceInfo>;
  createKeyspace(name: string, options?: KeyspaceInput): Promise<KeyspaceInfo | string[]> {
    const checked = options as Complete<CreateKeyspaceOptions>;
    return (checked.dryRun ? planKeyspace : requestKeyspace)(this.#caller, name, checked);
  }

  /**
   * Reports how many replicas each store would get, without creating the keyspace.
   * @throws SkerryError the same errors as createKeyspace()
   */
  planKeyspace(name: string, options?: KeyspaceInput): Promise<string[]> {
    return planKeyspace(this.#caller, name, options as CreateKeyspaceOptions);
  }

  /**
   * Permanently deletes a keyspace and its keys. On success, no store serves it any more, and the name is free. The
   * disk space is reclaimed shortly afterwards. With `keyspaceId`, a later keyspace of the same name is not dropped.
   * @throws SkerryError KEYSPACE_NOT_FOUND, or UNDETERMINED if a store has not confirmed the drop. The drop then
   * continues, and a repeated call succeeds once that store has returned or was removed.
   */
  async dropKeyspace(
    name: string,
    options?: AbortOptions & { readonly keyspaceId?: number | undefined },
  ): Promise<KeyspaceInfo> {
    const request = { name, keyspaceId: options?.keyspaceId };
    const { keyspace, unconfirmedStoreIds } = await this.#caller.change(AdminService.dropKeyspace, request);
    if (unconfirmedStoreIds.length === 0) return toKeyspaceInfo(must(keyspace, 'a keyspace in the reply'));
    const stores = unconfirmedStoreIds.join(', ');
    const problem = `keyspace ${name} is dropped, but these stores may still serve it: ${stores}`;
    throw new SkerryError('UNDETERMINED', `${problem}; start them, and finish the upgrade of placement`);
  }

  async listKeyspaces(_options?: AbortOptions): Promise<KeyspaceInfo[]> {
    return (await this.#caller.read(AdminService.listKeyspaces, {})).keyspaces.map(toKeyspaceInfo);
  }

  /** Lists shards in id order. A string selects a keyspace. */
  listShards(filter?: ShardFilter | string, options?: AbortOptions): ShardList;
  listShards(...args: unknown[]): ShardList {
    return listShards(this.#caller, args);
  }

  async getShard(shardId: number, _options?: AbortOptions): Promise<ShardInfo> {
    return toShardInfo(
      must((await this.#caller.read(AdminService.getShard, { shardId })).shard, 'a shard in the reply'),
    );
  }

  /** Runs a consistency check of the shard's replicas. It reads all rows, and times out after `waitMs`. */
  async verifyShard(shardId: number, _options?: AbortOptions): Promise<ShardVerification> {
    // Only the check itself may take longer than the timeout, and not the search for a placement leader.
    await this.#caller.read(AdminService.getShard, { shardId });
    return toShardVerification(
      await this.#caller.call(AdminService.verifyShard, { shardId }, this.#caller.limits(true, true)),
    );
  }

  mergeShards(request: ShardChange & { targetShardId: number }): Promise<OperatorInfo> {
    return this.#caller.operator(AdminService.mergeShards, { ...request, wait: request.wait ?? false });
  }

  /** Without a key, the shard is split near its middle. */
  splitShard(request: ShardChange & { splitKey?: AdminKey | undefined }): Promise<OperatorInfo> {
    return this.#caller.operator(AdminService.splitShard, {
      ...request,
      splitKey: encodeAdminKey(request.splitKey ?? ''),
      wait: request.wait ?? false,
    });
  }

  /** The same as planReplicaChange(). */
  addReplica(request: ReplicaAddition & DryRun): Promise<ReplicaPlan>;
  addReplica(request: ReplicaAddition): Promise<OperatorInfo>;
  addReplica(checked: ReplicaAddition): Promise<OperatorInfo | ReplicaPlan> {
    const request = checked as Complete<ReplicaAddition>;
    if (!request.dryRun) return this.#caller.operator(AdminService.addReplica, request);
    const { shardId, force } = request;
    return this.planReplicaChange({ shardId, force, addStoreId: request.storeId, learner: request.learner });
  }

  /** The same as planReplicaChange(). */
  moveReplica(request: ReplicaMove & DryRun): Promise<ReplicaPlan>;
  moveReplica(request: ReplicaMove): Promise<OperatorInfo>;
  moveReplica(checked: ReplicaMove): Promise<OperatorInfo | ReplicaPlan> {
    const request = checked as Complete<ReplicaMove>;
    if (!request.dryRun) return this.#caller.operator(AdminService.moveReplica, request);
    const { shardId, force } = request;
    return this.planReplicaChange({
      shardId,
      force,
      addStoreId: request.toStoreId,
      removeStoreId: request.fromStoreId,
    });
  }

  /** The same as planReplicaChange(). */
  removeReplica(request: ReplicaChange & DryRun): Promise<ReplicaPlan>;
  removeReplica(request: ReplicaChange): Promise<OperatorInfo>;
  removeReplica(checked: ReplicaChange): Promise<OperatorInfo | ReplicaPlan> {
    const request = checked as Complete<ReplicaChange>;
    if (!request.dryRun) return this.#caller.operator(AdminService.removeReplica, request);
    const { shardId, force } = request;
    return this.planReplicaChange({ shardId, force, removeStoreId: request.storeId });
  }

  /**
   * A dry run of addReplica(), of removeReplica() or, with both stores, of moveReplica().
   * @throws SkerryError the error with which the change would be rejected
   */
  async planReplicaChange(
    change: AbortOptions & {
      shardId: number;
      addStoreId?: number;
      removeStoreId?: number;
      learner?: boolean;
      force?: boolean | undefined;
    },
  ): Promise<ReplicaPlan> {
    const { shardId, addStoreId = 0, removeStoreId = 0, learner = false } = change;
    const request = { shardId, addStoreId, removeStoreId, learner, force: change.force };
    const { steps, warnings } = await this.#caller.read(AdminService.planReplicaChange, request);
    return { steps, warnings };
  }

  promoteLearner(request: ReplicaChange): Promise<OperatorInfo> {
    return this.#caller.operator(AdminService.promoteLearner, { ...request, wait: request.wait ?? false });
  }

  transferLeader(request: ReplicaChange): Promise<OperatorInfo> {
    return this.#caller.operator(AdminService.transferLeader, { ...request, wait: request.wait ?? false });
  }

  /** Lets the balancer move a shard again whose replicas or leader were placed manually. */
  releaseShard(request: ShardChange): Promise<OperatorInfo> {
    return this.#caller.operator(AdminService.releaseShard, { ...request, wait: request.wait ?? false });
  }

  /** Lists the settings that can change while the cluster runs. */
  async getSettings(_options?: AbortOptions): Promise<ClusterSetting[]> {
    return (await this.#caller.read(AdminService.getSettings, {})).settings;
  }

  /**
   * Changes settings persistently, all or none, and returns all settings. Null returns a setting to its
   * configured value. The call is safe to retry.
   * @throws SkerryError INVALID_ARGUMENT UNKNOWN_SETTING, INVALID_SETTING
   */
  async setSettings(
    changes: Readonly<Record<string, string | Duration | boolean | null>>,
    _options?: AbortOptions,
  ): Promise<ClusterSetting[]> {
    const values = Object.fromEntries(Object.entries(changes).map(([name, to]) => [name, formatSetting(name, to)]));
    return (await this.#caller.change(AdminService.setSettings, { values }, this.#caller.limits(true, false))).settings;
  }

  /** Lists the events that match, oldest first. `more` is true if `limit` has left out older ones. */
  async listEvents(
    filter: Partial<Omit<ListEventsRequest, 'clusterId' | 'sinceMs'>> &
      AbortOptions & { sinceMs?: number | PointInTime } = {},
  ): Promise<EventPage> {
    const { sinceMs = 0, kind = '', storeId = 0, shardId = 0, limit = 0 } = filter as Partial<ListEventsRequest>;
    const { events, more } = await this.#caller.read(AdminService.listEvents, {
      sinceMs,
      kind,
      storeId,
      shardId,
      limit,
    });
    return { events, more };
  }

  /**
   * Returns the load of the stores, and the hottest shards and keys, over the last few seconds. A key is
   * hidden unless the user may read it.
   */
  getActivity(request: Partial<Omit<GetActivityRequest, 'clusterId'>> & AbortOptions = {}): Promise<ClusterActivity> {
    const defaults = { keyspace: '', storeId: 0, shardId: 0, order: 0, limit: 0 } as const;
    return this.#caller.read(AdminService.getActivity, { ...defaults, ...request });
  }

  /** Lists recent slow requests, newest first by default. A key is hidden unless the user may read it. */
  listSlowRequests(
    request: Partial<Omit<ListSlowRequestsRequest, 'clusterId'>> & AbortOptions = {},
  ): Promise<SlowRequestList> {
    const defaults = { keyspace: '', storeId: 0, shardId: 0, limit: 0, slowestFirst: false };
    return this.#caller.read(AdminService.listSlowRequests, { ...defaults, ...request });
  }

  async listStores(_options?: AbortOptions): Promise<StoreInfo[]> {
    return (await this.#caller.read(AdminService.listStores, {})).stores.map(toStoreInfo);
  }

  /** The same as planDrain(). */
  drainStore(storeId: number, options: DryRun & Pick<DrainOptions, 'force' | 'signal'>): Promise<DrainPlan>;
  /**
   * Starts or cancels the drain of a store. With `leadersOnly`, starts or cancels maintenance instead, which
   * moves the leaders away but keeps the replicas. A full drain in progress then continues, even if `cancel`
   * is true.
   */
  drainStore(storeId: number, options?: DrainOptions): Promise<StoreInfo>;
  async drainStore(storeId: number, options: DrainOptions & Partial<DryRun> = {}): Promise<StoreInfo | DrainPlan> {
    const { ifSafe, force = false } = options;
    if (options.dryRun === true) {
      if (options.cancel !== true && options.leadersOnly !== true) return this.planDrain(storeId, { force });
      throw invalidArgument(
        'dryRun',
        'CONFLICTING_OPTIONS',
        'only a full drain has a dry run: omit cancel and leadersOnly, or call checkStop()',
      );
    }
    const request = { storeId, cancel: options.cancel ?? false, leadersOnly: options.leadersOnly ?? false };
    const conditions = { ifSafe, stoppingWith: [...(options.stoppingWith ?? [])], storeIds: [], force };
    const { store } = await this.#caller.change(AdminService.drainStore, { ...request, ...conditions });
    return toStoreInfo(must(store, 'a store in the reply'));
  }

  /**
   * Starts the full drains of all these stores, or of none. Placement checks them together with the running drains.
   * @returns the warnings of planDrain()
   * @throws SkerryError FAILED_PRECONDITION TOO_FEW_STORES
   */
  async drainStores(
    storeIds: number | readonly number[],
    options: Pick<DrainOptions, 'force' | 'signal'> = {},
  ): Promise<DrainStart> {
    const request = { ...this.#nameDrainedStores(storeIds), force: options.force ?? false };
    const { warnings } = await this.#caller.change(AdminService.drainStore, {
      ...request,
      cancel: false,
      leadersOnly: false,
      stoppingWith: [],
    });
    return { warnings };
  }

  /**
   * A dry run of drainStore() or drainStores().
   * @throws SkerryError the error with which the drain would be rejected
   */
  async planDrain(
    storeId: number | readonly number[],
    options: Pick<DrainOptions, 'force' | 'signal'> = {},
  ): Promise<DrainPlan> {
    const request = { ...this.#nameDrainedStores(storeId), force: options.force ?? false };
    const { replicas, blockedReplicas, barelyFits, warnings } = await this.#caller.read(
      AdminService.planDrain,
      request,
    );
    return {
      replicas,
      ...(blockedReplicas !== undefined && { blockedReplicas }),
      ...(barelyFits && { barelyFits }),
      warnings,
    };
  }

  #nameDrainedStores(given: number | readonly number[]): { storeId: number; storeIds: number[] } {
    const storeIds = [...new Set([given].flat())];
    const [storeId] = storeIds;
    if (storeId === undefined) throw invalidArgument('storeIds', 'OUT_OF_RANGE', 'name at least one store');
    if (storeIds.length === 1) return { storeId, storeIds: [] };
    return { storeId: 0, storeIds };
  }

  /**
   * Reports whether every shard keeps a majority of current voters without these stores. Other stores that are
   * in maintenance or being drained count as stopped. The result reserves nothing, so start the maintenance of
   * the stores, and stop them once the result is `safe` and has no `leaders`.
   * @throws SkerryError STORE_NOT_FOUND
   */
  async checkStop(storeIds: number | readonly number[], _options?: AbortOptions): Promise<StopCheck> {
    const request = { storeIds: [storeIds].flat() };
    return must((await this.#caller.read(AdminService.checkStop, request)).check, 'a check in the reply');
  }

  /**
   * Removes a store that has no replicas and is not connected.
   * @throws SkerryError FAILED_PRECONDITION (STORE_NOT_EMPTY, STORE_CONNECTED, NOT_KNOWN_YET),
   * STORE_NOT_FOUND
   */
  async removeStore(storeId: number, _options?: AbortOptions): Promise<void> {
    await this.#caller.change(AdminService.removeStore, { storeId });
  }

  /**
   * Reports what remains on a store that is draining or in maintenance.
   * @throws SkerryError FAILED_PRECONDITION NOT_DRAINING
   */
  async getDrain(storeId: number, _options?: AbortOptions): Promise<DrainStatus> {
    return toDrainStatus(await this.#caller.read(AdminService.getDrain, { storeId }));
  }

  /** Reports what is left until replicas and leaders are balanced, as after adding a store, and what blocks it. */
  async getBalance(_options?: AbortOptions): Promise<BalanceStatus> {
    return toBalanceStatus(await this.#caller.read(AdminService.getBalance, {}));
  }

  /**
   * Waits until replicas and leaders are balanced over the registered stores, through obstacles and changes of
   * the placement leader. `onStatus` gets each status.
   * @throws SkerryError DEADLINE_EXCEEDED NOT_BALANCED after `waitMs`, with the obstacles in its message
   */
  waitForBalance(onStatus?: ((status: BalanceStatus) => void) | AbortOptions, _options?: AbortOptions): Promise<void> {
    return waitForBalance(this.#caller, typeof onStatus === 'function' ? onStatus : undefined);
  }

  /** Lists the scheduled tasks of the placement service. */
  async listSchedules(_options?: AbortOptions): Promise<Schedule[]> {
    return (await this.#caller.read(AdminService.listSchedules, {})).schedules;
  }

  /** Lists operators, including those of earlier placement leaders. */
  async listOperators({ history = false, shardId = 0 }: OperatorFilter = {}): Promise<OperatorInfo[]> {
    return (await this.#caller.read(AdminService.listOperators, { history, shardId })).operators.map(toOperatorInfo);
  }

  /**
   * Stops an operator, and rolls back its move or merge. The state and reason of the result say whether that came
   * too late. With `wait`, resolves only once the rollback has ended.
   * @throws SkerryError FAILED_PRECONDITION, only with `wait`: OPERATOR_SUCCESS if the change had already been
   * made, or OPERATOR_TIMEOUT if the merge target has not decided yet.
   */
  async cancelOperator(operatorId: number, { wait = false }: ChangeOptions = {}): Promise<OperatorInfo> {
    return this.#caller.operator(AdminService.cancelOperator, { operatorId, wait }, OperatorState.CANCELED);
  }

  /**
   * Waits until an operator has succeeded, for at most `waitMs` and through changes of the placement leader.
   * @throws SkerryError FAILED_PRECONDITION OPERATOR_CANCELED, OPERATOR_TIMEOUT or OPERATOR_REPLACED if it
   * has failed; UNDETERMINED OPERATOR_UNFINISHED after `waitMs`; OPERATOR_NOT_FOUND
   */
  async waitOperator(operatorId: number, _options?: AbortOptions): Promise<OperatorInfo> {
    const { deadlineMs } = this.#caller.limits(true, true);
    return toOperatorInfo(await this.#caller.changes.waitOperator(operatorId, deadlineMs, OperatorState.SUCCESS));
  }

  /** Explains what the placement service plans to do with a shard, and what is blocking it. */
  async whyShard(shardId: number, _options?: AbortOptions): Promise<Decision[]> {
    return (await this.#caller.read(AdminService.whyShard, { shardId })).decisions;
  }

  async whyStore(storeId: number, _options?: AbortOptions): Promise<Decision[]> {
    return (await this.#caller.read(AdminService.whyStore, { storeId })).decisions;
  }

  /** Like applyKeyspacePolicy(), but returns only the `changes`. */
  async setKeyspacePolicy(keyspace: string, policy: PolicyInput, options: PolicyOptions = {}): Promise<string[]> {
    return (await applyPolicy(this.#caller, keyspace, policy as KeyspacePolicy, options)).changes;
  }

  /**
   * Sets a keyspace's policy. A policy without the field `ranges` keeps the existing ranges, and `ranges: []`
   * removes them.
   * @throws SkerryError FAILED_PRECONDITION POLICY_CHANGED
   */
  applyKeyspacePolicy(keyspace: string, policy: PolicyInput, options: PolicyOptions = {}): Promise<PolicyResult> {
    return applyPolicy(this.#caller, keyspace, policy as KeyspacePolicy, options);
  }

  /** Atomically adds a range to a keyspace's policy, or replaces the range with the same keys. */
  setKeyspaceRange(keyspace: string, range: RangeInput, options: PolicyOptions = {}): Promise<PolicyResult> {
    return editRange(this.#caller, 'setKeyspaceRange', keyspace, range as PolicyRange, options);
  }

  /**
   * Atomically removes the range with exactly these keys. The ranges within it remain.
   * @throws SkerryError FAILED_PRECONDITION RANGE_NOT_FOUND
   */
  removeKeyspaceRange(keyspace: string, range: RangeKeys, options: PolicyOptions = {}): Promise<PolicyResult> {
    return editRange(this.#caller, 'removeKeyspaceRange', keyspace, range, options);
  }

  /** Returns a keyspace's policy. It has the field `ranges` only if there are any. */
  async getKeyspacePolicy(keyspace: string, _options?: AbortOptions): Promise<KeyspacePolicy> {
    return (await readPolicy(this.#caller, keyspace)).policy;
  }

  /** Returns a keyspace's policy with its revision, for the option `expectedRevision`. */
  getKeyspacePolicyEntry(keyspace: string, _options?: AbortOptions): Promise<PolicyEntry> {
    return readPolicy(this.#caller, keyspace);
  }

  /** Reports whether a keyspace meets its policy, with the state and the size of each range. */
  getPolicyStatus(keyspace: string, _options?: AbortOptions): Promise<PolicyStatus> {
    return readPolicyStatus(this.#caller, keyspace);
  }

  /**
   * Waits until a keyspace meets its current policy, through changes of the placement leader. `onStatus` gets
   * each status, with the first of the unmet ranges.
   * @throws SkerryError FAILED_PRECONDITION POLICY_BLOCKED if all remaining shards have been blocked for 30
   * seconds; DEADLINE_EXCEEDED POLICY_UNMET after `waitMs`
   */
  waitForPolicy(
    keyspace: string,
    onStatus?: ((status: PolicyStatus) => void) | AbortOptions,
    _options?: AbortOptions,
  ): Promise<void> {
    return waitForPolicy(this.#caller, keyspace, typeof onStatus === 'function' ? onStatus : undefined);
  }

  /** Finds the shard, the stores and the rules of a key, which need not exist. */
  async locateKey(keyspace: string, key: AdminKey, _options?: AbortOptions): Promise<KeyLocation> {
    return toKeyLocation(await this.#caller.read(AdminService.locateKey, { keyspace, key: encodeAdminKey(key) }));
  }

  /**
   * Lists the ranges of keys whose replicas were added or removed manually, in key order.
   */
  async listReplicaOverrides(keyspace: string, _options?: AbortOptions): Promise<ReplicaOverride[]> {
    return (await this.#caller.read(AdminService.listReplicaOverrides, { keyspace })).overrides;
  }

  /**
   * Returns keys to the keyspace's policy. Resolves with the number of overrides that were removed or
   * narrowed.
   * @throws SkerryError FAILED_PRECONDITION OVERRIDE_NOT_FOUND
   */
  async removeReplicaOverrides(keyspace: string, selection: OverrideSelection): Promise<number> {
    const { overrideId = 0, shardId = 0, all = false } = selection;
    return (await this.#caller.change(AdminService.removeReplicaOverrides, { keyspace, overrideId, shardId, all }))
      .removed;
  }

  /**
   * Sets the storage quota or the request rate limit of a keyspace. The call is safe to retry.
   * @throws SkerryError KEYSPACE_NOT_FOUND
   */
  async setKeyspaceLimits(keyspace: string, limits: KeyspaceLimitsOptions): Promise<KeyspaceLimitsStatus> {
    const { storageBytes, requestsPerSecond } = limits;
    const request = { keyspace, storageBytes, requestsPerSecond };
    const { status } = await this.#caller.change(
      AdminService.setKeyspaceLimits,
      request,
      this.#caller.limits(true, false),
    );
    return must(status, 'a status in the reply');
  }

  /** Returns the limits of a keyspace, where 0 means unlimited, and how much of them it uses. */
  async getKeyspaceLimits(keyspace: string, _options?: AbortOptions): Promise<KeyspaceLimitsStatus> {
    return must(
      (await this.#caller.read(AdminService.getKeyspaceLimits, { keyspace })).status,
      'a status in the reply',
    );
  }

  /**
   * Returns the metrics of the store or placement member at an address. With a duration, it also records a
   * CPU profile, which is a .cpuprofile file compressed with gzip.
   */
  async inspectServer(
    address: string,
    profile: Duration | AbortOptions = 0,
    _options?: AbortOptions,
  ): Promise<ServerInspection> {
    const profileMs = profile as number;
    const { placement, timeoutMs } = this.#caller.connection;
    const { metrics, cpuProfile } = await placement.members.callServer(
      address,
      DebugService.inspect,
      { profileMs },
      timeoutMs + profileMs,
      this.#caller.abort,
    );
    return { metrics, cpuProfile };
  }

  async clusterStatus(_options?: AbortOptions): Promise<ClusterStatus> {
    return toClusterStatus(await this.#caller.read(AdminService.getClusterStatus, {}));
  }

  /** Returns the access rules. Token hashes are included only if `tokenHashes` is true. */
  async accessRules({
    tokenHashes = false,
  }: { readonly tokenHashes?: boolean } & AbortOptions = {}): Promise<AccessRules> {
    return must((await this.#caller.read(AccessService.get, { tokenHashes })).rules, 'the rules in the reply');
  }

  /**
   * Changes the access rules. Resolves when the connected stores enforce the change. `storesBehind` lists the
   * stores that do not enforce it yet. The call is safe to retry.
   * @throws SkerryError FAILED_PRECONDITION, for example NEEDS_ADMIN if the caller would be locked out, or
   * ROLE_NOT_FOUND
   */
  async changeAccess(
    change: NonNullable<AccessChange['change']>,
    _options?: AbortOptions,
  ): Promise<AccessChangeResult> {
    return this.#caller.changeIdempotently(AccessService.change, { change: { change } }, false);
  }

  /** Creates a user, or replaces the roles of an existing one. */
  async setUser(name: string, roles: readonly string[], _options?: AbortOptions): Promise<AccessChangeResult> {
    return this.changeAccess({ $case: 'putUser', value: { name, roles: [...roles], number: 0 } });
  }

  /**
   * Creates a token. Only its hash is sent to the cluster, so the token cannot be retrieved later. Without
   * `expiresAt`, it never expires.
   */
  async createToken(
    user: string,
    expiresAt?: PointInTime | AbortOptions,
    _options?: AbortOptions,
  ): Promise<CreatedToken> {
    const token = newToken();
    const expiresAtMs = expiresAt === undefined ? 0 : readEpochMs(expiresAt);
    const value = { tokenId: 0, user, hash: hashToken(token), expiresAtMs, createdAtMs: 0 };
    const { tokenId } = await this.changeAccess({ $case: 'putToken', value });
    return { tokenId, token };
  }

  async listMembers(_options?: AbortOptions): Promise<MemberInfo[]> {
    return (await this.#caller.read(MembersService.list, {})).members.map(toMemberInfo);
  }

  /** Adds a placement member. With `wait`, resolves once it is a voter. An interrupted call is retried. */
  async addMember(address: string, { wait = false }: ChangeOptions = {}): Promise<number> {
    const request = { address, wait };
    return (await this.#caller.changeIdempotently(MembersService.add, request, request.wait)).memberId;
  }

  /**
   * Removes a placement member. With `wait`, resolves once the removal is complete. The call is idempotent.
   * @throws SkerryError FAILED_PRECONDITION STORES_NOT_TOLD if the stores in `details.storeIds` know none of
   * the remaining voters. `force` skips this check.
   */
  async removeMember(
    memberId: number,
    { wait = false, force = false }: ChangeOptions & { readonly force?: boolean | undefined } = {},
  ): Promise<void> {
    // The member may be the only one that this client knows, and it may exit before it responds.
    this.#caller.connection.placement.members.learn(
      (await this.#caller.read(PlacementService.getClusterInfo, {})).memberList,
    );
    await this.#caller.changeIdempotently(MembersService.remove, { memberId, wait, force }, wait);
  }

  /** Plans the recovery of unserved keys, given the lost stores, if any. It changes nothing. */
  async planRecovery(deadStoreIds: readonly number[], _options?: AbortOptions): Promise<RecoveryPlanInfo> {
    return this.#caller.call(
      RecoverService.plan,
      { deadStoreIds: [...deadStoreIds] },
      this.#caller.planningLimits(true),
    );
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
    { wait = false }: ChangeOptions = {},
  ): Promise<RecoveryResult> {
    const limits = wait ? this.#caller.limits(false, true) : this.#caller.planningLimits(false);
    return this.#caller.call(
      RecoverService.apply,
      { deadStoreIds: [...deadStoreIds], planId, confirmation, wait },
      limits,
    );
  }

  async recoveryStatus(_options?: AbortOptions): Promise<ShardRecoveryStatus[]> {
    return (await this.#caller.read(RecoverService.status, {})).shards;
  }

  /**
   * Moves back the clock of each shard that is ahead of the cluster time, and reports those that remain. With
   * `acceptClocks`, each store first accepts its wall clock as it is now, which expires entries immediately
   * if it jumped forward. The call is idempotent.
   */
  async repairTime(
    options: AbortOptions & { readonly acceptClocks?: boolean | undefined } = {},
  ): Promise<TimeRepairResult> {
    const request = { acceptClocks: options.acceptClocks ?? false };
    return this.#caller.change(AdminService.repairTime, request, this.#caller.limits(true, true));
  }

  close(): void {
    this.#caller.connection.placement.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }
}

function formatSetting(name: string, value: string | Duration | boolean | null): string {
  if (!isTemporalDuration(value)) return String(value ?? '');
  const ms = toMs(value, name);
  // A pause is given in whole minutes, and every other time in milliseconds.
  return name.startsWith('pause.') ? `${Math.ceil(ms / 60_000)}m` : String(ms);
}
