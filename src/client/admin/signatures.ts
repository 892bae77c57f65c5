import { profileMsMax } from '../../base/limits.js';
import { ActivityOrder } from '../../gen/skerry/v1/activity.js';
import { connectOptionNames } from '../core/connect_options.js';
import { keyShape, prefixShape } from './key_shapes.js';
import { policyFieldNames, policyShape, rangeShape } from './policy_shapes.js';
import {
  checkEach,
  descend,
  type Fields,
  flag,
  integer,
  isRecord,
  listOf,
  oneOrMore,
  optional,
  record,
  rejectType,
  type Shape,
  text,
  uint32,
  withDefault,
} from './shapes.js';
import { isTemporalDuration, readEpochMs, toMs } from '../core/time_values.js';

/** The parameters of each method of AdminClient, in their order. */

/** The names that the command line has for fields. */
const aliases = {
  shard: 'shardId',
  store: 'storeId',
  from: 'fromStoreId',
  to: 'toStoreId',
  into: 'targetShardId',
  at: 'splitKey',
  id: 'overrideId',
  plan: 'dryRun',
  ifRevision: 'expectedRevision',
  storage: 'storageBytes',
  rate: 'requestsPerSecond',
  sort: 'order',
  slowest: 'slowestFirst',
};

function options(fields: Fields): Shape<unknown> {
  return record(fields, { aliases });
}

/** The last parameter of a method, which may be omitted. */
function lastOptions(fields: Fields): Shape<unknown> {
  return withDefault(options(fields), {});
}

const id = integer();
const idOrAll = withDefault(id, 0);
const textOrAll = withDefault(text, '');
const limit = withDefault(uint32, 0);
/** forEach() passes an index as the second argument. */
const dropOptions: Shape<unknown> = (value, at) =>
  typeof value === 'object' && value !== null ? record({ keyspaceId: optional(uint32) })(value, at) : undefined;
const unchecked: Shape<unknown> = (value) => value;
const bytes: Shape<unknown> = (value, at) =>
  value instanceof Uint8Array ? value : rejectType(value, at, 'a Uint8Array');
const date: Shape<number> = (value, at) => {
  const epochMs = readEpochMs(value);
  return epochMs >= 0 ? epochMs : rejectType(value, at, 'a valid Date, Temporal.Instant or Temporal.ZonedDateTime');
};
const timeMs: Shape<number> = (value, at) =>
  typeof value === 'object' && value !== null ? date(value, at) : idOrAll(value, at);
const profileMs: Shape<number> = (value, at) =>
  integer(0, profileMsMax)(isTemporalDuration(value) ? toMs(value, 'profileMs') : value, at);

const { UNSPECIFIED: requests, READS: reads, WRITES: writes, BYTES: size, CONTENTION: contention } = ActivityOrder;
const orders = new Map<unknown, number>(Object.entries({ requests, reads, writes, bytes: size, contention }));
const order: Shape<number> = (value, at) => orders.get(value) ?? uint32(value ?? requests, at);

const settings: Shape<unknown> = (value, at) => {
  if (!isRecord(value)) rejectType(value, at, "an object such as { 'pause.balancing': '30m' }");
  checkEach(Object.entries(value), ([name, to]) => {
    if (to === undefined || isRecord(to)) rejectType(to, descend(at, name), 'text, a number, a boolean or null');
  });
  return value;
};

const override = options({
  overrideId: idOrAll,
  startKey: withDefault(keyShape, ''),
  endKey: withDefault(keyShape, ''),
  voters: uint32,
  learnerStoreIds: withDefault(listOf(id), []),
});

const keyspaceOptions = withDefault(
  record(
    {
      replicas: optional(uint32),
      policy: optional(policyShape),
      splitKeys: optional(listOf(keyShape)),
      hash: optional(flag),
      shards: optional(uint32),
      overrides: optional(listOf(override)),
      isRestore: optional(flag),
      wait: flag,
      dryRun: flag,
    },
    {
      aliases: { plan: 'dryRun', voters: 'replicas', replicaCount: 'replicas' },
      misplaced: Object.fromEntries(policyFieldNames.map((name) => [name, 'it belongs in the option policy'])),
    },
  ),
  {},
);

const grant = options({ permission: uint32, keyspaceId: idOrAll, prefix: withDefault(prefixShape, '') });
const accessValues = new Map<unknown, Shape<unknown>>(
  Object.entries({
    putRole: options({ name: text, grants: listOf(grant) }),
    putUser: options({ name: text, roles: oneOrMore(text), number: idOrAll }),
    putToken: options({ user: text, hash: bytes, tokenId: idOrAll, expiresAtMs: timeMs, createdAtMs: timeMs }),
    deleteRole: text,
    deleteUser: text,
    deleteToken: id,
    // A forgotten value must not turn authentication off.
    require: ((value, at) =>
      value === undefined ? rejectType(value, at, 'true or false') : flag(value, at)) satisfies Shape<boolean>,
  }),
);
const accessChange: Shape<unknown> = (value, at) => {
  const shape = accessValues.get(isRecord(value) ? value['$case'] : undefined);
  if (shape === undefined)
    rejectType(value, at, `{ $case, value }, with one of ${[...accessValues.keys()].join(', ')}`);
  return options({ $case: text, value: shape })(value, at);
};

/** An omitted `force` is sent as false. Placement forces the changes of a client that does not know the field. */
const force = flag;
const onStore = { shardId: id, storeId: id, wait: flag, force };
const filter = { keyspace: textOrAll, storeId: idOrAll, shardId: idOrAll, limit };
const onStatus = optional((value, at) => (typeof value === 'function' ? value : rejectType(value, at, 'a function')));
const policyOptions = lastOptions({ dryRun: flag, expectedRevision: optional(text), wait: flag });

/** Programs share one object between all clients. connectToPlacement() checks the other values. */
export const connectSignature: Fields = {
  options: options({
    ...Object.fromEntries([...connectOptionNames, 'codec', 'waitMs'].map((name) => [name, unchecked])),
    placement: optional(oneOrMore(text)),
  }),
};

const shardFilter = lastOptions({ keyspace: textOrAll, storeId: idOrAll });
export const listShardsSignature: Fields = {
  filter: (value, at) => shardFilter(typeof value === 'string' ? { keyspace: value } : value, at),
};

/** The methods that return a promise. */
export const signatures = {
  createKeyspace: { name: text, options: keyspaceOptions },
  planKeyspace: { name: text, options: keyspaceOptions },
  dropKeyspace: { name: text, options: dropOptions },
  listKeyspaces: {},
  setKeyspaceLimits: {
    keyspace: text,
    limits: options({ storageBytes: optional(id), requestsPerSecond: optional(uint32) }),
  },
  getKeyspaceLimits: { keyspace: text },

  setKeyspacePolicy: { keyspace: text, policy: policyShape, options: policyOptions },
  applyKeyspacePolicy: { keyspace: text, policy: policyShape, options: policyOptions },
  setKeyspaceRange: { keyspace: text, range: rangeShape, options: policyOptions },
  removeKeyspaceRange: { keyspace: text, range: rangeShape, options: policyOptions },
  getKeyspacePolicy: { keyspace: text },
  getKeyspacePolicyEntry: { keyspace: text },
  getPolicyStatus: { keyspace: text },
  waitForPolicy: {
    keyspace: text,
    onStatus,
  },
  locateKey: { keyspace: text, key: keyShape },
  listReplicaOverrides: { keyspace: text },
  removeReplicaOverrides: { keyspace: text, selection: options({ overrideId: idOrAll, shardId: idOrAll, all: flag }) },

  getShard: { shardId: id },
  verifyShard: { shardId: id },
  whyShard: { shardId: id },
  splitShard: {
    request: record(
      { shardId: id, splitKey: withDefault(keyShape, ''), wait: flag },
      {
        aliases: { ...aliases, key: 'splitKey' },
        misplaced: { atHex: 'pass the bytes as splitKey' },
      },
    ),
  },
  mergeShards: { request: options({ shardId: id, targetShardId: id, wait: flag }) },
  addReplica: { request: options({ ...onStore, learner: flag, dryRun: flag }) },
  moveReplica: { request: options({ shardId: id, fromStoreId: id, toStoreId: id, wait: flag, force, dryRun: flag }) },
  removeReplica: { request: options({ ...onStore, dryRun: flag }) },
  promoteLearner: { request: options(onStore) },
  transferLeader: { request: options(onStore) },
  releaseShard: { request: options({ shardId: id, wait: flag }) },
  planReplicaChange: {
    change: options({ shardId: id, addStoreId: idOrAll, removeStoreId: idOrAll, learner: flag, force }),
  },
  listOperators: { filter: lastOptions({ history: flag, shardId: idOrAll }) },
  cancelOperator: { operatorId: id, options: lastOptions({ wait: flag }) },
  waitOperator: { operatorId: integer(1) },

  listStores: {},
  drainStore: {
    storeId: id,
    options: lastOptions({
      cancel: flag,
      leadersOnly: flag,
      ifSafe: flag,
      stoppingWith: optional(listOf(id)),
      force,
      dryRun: flag,
    }),
  },
  drainStores: { storeIds: oneOrMore(id), options: lastOptions({ force }) },
  planDrain: { storeId: oneOrMore(id), options: lastOptions({ force }) },
  checkStop: { storeIds: oneOrMore(id) },
  getDrain: { storeId: id },
  getBalance: {},
  waitForBalance: { onStatus },
  removeStore: { storeId: id },
  whyStore: { storeId: id },

  clusterStatus: {},
  getSettings: {},
  setSettings: { changes: settings },
  listSchedules: {},
  listEvents: {
    filter: lastOptions({ sinceMs: timeMs, kind: textOrAll, storeId: idOrAll, shardId: idOrAll, limit }),
  },
  getActivity: { request: lastOptions({ ...filter, order }) },
  listSlowRequests: { request: lastOptions({ ...filter, slowestFirst: flag }) },
  inspectServer: { address: text, profileMs: optional(profileMs) },
  repairTime: { options: optional(options({ acceptClocks: flag })) },

  accessRules: { options: optional(options({ tokenHashes: flag })) },
  changeAccess: { change: accessChange },
  setUser: { name: text, roles: oneOrMore(text) },
  createToken: { user: text, expiresAt: optional((value, at) => new Date(date(value, at))) },

  listMembers: {},
  addMember: { address: text, options: lastOptions({ wait: flag }) },
  removeMember: { memberId: id, options: lastOptions({ wait: flag, force: flag }) },
  planRecovery: { deadStoreIds: listOf(id) },
  applyRecovery: { deadStoreIds: listOf(id), planId: text, confirmation: text, options: lastOptions({ wait: flag }) },
  recoveryStatus: {},
} satisfies Record<string, Fields>;
