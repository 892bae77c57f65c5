import type { ServerUnaryCall, sendUnaryData } from '@grpc/grpc-js';
import { Server, ServerCredentials, status } from '@grpc/grpc-js';
import type { Test } from 'tap';
import t from 'tap';
import { MemberList } from '../../../src/gen/skerry/v1/members.js';
import { must } from '../../../src/base/assert.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { sleep, type Runtime } from '../../../src/base/runtime.js';
import {
  consistencyFollower,
  consistencyLinearizable,
  consistencyStale,
} from '../../../src/client/core/router/consistency.js';
import { PlacementClient } from '../../../src/client/core/connections/placement_client.js';
import { PlacementMembers } from '../../../src/client/core/connections/placement_members.js';
import { SkerryClient } from '../../../src/client/index.js';
import type { AllocateIdsRequest, AllocateIdsResponse } from '../../../src/gen/skerry/v1/placement.js';
import { GetClusterInfoResponse, PlacementService } from '../../../src/gen/skerry/v1/placement.js';
import { Consistency } from '../../../src/gen/skerry/v1/kv.js';
import { MockServers, failure } from '../support/mock_servers.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { startCluster } from '../../../src/testing/index.js';
import { errorOf } from '../support/set_up.js';
import { assertRejects } from '../../support/assertions.js';
import { type Dial, RpcError } from '../../../src/net/rpc/channel.js';
import { dialGrpc } from '../../../src/net/rpc/grpc_channel.js';

const runtime = nodeRuntime();
const method = PlacementService.allocateIds;
const request: AllocateIdsRequest = { clusterId: 1, count: 1, session: false };
const unavailable = failure('no leader here', { $case: 'placementUnavailable', value: { leaderAddress: '' } });

type Answer = (calls: number) => AllocateIdsResponse | 'silence' | Error;

/** Starts a member with a scripted response to AllocateIds. */
async function member(test: Test, answer: Answer): Promise<{ address: string; calls: () => number }> {
  const server = new Server();
  let calls = 0;
  const handle = (
    _call: ServerUnaryCall<AllocateIdsRequest, AllocateIdsResponse>,
    callback: sendUnaryData<AllocateIdsResponse>,
  ): void => {
    const reply = answer(++calls);
    if (reply instanceof Error) callback(reply);
    else if (reply !== 'silence') callback(null, reply);
  };
  server.addService({ allocateIds: method }, { allocateIds: handle });
  const port = await new Promise<number>((resolve, reject) => {
    server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, bound) => {
      if (error === null) resolve(bound);
      else reject(error);
    });
  });
  test.teardown(() => server.forceShutdown());
  return { address: `127.0.0.1:${port}`, calls: () => calls };
}

/** Waits for a connection to succeed or fail, so that a busy machine does not make a call skip a member. */
const dialWithoutTimeout: Dial = (address) => {
  const channel = dialGrpc(runtime)(address);
  const connected = channel.connected.bind(channel);
  return Object.assign(channel, { connected: () => connected(60_000) });
};

function membersOf(test: Test, addresses: readonly string[], clock: Runtime = runtime): PlacementMembers {
  const members = new PlacementMembers(addresses, clock, dialWithoutTimeout);
  test.teardown(() => members.close());
  return members;
}

const answering =
  (firstId: number): Answer =>
  () => ({ error: undefined, firstId, count: 1, session: false });
const within = (ms: number): number => runtime.nowMs() + ms;

t.test('a member that is down or knows no leader is skipped, and the one that responds is reused', async (t) => {
  const [leaderless, good] = [
    await member(t, () => ({ error: unavailable, firstId: 0, count: 0 })),
    await member(t, answering(7)),
  ];
  const members = membersOf(t, ['127.0.0.1:1', leaderless.address, good.address]);
  for (let i = 0; i < 3; i++) {
    t.equal((await members.call(method, request, { deadlineMs: within(30_000), repeatable: true })).firstId, 7);
  }
  t.strictSame([leaderless.calls(), good.calls()], [1, 3]);
});

t.test('calls that fail together at one member all move to the next member', async (t) => {
  const leaderless = await member(t, () => ({ error: unavailable, firstId: 0, count: 0 }));
  const good = await member(t, answering(7));
  const members = membersOf(t, [leaderless.address, good.address]);
  const call = (): Promise<unknown> => members.call(method, request, { deadlineMs: within(30_000), repeatable: true });
  await Promise.all([call(), call()]);
  t.strictSame([leaderless.calls(), good.calls()], [2, 2]);
});

t.test('a member that drops packets delays a call by less than a second', async (t) => {
  const clock = new VirtualClock();
  const virtual = new VirtualRuntime(clock, 1);
  const vanished = 'a:1';
  const members = new PlacementMembers([vanished, 'b:1'], virtual, (address) => ({
    connected: async (timeoutMs) => {
      if (address !== vanished) return null;
      await sleep(virtual, timeoutMs);
      return 'no connection';
    },
    unary: (called) => Promise.resolve(called.responseDeserialize(Buffer.alloc(0))),
    serverStream: () => t.fail('no stream was requested') as never,
    duplex: () => t.fail('no stream was requested') as never,
    close: () => undefined,
  }));
  const limits = { deadlineMs: virtual.nowMs() + 30_000, repeatable: true };
  const beganMs = virtual.nowMs();
  await clock.resolve(members.call(method, request, limits));
  t.ok(virtual.nowMs() - beganMs < 1_000);
});

t.test('if no member responds in time, the error lists the failure of each', async (t) => {
  const leaderless = await member(t, () => ({ error: unavailable, firstId: 0, count: 0 }));
  // The deadline passes once both members have been tried.
  const clock = { ...runtime, nowMs: () => runtime.nowMs() + (leaderless.calls() > 0 ? 60_000 : 0) };
  const members = membersOf(t, ['127.0.0.1:1', leaderless.address], clock);
  const error = await errorOf(members.call(method, request, { deadlineMs: within(30_000), repeatable: true }));
  t.equal(error.code, 'PLACEMENT_UNAVAILABLE');
  t.match(error.message, /127\.0\.0\.1:1 \(no connection/);
  t.match(error.message, /no leader here/);
});

t.test('an attempt that the deadline cuts short does not hide the earlier failure', async (t) => {
  const clock = new VirtualClock();
  const virtual = new VirtualRuntime(clock, 1);
  const handshakeMs = 100;
  const members = new PlacementMembers(['a:1'], virtual, () => ({
    connected: async (timeoutMs) => {
      await sleep(virtual, Math.min(timeoutMs, handshakeMs));
      return timeoutMs < handshakeMs ? 'no connection in time' : 'its certificate has expired';
    },
    unary: () => t.fail('there is no connection') as never,
    serverStream: () => t.fail('no stream was requested') as never,
    duplex: () => t.fail('no stream was requested') as never,
    close: () => undefined,
  }));
  for (let limitMs = 1_000; limitMs < 1_400; limitMs += 10) {
    const call = members.call(method, request, { deadlineMs: virtual.nowMs() + limitMs, repeatable: true });
    t.match((await errorOf(clock.resolve(call))).message, /its certificate has expired/);
  }
});

t.test('a non-repeatable call is not retried once it may have been applied', async (t) => {
  const silent = await member(t, () => 'silence');
  const good = await member(t, answering(7));
  const members = membersOf(t, [silent.address, good.address]);
  const limits = { deadlineMs: within(30_000), repeatable: false, attemptMs: 2_000 };
  t.equal((await errorOf(members.call(method, request, limits))).code, 'UNDETERMINED');
  t.equal(good.calls(), 0);
  t.equal(
    (await members.call(method, request, { ...limits, attemptMs: 20_000 })).firstId,
    7,
    'the next call goes to the next member',
  );
  const elsewhere = membersOf(t, ['127.0.0.1:1', good.address]);
  const reply = await elsewhere.call(method, request, { deadlineMs: within(30_000), repeatable: false });
  t.equal(reply.firstId, 7, 'another member may be tried if nothing was sent');
});

t.test('an error that any member would return is final', async (t) => {
  const error = failure('too many', { $case: 'invalidArgument', value: { field: 'count', reason: 'OUT_OF_RANGE' } });
  const rejecting = await member(t, () => ({ error, firstId: 0, count: 0 }));
  const good = await member(t, answering(7));
  const members = membersOf(t, [rejecting.address, good.address]);
  const call = members.call(method, request, { deadlineMs: within(30_000), repeatable: true });
  t.equal((await errorOf(call)).code, 'INVALID_ARGUMENT');
  t.strictSame([rejecting.calls(), good.calls()], [1, 0]);
});

t.test('an address that another cluster has taken over is skipped', async (t) => {
  const error = failure('not you', { $case: 'clusterMismatch', value: { requestedClusterId: 1, actualClusterId: 2 } });
  const foreign = await member(t, () => ({ error, firstId: 0, count: 0 }));
  const electing = await member(t, (calls) =>
    calls < 3 ? { error: unavailable, firstId: 0, count: 0 } : { error: undefined, firstId: 7, count: 1 },
  );
  const limits = { deadlineMs: within(30_000), repeatable: false };
  t.equal((await membersOf(t, [foreign.address, electing.address]).call(method, request, limits)).firstId, 7);
  const before = foreign.calls();
  const call = membersOf(t, [foreign.address, '127.0.0.1:1']).call(method, request, limits);
  t.equal((await errorOf(call)).code, 'CLUSTER_MISMATCH', 'if no member of the own cluster responds');
  t.equal(foreign.calls() - before, 1, 'after one round');
});

t.test('a call that a member does not know asks for an upgrade', async (t) => {
  const members = membersOf(t, [(await member(t, answering(7))).address]);
  const limits = () => ({ deadlineMs: within(5_000), repeatable: true });
  const { listRoutes, getClusterInfo } = PlacementService;
  const [newer, first] = await Promise.all([
    errorOf(members.call(listRoutes, listRoutes.requestDeserialize(Buffer.alloc(0)), limits())),
    errorOf(members.call(getClusterInfo, {}, limits())),
  ]);
  t.match(newer.message, /does not support this call.*upgraded/);
  t.match(first.message, /not a Skerry placement member/);
});

t.test('discovered members are limited in number and deduplicated', async (t) => {
  const members = membersOf(t, ['a:1', 'a:1', 'b:1']);
  t.strictSame(members.addresses, ['a:1', 'b:1']);
  members.learn(listOf(1, ['b:1', '', 'c:1', ...Array.from({ length: 100 }, (_, i) => `d:${i + 1}`)]));
  t.equal(members.addresses.length, 32);
  t.strictSame(members.addresses.slice(0, 3), ['b:1', 'c:1', 'd:1']);
});

t.test('removed members are forgotten, seed addresses come last, and a stale list is ignored', async (t) => {
  const members = membersOf(t, ['a:1', 'b:1']);
  members.learn(listOf(3, ['c:1', 'b:1']));
  t.strictSame(members.addresses, ['c:1', 'b:1', 'a:1']);
  members.learn(listOf(2, ['z:1']));
  members.learn(undefined);
  t.strictSame(members.addresses, ['c:1', 'b:1', 'a:1']);
  members.learn(listOf(4, ['d:1']));
  t.strictSame(members.addresses, ['d:1', 'a:1', 'b:1']);
});

t.test('a client stays with the responding member when it discovers others', async (t) => {
  const [one, two] = [await member(t, answering(1)), await member(t, answering(2))];
  const members = membersOf(t, [one.address]);
  await members.call(method, request, { deadlineMs: within(30_000), repeatable: true });
  members.learn(listOf(1, [two.address, one.address]));
  await members.call(method, request, { deadlineMs: within(30_000), repeatable: true });
  t.strictSame([one.calls(), two.calls()], [2, 0]);
  members.learn(listOf(2, [two.address]));
  members.advancePast(one.address);
  await members.call(method, request, { deadlineMs: within(30_000), repeatable: true });
  t.strictSame([one.calls(), two.calls()], [2, 1], 'and with the others when it leaves');
});

function listOf(version: number, addresses: readonly string[]): MemberList {
  return { ...MemberList.create(), version, members: addresses.map((address, i) => ({ memberId: i + 1, address })) };
}

t.test('the client waits for bootstrap, and reports it if that times out', async (t) => {
  const cluster = await MockServers.start();
  t.teardown(() => cluster.stop());
  cluster.bootstrapped = false;
  const connect = (connectTimeoutMs: number): Promise<SkerryClient> =>
    SkerryClient.connect({ placement: cluster.placement, connectTimeoutMs });
  const error = await errorOf(connect(3_000));
  t.equal(error.code, 'FAILED_PRECONDITION');
  t.equal(error.details['reason'], 'NOT_BOOTSTRAPPED');
  t.match(error.message, /start its stores/);
  const connecting = connect(30_000);
  cluster.bootstrapped = true;
  (await connecting).close();
});

t.test('an old cluster is refused at once, unless its members are about to raise the version', async (t) => {
  const cluster = await MockServers.start();
  t.teardown(() => cluster.stop());
  cluster.version = cluster.versionMax = 12;
  const connect = (): Promise<SkerryClient> =>
    SkerryClient.connect({ placement: cluster.placement, connectTimeoutMs: 3_600_000 });
  const error = await errorOf(connect());
  t.equal(error.details['reason'], 'VERSION_UNSUPPORTED');
  t.match(error.message, /has version 12, but this client needs 13: upgrade the servers/);
  cluster.versionMax = 14;
  const connecting = connect();
  await sleep(nodeRuntime(), 200);
  cluster.version = 14;
  (await connecting).close();
});

t.test('the consistency constants match the protocol', async (t) => {
  t.strictSame(
    [consistencyLinearizable, consistencyFollower, consistencyStale],
    [Consistency.LINEARIZABLE, Consistency.FOLLOWER, Consistency.STALE],
  );
});

t.test('a client with a cluster id skips members of other clusters', async (t) => {
  const unexpectedCall = (): never => t.fail('no stream was requested') as never;
  const dial: Dial = (address) => ({
    connected: () => Promise.resolve(null),
    unary: ({ responseDeserialize }) => {
      const info = GetClusterInfoResponse.fromPartial({
        clusterId: address === 'a:1' ? 1 : 2,
        clusterVersion: { active: 13 },
      });
      return Promise.resolve(responseDeserialize(Buffer.from(GetClusterInfoResponse.encode(info).finish())));
    },
    serverStream: unexpectedCall,
    duplex: unexpectedCall,
    close: () => undefined,
  });
  const clock = new VirtualClock();
  const virtual = new VirtualRuntime(clock, 1);
  // On a busy machine, the last pause can end after the deadline.
  const after = virtual.after.bind(virtual);
  virtual.after = (delayMs, fn) => after(delayMs + 100, fn);
  const options = { addresses: ['a:1', 'b:1'], runtime: virtual, dial };
  const connect = (clusterId?: number, limitMs = 5_000): Promise<PlacementClient> =>
    clock.resolve(PlacementClient.connect({ ...options, clusterId }, virtual.nowMs() + limitMs));
  t.equal((await connect()).clusterId, 1);
  t.equal((await connect(2)).clusterId, 2);
  for (let limitMs = 500; limitMs < 1_000; limitMs += 50) {
    t.equal((await errorOf(connect(3, limitMs))).code, 'CLUSTER_MISMATCH');
  }
});

t.test('the reason for a rejected connection is reported although later attempts fail otherwise', async (t) => {
  const rejection = Object.assign(new Error('this port requires TLS'), { code: status.UNAUTHENTICATED });
  const rejecting = await member(t, (calls) => (calls === 1 ? rejection : new Error('the connection was closed')));
  const clock = { ...runtime, nowMs: () => rejecting.calls() * 30_000 };
  const members = membersOf(t, [rejecting.address], clock);
  const error = await errorOf(
    members.call(method, request, { deadlineMs: 90_000, repeatable: true, attemptMs: 30_000 }),
  );
  t.strictSame([error.code, rejecting.calls()], ['PLACEMENT_UNAVAILABLE', 3]);
  t.match(error.message, /this port requires TLS/);
});

t.test('a timeout of the first use of the default keyspace names the lack of stores as a cause', async (t) => {
  const cluster = await startCluster({ stores: 1 });
  t.teardown(() => cluster.stop());
  // Over gRPC, placement does not know the deadline, and waits for stores for longer than an attempt lasts.
  const dial: Dial = (address) => {
    const channel = must(cluster.connection.dial, 'a dial function')(address);
    const unary = channel.unary.bind(channel);
    channel.unary = (method, ...rest) =>
      method.path === PlacementService.getKeyspace.path
        ? Promise.reject(new RpcError('deadline', 'no response'))
        : unary(method, ...rest);
    return channel;
  };
  const fails = (keyspace: string, message: RegExp): Promise<unknown> =>
    assertRejects(t, SkerryClient.connect({ ...cluster.connection, dial, keyspace }), {
      code: 'PLACEMENT_UNAVAILABLE',
      retryable: true,
      message,
    });
  await Promise.all([
    fails('default', /start three stores, or run `skerry keyspace create default --replicas 1`$/),
    fails('orders', /running at these addresses$/),
    cluster.advance(60_000),
  ]);
});
