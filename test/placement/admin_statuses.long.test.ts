import { Client, credentials, type MethodDefinition, type ServiceError, status } from '@grpc/grpc-js';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { AdminClient } from '../../src/client/index.js';
import { ErrorInfo, Status } from '../../src/gen/google/rpc/status_details.js';
import { AccessService } from '../../src/gen/skerry/v1/access.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { MembersService } from '../../src/gen/skerry/v1/members.js';
import { RecoverService } from '../../src/gen/skerry/v1/recover.js';
import { invalidArgument } from '../../src/model/wire_errors.js';
import { toStatusHeaders } from '../../src/net/transport/port/error_status.js';
import { toTypedStatus } from '../../src/net/transport/port/typed_status.js';
import { clusterFor } from '../cluster/support.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { call } from './support/running_members.js';

interface Case {
  readonly request: object;
  readonly code: status;
  /** The reason of the ErrorInfo. */
  readonly reason: string;
  readonly remedy: RegExp;
}

function notFound(reason: string, remedy: RegExp): (request: object) => Case {
  return (request) => ({ request, code: status.NOT_FOUND, reason, remedy });
}

function invalid(request: object, remedy: RegExp): Case {
  return { request, code: status.INVALID_ARGUMENT, reason: 'INVALID_ARGUMENT', remedy };
}

const shardCase = notFound('SHARD_NOT_FOUND', /skerry shard list/);
const storeCase = notFound('STORE_NOT_FOUND', /skerry store list/);
const keyspaceCase = notFound('KEYSPACE_NOT_FOUND', /skerry keyspace create/);
const noShard = shardCase({ shardId: 999, storeId: 1, fromStoreId: 1, toStoreId: 1, addStoreId: 1 });
const noStore = storeCase({ storeId: 999 });
const noKeyspace = keyspaceCase({ keyspace: 'none' });
const noOperator = notFound('OPERATOR_NOT_FOUND', /skerry operator list/)({ operatorId: 999_999 });
/** For the requests in which nothing else can be wrong. */
const otherCluster: Case = {
  request: { clusterId: 1 },
  code: status.FAILED_PRECONDITION,
  reason: 'CLUSTER_MISMATCH',
  remedy: /omit the cluster id/,
};

/** Its type makes a method without a case a compile error. */
function listCases<Name extends string>(service: Record<Name, object>, cases: Record<NoInfer<Name>, Case>) {
  const names = Object.keys(service) as Name[];
  return names.map((name) => ({ method: service[name] as MethodDefinition<object, object>, ...cases[name] }));
}

const { list, add, remove } = MembersService;
const cases = [
  ...listCases(AdminService, {
    newRequestId: otherCluster,
    createKeyspace: {
      request: { name: 'orders', replicaCount: 1 },
      code: status.ALREADY_EXISTS,
      reason: 'ALREADY_EXISTS',
      remedy: /choose another name/,
    },
    dropKeyspace: { ...keyspaceCase({ name: 'none' }), remedy: /skerry keyspace list/ },
    listKeyspaces: otherCluster,
    listShards: noKeyspace,
    getShard: noShard,
    splitShard: noShard,
    mergeShards: shardCase({ shardId: 999, targetShardId: 998 }),
    addReplica: noShard,
    moveReplica: noShard,
    removeReplica: noShard,
    planReplicaChange: noShard,
    promoteLearner: noShard,
    transferLeader: noShard,
    releaseShard: noShard,
    listStores: otherCluster,
    drainStore: noStore,
    planDrain: noStore,
    checkStop: storeCase({ storeIds: [999] }),
    removeStore: noStore,
    getDrain: noStore,
    getBalance: otherCluster,
    listSchedules: otherCluster,
    listOperators: otherCluster,
    waitOperator: noOperator,
    cancelOperator: noOperator,
    verifyShard: noShard,
    whyShard: noShard,
    whyStore: noStore,
    setKeyspacePolicy: invalid({ keyspace: 'orders' }, /a policy is required/),
    getKeyspacePolicy: noKeyspace,
    setKeyspaceRange: invalid({ keyspace: 'orders' }, /a range is required/),
    removeKeyspaceRange: invalid({ keyspace: 'orders' }, /a range is required/),
    getPolicyStatus: noKeyspace,
    locateKey: keyspaceCase({ keyspace: 'none', key: Buffer.from('key') }),
    listReplicaOverrides: noKeyspace,
    removeReplicaOverrides: invalid({ keyspace: 'orders' }, /name either one override/),
    setKeyspaceLimits: keyspaceCase({ keyspace: 'none', storageBytes: 1_000_000 }),
    getKeyspaceLimits: noKeyspace,
    getSettings: otherCluster,
    setSettings: invalid({ values: { none: '1' } }, /skerry cluster settings list/),
    listEvents: otherCluster,
    getClusterStatus: otherCluster,
    getActivity: noKeyspace,
    listSlowRequests: noKeyspace,
    repairTime: otherCluster,
  }),
  ...listCases(AccessService, { get: otherCluster, change: invalid({}, /a change is required/) }),
  ...listCases(
    { list, add, remove },
    {
      list: otherCluster,
      add: invalid({ address: 'none' }, /host:port, as in/),
      remove: {
        request: { memberId: 999 },
        code: status.FAILED_PRECONDITION,
        reason: 'FAILED_PRECONDITION',
        remedy: /skerry placement member list/,
      },
    },
  ),
  ...listCases(RecoverService, {
    plan: storeCase({ deadStoreIds: [999] }),
    apply: invalid({ deadStoreIds: [999] }, /the confirmation must be/),
    status: otherCluster,
  }),
];

function readInfo({ metadata }: ServiceError): ErrorInfo {
  const { details } = Status.decode(Buffer.from(must(metadata.get('grpc-status-details-bin')[0], 'details')));
  return ErrorInfo.decode(must(details[0], 'an ErrorInfo').value);
}

t.test('an invalid request to any administrative RPC at any member fails with a status and a remedy', async (t) => {
  const cluster = await clusterFor(t, { stores: 1, placements: 3 });
  await cluster.createKeyspace('orders');
  for (const address of cluster.placementAddresses) {
    const client = new Client(address, credentials.createInsecure());
    t.teardown(() => client.close());
    const reject = (method: MethodDefinition<object, object>, fields: object): Promise<ServiceError> =>
      call(client, method, { ...method.requestDeserialize(Buffer.alloc(0)), ...fields }).then(
        () => Promise.reject(new Error(`${method.path} has succeeded`)),
        (error: unknown) => error as ServiceError,
      );
    for (const { method, request, code, reason, remedy } of cases) {
      const error = await reject(method, request);
      const expected = { code, details: remedy, reason, domain: 'skerry', metadata: { retryable: 'false' } };
      assertMatch(t, { code: error.code, details: error.details, ...readInfo(error) }, expected, method.path);
    }
    const missing = await reject(AdminService.getShard as MethodDefinition<object, object>, noShard.request);
    t.strictSame(readInfo(missing).metadata, { shard_id: '999', retryable: 'false' });
    t.equal((await call(client, AdminService.listStores, { clusterId: 0 })).stores.length, 1, 'a valid call succeeds');

    using admin = await AdminClient.connect({ placement: address });
    await assertRejects(t, admin.getShard(999), { code: 'SHARD_NOT_FOUND', details: { shardId: 999 } });
  }
});

t.test('a long error fits into the trailers, and keeps its remedy', async (t) => {
  for (const character of ['a', ' ', '€', '😀', '\ud800']) {
    const text = character.repeat(5_000);
    const failure = toTypedStatus(invalidArgument(text, text, `${text}: shorten it`));
    t.match(failure.details, /: shorten it$/);
    t.ok(JSON.stringify(toStatusHeaders(failure)).length < 7_000);
  }
});
