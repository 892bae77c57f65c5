import { createHash } from 'node:crypto';
import type { Runtime } from '../../src/base/runtime.js';
import type { Dial } from '../../src/net/rpc/channel.js';
import { clusterRecordPrefix } from '../state/cluster_records.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { Survivor } from './member_storage.js';
import { type RebuildInput, rebuildState, type RebuiltState } from './rebuilt_state.js';
import { findGaps } from './reconcile_shards.js';
import { PlacementRecoveryError } from './recovery_error.js';
import { fenceStores, type StoreSurvey, surveyStores } from './store_survey.js';
import type { StateMigration } from '../state/apply_rules.js';

/**
 * Recovers a placement service that has permanently lost its majority (INV-58). It runs in place of one
 * stopped member, with that member's certificate, and produces the state of a new generation of the group:
 *
 *   survey the stores ─▶ plan ─▶ fence the stores ─▶ survey them again ─▶ new state ─▶ data directory
 *
 * A fenced store ignores all earlier generations, so the second survey sees every change that the old group
 * has made to it. A store accepts each generation only once, so at most one of two concurrent recoveries
 * succeeds. An interrupted recovery is simply repeated, and then starts yet another generation.
 */
export interface RebuildOptions {
  readonly runtime: Pick<Runtime, 'wallMs' | 'random'>;
  readonly migration: StateMigration;
  /** Dials stores. */
  readonly dial: Dial;
  /** The addresses of some stores. They are required if there is no survivor. */
  readonly seeds: readonly string[];
  /** What the member's data directory contains, or null if it is empty. */
  readonly found: Survivor | null;
  readonly member: RebuildInput['member'];
}

/** What a recovery would do, for the administrator to review. */
export interface PlacementRecoveryPlan {
  readonly planId: string;
  readonly clusterId: number;
  readonly member: RebuildInput['member'];
  /** The end of the survivor's log, or null if placement is rebuilt from the stores alone. */
  readonly survivor: { readonly term: number; readonly index: number; readonly behind: boolean } | null;
  /** `problem` says why the store did not respond, and is empty if it did. */
  readonly stores: readonly {
    readonly storeId: number;
    readonly address: string;
    readonly replicas: number;
    readonly problem: string;
  }[];
  /** `gaps` counts the key ranges for which no shard was found. */
  readonly keyspaces: readonly {
    readonly keyspaceId: number;
    readonly name: string;
    readonly shards: number;
    readonly gaps: number;
  }[];
  readonly access: {
    readonly required: boolean;
    readonly users: number;
    readonly roles: number;
    readonly tokens: number;
  };
  readonly metadataEntries: number;
  /** What cannot be recovered, one sentence each. */
  readonly warnings: readonly string[];
}

/** The new group, which the caller must write to the member's data directory. */
export interface RecoveredGroup {
  readonly plan: PlacementRecoveryPlan;
  readonly state: ClusterState;
  readonly memberId: number;
  readonly transportId: number;
}

const planIdDigits = 16;
const transportIdBits = 52;

/** Changes nothing. @throws PlacementRecoveryError */
export async function planPlacementRecovery(options: RebuildOptions): Promise<PlacementRecoveryPlan> {
  const input = await collectInput(options);
  return describePlan(input, rebuildState(input));
}

/** Fences the old group off, and returns the new one. @throws PlacementRecoveryError */
export async function applyPlacementRecovery(options: RebuildOptions, planId: string): Promise<RecoveredGroup> {
  const { dial, runtime } = options;
  const input = await collectInput(options);
  const planned = rebuildState(input);
  checkPlan(describePlan(input, planned), planId);
  const { memberId } = planned;
  const { membersVersion: version, nextMemberId } = planned.state.metaRecord;
  const transportId = 1 + Math.floor(runtime.random() * (2 ** transportIdBits - 1));
  const member = { memberId, address: options.member.address };
  const { generation } = input;
  await fenceStores(dial, input.survey, { members: [member], version, nextMemberId, transportId, generation });

  const survey = await surveyStores(
    dial,
    input.survey.stores.map(({ address }) => address),
    input.survivor?.state ?? null,
  );
  if (survey.stores.some(({ memberList }) => memberList?.transportId !== transportId)) {
    const message = 'a store has started, or another recovery is running: create a new plan';
    throw new PlacementRecoveryError('PLAN_CHANGED', message);
  }
  const finalInput = { ...input, survey, member };
  const rebuilt = rebuildState(finalInput);
  const plan = describePlan(finalInput, rebuilt);
  checkPlan(plan, planId);
  return { plan, state: rebuilt.state, memberId, transportId };
}

async function collectInput({ migration, dial, seeds, found, member, runtime }: RebuildOptions): Promise<RebuildInput> {
  // A member that was restarted on an empty disk has created a new cluster without stores. It is discarded.
  const survivor = found !== null && found.state.metaRecord.nextStoreId > 1 ? found : null;
  if (survivor === null && seeds.length === 0) {
    const message =
      'the data directory has no record of any store: name any store of the cluster with --stores HOST:PORT';
    throw new PlacementRecoveryError('INVALID_TARGET', message);
  }
  const survey = await surveyStores(dial, seeds, survivor?.state ?? null);
  checkPlacementIsDown(survey);
  const generations = survey.stores.map(({ memberList }) => memberList?.generation ?? 0);
  const generation = 1 + Math.max(survivor?.state.generation ?? 0, survey.catalog?.generation ?? 0, ...generations);
  return { migration, survivor, survey, member, generation, wallMs: runtime.wallMs() };
}

function checkPlacementIsDown({ stores }: StoreSurvey): void {
  const connected = stores.find((store) => store.connected);
  if (connected === undefined) return;
  const problem = `store ${connected.storeId} is connected to a placement leader, so the group has a majority`;
  const remedy = 'replace lost members with skerry placement member add; if the leader has just failed, try again';
  throw new PlacementRecoveryError('PLACEMENT_ALIVE', `${problem}: ${remedy}`);
}

function checkPlan({ planId }: PlacementRecoveryPlan, expectedId: string): void {
  if (planId === expectedId) return;
  throw new PlacementRecoveryError(
    'PLAN_CHANGED',
    `the recovery plan has changed and is now ${planId}: review it again`,
  );
}

function describePlan({ survivor, survey, member }: RebuildInput, rebuilt: RebuiltState): PlacementRecoveryPlan {
  const { state, absentStoreIds, isSurvivorBehind } = rebuilt;
  const stores = state.stores
    .withoutTombstones()
    .map(({ storeId, address }) => ({
      storeId,
      address,
      replicas: state.shards.idsOn(storeId).size,
      problem: absentStoreIds.includes(storeId) ? (survey.failures.get(address) ?? 'its address is not known') : '',
    }))
    .sort((a, b) => a.storeId - b.storeId);
  const keyspaces = [...state.keyspaces.all()]
    .map(({ keyspaceId, name }) => ({
      keyspaceId,
      name,
      shards: state.shards.countShards(keyspaceId),
      gaps: findGaps(state.shards, keyspaceId).length,
    }))
    .sort((a, b) => a.keyspaceId - b.keyspaceId);
  const { required, users, roles, tokens } = state.access.rules;
  // The plan id is a hash of what the administrator confirms. It omits the shards, which change while splits
  // finish.
  const decisive = [
    [state.clusterId, member.address, survivor === null, absentStoreIds, rebuilt.renamedKeyspaceIds, required],
    stores.map(({ storeId }) => storeId),
    keyspaces.map(({ keyspaceId, name, gaps }) => [keyspaceId, name, gaps > 0]),
  ];
  return {
    planId: createHash('sha256').update(JSON.stringify(decisive)).digest('hex').slice(0, planIdDigits),
    clusterId: state.clusterId,
    member: { memberId: rebuilt.memberId, address: member.address },
    survivor:
      survivor === null
        ? null
        : { term: survivor.position.term, index: survivor.position.index, behind: isSurvivorBehind },
    stores,
    keyspaces,
    access: { required, users: users.length, roles: roles.length, tokens: tokens.length },
    metadataEntries: state.metadata.size - [...state.metadata.list(clusterRecordPrefix, '')].length,
    warnings: listWarnings(survivor !== null, rebuilt, keyspaces),
  };
}

function listWarnings(
  hasSurvivor: boolean,
  rebuilt: RebuiltState,
  keyspaces: PlacementRecoveryPlan['keyspaces'],
): string[] {
  const { state, absentStoreIds, isSurvivorBehind, renamedKeyspaceIds, droppedKeyspaceIds } = rebuilt;
  const restore = 'skerry backup restore --from LOCATION --metadata --no-entries';
  const warnings = [
    !hasSurvivor
      ? 'the metadata table cannot be recovered from the stores; ' +
        `afterwards, restore it from the last backup: ${restore}`
      : 'the metadata table comes from this member, ' +
        `which ${isSurvivorBehind ? 'has missed changes' : 'may have missed the last changes'}`,
    'running operators and the operator history are discarded',
    'changes to keyspaces, stores and access rules are lost if ' +
      'they reached neither this member nor a store that responds',
  ];
  if (absentStoreIds.length > 0) {
    warnings.push(
      `these stores do not respond; start them first if you can, or they rejoin later: ${absentStoreIds.join(', ')}`,
    );
  }
  for (const { name } of keyspaces.filter(({ gaps }) => gaps > 0)) {
    warnings.push(
      `some keys of keyspace ${name} are in no shard that was found; ` +
        'they are unavailable until their stores return; if the keyspace was still being created, drop it',
    );
  }
  for (const id of renamedKeyspaceIds) {
    warnings.push(
      `the name and policy of keyspace ${id} are lost; its entries are kept as ${state.keyspaces.find(id).name}`,
    );
  }
  if (droppedKeyspaceIds.length > 0) {
    warnings.push(
      `the stores will delete the remaining replicas of these dropped keyspaces: ${droppedKeyspaceIds.join(', ')}`,
    );
  }
  return warnings;
}
