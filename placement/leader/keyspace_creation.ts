import { must } from '../../src/base/assert.js';
import { appendTo } from '../../src/base/maps.js';
import { hashSplitKeys } from '../../src/model/encoded_key.js';
import { hashShardsMax, keyBytesMax, keyspaceNameBytesMax } from '../../src/base/limits.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import { failedPrecondition, keyspaceNotFound, placementUnavailable } from '../../src/model/wire_errors.js';
import { CreateKeyspaceRequest } from '../../src/gen/skerry/v1/admin.js';
import { Partitioning, StoreState } from '../../src/gen/skerry/v1/meta.js';
import { placeInSteps } from '../planning/initial_placement.js';
import { distinctHosts, distinctValues } from '../planning/isolation.js';
import { chooseReplicaCount, selectSingleCopyStores } from './growth.js';
import { awaitDropConfirmation } from './drop_confirmations.js';
import { removeKeyspace } from './keyspace_drops.js';
import type { LeaderWork } from './leader_work.js';
import {
  keyspacesMax,
  replicaCountDefault,
  replicaCountMax,
  shardsPerCommandMax,
  splitKeysBytesMax,
  splitKeysMax,
  storesWaitMs,
} from '../limits.js';
import { leaderRank } from '../planning/rules/leader_rank.js';
import { hasLabels, labelsText, type PlacementRules, plainRules } from '../planning/rules/placement_rules.js';
import type { PolicyLimits } from '../group/catalog_space.js';
import type { Steps } from '../paced_work.js';
import type { PlacementCommand, ShardPlan } from '../state/commands.js';
import { findDrop } from '../state/drop_records.js';
import { rejectTooManyKeyspaces } from '../state/restore_phase.js';
import {
  defaultKeyspaceName,
  keyspaceNamePattern,
  type KeyspaceRecord,
  type OverrideSpan,
  type StoreRecord,
} from '../state/state_records.js';
import type { LeaderContext } from '../calls/unary.js';
import { storeLoads } from '../view/store_loads.js';
import { rejectArgument, rejectPrecondition, TypedFailure } from '../typed_failure.js';
import { plural } from '../../src/base/plural.js';
import { nameRange } from '../../src/model/range_policy.js';
import { ResolvedPolicy } from '../planning/rules/resolved_policy.js';
import { type HexSpan, toKeySpan } from '../state/hex_spans.js';
import { compileSlots, mayHold } from '../planning/rules/slots.js';
import { findShortage } from '../planning/rules/shortage.js';
import { findShortages } from '../planning/rules/policy_plan.js';
import { planWarningPrefix } from '../../src/model/placement_policy.js';

/** A validated request to create a keyspace, with defaults filled in. */
export interface KeyspaceSpec {
  readonly name: string;
  readonly partitioning: Partitioning;
  readonly rules: PlacementRules;
  /** True if the rules specify more than a number of voters. Such rules are stored with the keyspace. */
  readonly hasPolicy: boolean;
  /** Start keys of the shards. The first one is empty. */
  readonly startKeys: readonly Buffer[];
  /** Absent if the policy has no ranges. */
  readonly resolved?: ResolvedPolicy;
  readonly overrides?: readonly OverrideSpan[];
  readonly isRestore?: true;
  readonly limits: PolicyLimits;
}

/** @throws TypedFailure InvalidArgument that names the field */
export function checkKeyspaceRequest(
  request: CreateKeyspaceRequest,
  policy: PlacementRules | null,
  defaultCount = replicaCountDefault,
): KeyspaceSpec {
  const { name, replicaCount } = request;
  const nameBytes = Buffer.byteLength(name, 'utf8');
  if (nameBytes === 0) rejectArgument('name', 'NAME_EMPTY', 'a keyspace needs a name');
  if (nameBytes > keyspaceNameBytesMax)
    rejectArgument('name', 'NAME_TOO_LONG', `a keyspace name must not exceed ${keyspaceNameBytesMax} bytes`);
  if (!keyspaceNamePattern.test(name)) {
    const message =
      'a keyspace name may contain only letters, digits, "_", "-" and ".", and must not begin with "-" or "."';
    rejectArgument('name', 'NAME_INVALID', message);
  }
  if (replicaCount > replicaCountMax) {
    rejectArgument('replica_count', 'REPLICA_COUNT_OUT_OF_RANGE', `replica_count must not exceed ${replicaCountMax}`);
  }
  if (policy !== null && replicaCount !== 0 && replicaCount !== policy.voters) {
    const message = `the policy already specifies ${plural(policy.voters, 'voter')}: omit replica_count`;
    rejectArgument('replica_count', 'REPLICA_COUNT_NOT_VOTERS', message);
  }
  const { partitioning, startKeys } = checkPartitioning(request);
  const rules = policy ?? plainRules(replicaCount === 0 ? defaultCount : replicaCount);
  const { isRestore } = request;
  const limits = isRestore === true ? 'released' : 'current';
  return {
    name,
    partitioning,
    startKeys,
    rules,
    hasPolicy: policy !== null,
    limits,
    ...(isRestore === true && { isRestore }),
  };
}

/** Adds ranges and overrides. Each range begins in shards of its own, so its keys are never elsewhere. */
export function withRanges(
  spec: KeyspaceSpec,
  resolved: ResolvedPolicy,
  overrides: readonly OverrideSpan[],
): KeyspaceSpec {
  const extended = overrides.length === 0 ? spec : { ...spec, overrides };
  if (resolved.ranges === undefined) return extended;
  const starts = new Set([
    ...spec.startKeys.map((key) => key.toString('hex')),
    ...resolved.segments.map(({ start }) => start),
  ]);
  return { ...extended, resolved, startKeys: [...starts].sort().map((start) => Buffer.from(start, 'hex')) };
}

function checkPartitioning(request: CreateKeyspaceRequest): Pick<KeyspaceSpec, 'partitioning' | 'startKeys'> {
  const { shards, splitKeys } = request;
  const isOrdered = request.partitioning === Partitioning.UNSPECIFIED && shards === 0;
  if (request.partitioning === Partitioning.RANGE || isOrdered) {
    if (shards !== 0 && shards !== splitKeys.length + 1) {
      const message = 'the split keys determine the number of shards of an ordered keyspace: omit shards';
      rejectArgument('shards', 'SHARDS_NOT_ALLOWED', message);
    }
    return { partitioning: Partitioning.RANGE, startKeys: rangeStartKeys(splitKeys) };
  }
  if (request.partitioning !== Partitioning.HASH && request.partitioning !== Partitioning.UNSPECIFIED) {
    rejectArgument('partitioning', 'PARTITIONING_UNKNOWN', 'partitioning must be hash or range');
  }
  if (splitKeys.length > 0)
    rejectArgument('split_keys', 'SPLIT_KEYS_NOT_ALLOWED', 'a hash keyspace takes a number of shards, not split keys');
  if (shards > hashShardsMax)
    rejectArgument('shards', 'SHARDS_OUT_OF_RANGE', `a keyspace can be created with at most ${hashShardsMax} shards`);
  return { partitioning: Partitioning.HASH, startKeys: hashSplitKeys(Math.max(1, shards)) };
}

function rangeStartKeys(splitKeys: readonly Uint8Array[]): Buffer[] {
  if (splitKeys.length > splitKeysMax) {
    const message = `a keyspace can be created with at most ${splitKeysMax} split keys`;
    rejectArgument('split_keys', 'TOO_MANY_SPLIT_KEYS', message);
  }
  let bytes = 0;
  for (const key of splitKeys) {
    if (key.length === 0) rejectArgument('split_keys', 'KEY_EMPTY', 'a split key must not be empty');
    if (key.length > keyBytesMax)
      rejectArgument('split_keys', 'KEY_TOO_LARGE', `a split key must not exceed ${keyBytesMax} bytes`);
    bytes += key.length;
  }
  if (bytes > splitKeysBytesMax)
    rejectArgument(
      'split_keys',
      'SPLIT_KEYS_TOO_LARGE',
      `the split keys must not exceed ${splitKeysBytesMax} bytes in total`,
    );
  const sorted = splitKeys.map((key) => Buffer.from(key)).sort((a, b) => Buffer.compare(a, b));
  sorted.forEach((key, i) => {
    const next = sorted[i + 1];
    if (next !== undefined && next.equals(key))
      rejectArgument('split_keys', 'SPLIT_KEY_TWICE', 'a split key was given twice');
  });
  return [Buffer.alloc(0), ...sorted];
}

function toCreateCommand({ member }: LeaderContext, spec: KeyspaceSpec): PlacementCommand {
  const { name, partitioning, rules, startKeys } = spec;
  return {
    kind: 'createKeyspace',
    name,
    partitioning,
    replicaCount: rules.voters,
    initialShards: startKeys.length,
    ...(spec.hasPolicy ? { rules } : {}),
    ...(spec.resolved?.ranges && { ranges: spec.resolved.ranges }),
    ...(spec.overrides && { overrides: spec.overrides }),
    ...(spec.isRestore && { isRestore: true }),
    placedAtMs: Math.ceil(member.options.runtime.wallMs()),
  };
}

type AddShardsCommand = Extract<PlacementCommand, { kind: 'addShards' }>;

/** Clients of the old keyspace would otherwise write to it while others use the new one. */
function checkNotDropping({ member, work }: LeaderContext, name: string): void {
  const drop = findDrop(member.state, name);
  if (drop === undefined || drop.confirmedAtMs !== undefined) return;
  const { dropConfirmations } = work;
  const message = `the name ${name} is not free yet: ${dropConfirmations.describeWait(drop.keyspace)}`;
  rejectPrecondition('KEYSPACE_DROPPING', message, dropConfirmations.listUnconfirmed(drop.keyspace.keyspaceId));
}

/** Plans the keyspace's shards and writes them to the log. Returns the keyspace's id. */
export async function createKeyspace(
  ctx: LeaderContext,
  spec: KeyspaceSpec,
  proposeLast = (last: AddShardsCommand): Promise<number> => ctx.member.proposer.propose(last),
): Promise<number> {
  const { member } = ctx;
  const { keyspaces } = member.state;
  if (keyspaces.size >= keyspacesMax && keyspaces.reservation(spec.name) === undefined) rejectTooManyKeyspaces();
  await awaitDropConfirmation(ctx, () => findDrop(member.state, spec.name));
  const plans = await planKeyspace(ctx, spec);
  checkNotDropping(ctx, spec.name);
  const keyspaceId = await member.proposer.propose(toCreateCommand(ctx, spec), null, spec.limits);
  // Propose the commands sequentially. Applying thousands of shards in one batch would block the event loop
  // and every connection.
  for (let at = 0; at < plans.length; at += shardsPerCommandMax) {
    const shards = plans.slice(at, at + shardsPerCommandMax);
    const command = { kind: 'addShards', keyspaceId, shards } as const;
    try {
      await (at + shards.length === plans.length ? proposeLast(command) : member.proposer.propose(command));
    } catch (error) {
      // The name must become free for a retry. If leadership was lost, the next leader removes the keyspace.
      if (member.leading === ctx.work && member.state.keyspaces.get(keyspaceId)?.phase === 'planning')
        await removeKeyspace(member, { kind: 'abandonKeyspace', keyspaceId });
      throw error;
    }
  }
  if (member.state.keyspaces.get(keyspaceId) === undefined)
    throw new TypedFailure(placementUnavailable(member.leaderAddress()));
  return keyspaceId;
}

/**
 * Creates the keyspace `default` on the first request for it, provided that there are enough stores. An
 * existing keyspace of that name is used regardless of its settings. A dropped one is not recreated.
 */
export async function makeDefaultKeyspace(ctx: LeaderContext): Promise<KeyspaceRecord> {
  const { member, work, until } = ctx;
  const find = (): KeyspaceRecord | undefined => member.state.keyspaces.named(defaultKeyspaceName);
  if (find() === undefined && !member.state.metaRecord.hadDefaultKeyspace) {
    const request = CreateKeyspaceRequest.fromPartial({ name: defaultKeyspaceName });
    const spec = checkKeyspaceRequest(request, null, chooseReplicaCount(member.state));
    // In a cluster that has just started, the stores will register soon. Wait for them, but keep half of the
    // caller's time for the creation.
    const { voters } = spec.rules;
    const enough = (): boolean => distinctHosts(storesThatAccept(work, spec.rules)) >= voters;
    await until(enough, Math.min(storesWaitMs, ctx.remainingMs() / 2));
    await createKeyspace(ctx, spec).catch((error: unknown) => {
      // A concurrent request may have created it first.
      if (!(error instanceof TypedFailure) || error.typed.detail?.$case !== 'alreadyExists') throw error;
    });
  }
  await until(() => find()?.phase !== 'planning');
  const keyspace = find();
  if (keyspace !== undefined && keyspace.phase !== 'planning') return keyspace;
  // This member lost leadership. The new leader removes the half-planned keyspace and creates it again.
  if (member.leading !== work) throw new TypedFailure(placementUnavailable(member.leaderAddress()));
  throw new TypedFailure(keyspaceNotFound(defaultKeyspaceName, 0));
}

/** Plans the placement of the keyspace's shards, after the stores have had time to report. */
async function planKeyspace(ctx: LeaderContext, spec: KeyspaceSpec): Promise<ShardPlan[]> {
  ctx.member.catalogSpace.check(toCreateCommand(ctx, spec), spec.limits);
  await waitForStores(ctx, spec.rules);
  for (const [rules, range] of spec.resolved?.distinct ?? []) {
    if (range === undefined) continue;
    await waitForStores(ctx, rules).catch((error: unknown) => {
      throw nameRangeIn(error, range);
    });
  }
  const plans = await ctx.member.paced.run(planShards(ctx.work, spec));
  if (ctx.member.leading !== ctx.work) throw new TypedFailure(placementUnavailable(ctx.member.leaderAddress()));
  return plans;
}

/** Returns the lines of a dry run. A keyspace can be created before there are stores for its learners. */
export async function previewKeyspace(ctx: LeaderContext, spec: KeyspaceSpec): Promise<string[]> {
  const lines = describePlan(await planKeyspace(ctx, spec));
  if (!spec.hasPolicy) return lines;
  const { name, resolved = new ResolvedPolicy(spec.rules) } = spec;
  const shortages = await ctx.member.paced.run(findShortages(ctx.work.planner.context(), name, resolved));
  return [...lines, ...shortages.map((text) => planWarningPrefix + text)];
}

/** Returns one line for each store that gets replicas. */
function describePlan(plans: readonly ShardPlan[]): string[] {
  const shares = new Map<number, { replicas: number; leaders: number }>();
  for (const { storeIds } of plans) {
    for (const [at, storeId] of storeIds.entries()) {
      const share = shares.get(storeId) ?? { replicas: 0, leaders: 0 };
      share.replicas++;
      if (at === 0) share.leaders++;
      shares.set(storeId, share);
    }
  }
  return [...shares]
    .sort(([a], [b]) => a - b)
    .map(
      ([storeId, { replicas, leaders }]) =>
        `store ${storeId} gets ${plural(replicas, 'replica')} and leads ${plural(leaders, 'shard')}`,
    );
}

/** Places the shards with equal rules together, so that each such group is spread evenly. */
function* planShards(work: LeaderWork, spec: KeyspaceSpec): Steps<ShardPlan[]> {
  const { name, startKeys, resolved = new ResolvedPolicy(spec.rules) } = spec;
  const groups = new Map<PlacementRules, number[]>();
  for (const [at, startKey] of startKeys.entries()) {
    const start = startKey.toString('hex');
    const { rules } = resolved.segment(resolved.locate({ start, end: start + '00' })[0]);
    appendTo(groups, rules, at);
    if (resolved.ranges !== undefined) yield 1;
  }
  const placed: number[][] = [];
  for (const [rules, group] of groups) {
    const range = resolved.distinct.get(rules);
    try {
      const storeIds = yield* placeGroup(work, name + (range?.start ?? ''), group.length, rules, spec.hasPolicy);
      group.forEach((at, i) => (placed[at] = storeIds[i] ?? []));
    } catch (error) {
      throw nameRangeIn(error, range);
    }
  }
  work.view.newKeyspaces.record(name, work.view.nowMs);
  return startKeys.map((startKey, i) => ({
    startKey,
    endKey: startKeys[i + 1] ?? Buffer.alloc(0),
    storeIds: placed[i] ?? [],
  }));
}

/** Names the range in the message of a rejection. */
export function nameRangeIn(error: unknown, range: HexSpan | undefined): unknown {
  return error instanceof TypedFailure && range !== undefined ? error.about(nameRange(toKeySpan(range))) : error;
}

function* placeGroup(
  work: LeaderWork,
  seed: string,
  shards: number,
  rules: PlacementRules,
  hasPolicy: boolean,
): Steps<number[][]> {
  const all = storeLoads(work.view, work.planner.table);
  const ready = [...all.values()].filter((load) => load.acceptsReplicas);
  const loads = rules.voters === 1 && !hasPolicy ? selectSingleCopyStores(work.view.state, ready) : ready;
  const stores = loads.map((load) => load.store).filter((store) => mayHold(compileSlots(rules), 'voter', store));
  const shortage = rules.locations === undefined ? null : findShortage(work.view, all, { ...rules, learners: [] });
  if (shortage !== null) rejectPrecondition('TOO_FEW_PLACES', `the policy ${shortage}`);
  const placed = yield* placeInSteps({ seed, shards, rules, loads });
  const rejection = placed === null ? tooFewStores(stores, rules) : checkPlacementRules(stores, rules);
  if (placed === null || rejection !== null) throw new TypedFailure(must(rejection, 'a rejection'));
  return placed;
}

/** Waits for the first reports of stores that have just registered. */
async function waitForStores({ work, until }: LeaderContext, rules: PlacementRules): Promise<void> {
  const ready = (): StoreRecord[] => storesThatAccept(work, rules);
  const enough = (): boolean => distinctHosts(ready()) >= rules.voters;
  // Do not wait for a store that is known to be disconnected. Wait for one that may be restarting only if it
  // is needed.
  const areSettled = (): boolean => {
    const hasEnough = enough();
    return storesUp(work, rules).every(
      (store) =>
        (hasEnough ? work.view.isConnected(store.storeId) : work.view.isPresent(store.storeId)) ||
        work.view.storeState(store) !== StoreState.UP,
    );
  };
  await until(areSettled, storesWaitMs);
  if (enough()) return;
  const full = storesUp(work, rules).filter(({ storeId }) => work.view.report(storeId)?.diskFull === true);
  if (distinctHosts([...ready(), ...full]) < rules.voters) throw new TypedFailure(tooFewStores(ready(), rules));
  const problem = `the disk of store ${must(full[0], 'a full store').storeId} has less free space than its reserve`;
  rejectPrecondition(
    'TOO_FEW_STORES',
    `cannot create the keyspace, because ${problem}: free space, or use a larger disk`,
  );
}

function storesUp({ view }: LeaderWork, { votersOn }: PlacementRules): StoreRecord[] {
  return [...view.state.stores.all()].filter((store) => store.state === 'up' && hasLabels(store, votersOn));
}

function storesThatAccept(work: LeaderWork, rules: PlacementRules): StoreRecord[] {
  return storesUp(work, rules).filter((store) => work.view.acceptsReplicas(store));
}

/**
 * Returns an error if the stores' labels cannot satisfy the policy of a new keyspace. A policy that is set
 * later is allowed to wait for suitable stores.
 */
function checkPlacementRules(stores: readonly StoreRecord[], rules: PlacementRules): TypedError | null {
  const { spread, spreadOver, leaderOn } = rules;
  const values = distinctValues(stores, spread);
  if (values < spreadOver) {
    const message =
      `the policy requires ${spreadOver} values of ${spread}, ` +
      `but the stores that may hold voters have only ${values}`;
    return failedPrecondition('TOO_FEW_PLACES', message);
  }
  if (stores.some((store) => leaderRank(rules, store) === 0)) return null;
  const lack = leaderOn.length === 0 ? 'is ready and may lead' : `has ${labelsText(leaderOn)}`;
  return failedPrecondition('NO_LEADER_PLACE', `no store that may hold voters ${lack}`);
}

function tooFewStores(stores: readonly StoreRecord[], { voters: replicaCount, votersOn }: PlacementRules): TypedError {
  const hosts = distinctHosts(stores);
  const have =
    hosts === stores.length
      ? plural(stores.length, 'store')
      : `${plural(stores.length, 'store')} on ${plural(hosts, 'host')}`;
  const labels = votersOn.length === 0 ? '' : ` with ${labelsText(votersOn)}`;
  return failedPrecondition(
    'TOO_FEW_STORES',
    `${replicaCount} replicas need as many hosts, but only ${have}${labels} ` +
      `${stores.length === 1 ? 'is' : 'are'} ready: start more stores, or use fewer --replicas`,
  );
}
