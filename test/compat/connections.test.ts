import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client, credentials, Metadata, Server } from '@grpc/grpc-js';
import t, { type Test } from 'tap';
import { nodeRuntime } from '../../src/base/node_runtime.js';
import { type GetClusterInfoResponse, PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { dialGrpc } from '../../src/net/rpc/grpc_channel.js';
import { type RunningMember, startMember } from '../placement/support/running_members.js';
import { assertMatch } from '../support/assertions.js';

/** How the client of 45cd09f configures grpc-js. */
const oldClient = { 'grpc-node.flow_control_window': 4 * 1024 * 1024 };

async function start(t: Test): Promise<RunningMember> {
  const directory = mkdtempSync(join(tmpdir(), 'skerry-compat-'));
  const member = await startMember(directory);
  t.teardown(() => member.stop().finally(() => rmSync(directory, { recursive: true })));
  return member;
}

function getClusterInfo(address: string, options: object, wireVersion?: string): Promise<GetClusterInfoResponse> {
  const client = new Client(address, credentials.createInsecure(), options);
  const metadata = new Metadata();
  if (wireVersion !== undefined) metadata.set('skerry-wire-version', wireVersion);
  const { path, requestSerialize, responseDeserialize } = PlacementService.getClusterInfo;
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest(path, requestSerialize, responseDeserialize, {}, metadata, (error, reply) => {
      client.close();
      if (reply === undefined) reject(error ?? new Error('no reply'));
      else resolve(reply);
    });
  });
}

/** Hides the private field of grpc-js from Skerry while a server is created, as a rename would. */
function hideHttp2Servers(t: Test): void {
  const create = Reflect.get(Server.prototype, 'createConnectionInjector');
  Server.prototype.createConnectionInjector = function (this: Server, serverCredentials) {
    const injector = create.call(this, serverCredentials);
    const servers: unknown = Reflect.get(this, 'http2Servers');
    Reflect.deleteProperty(this, 'http2Servers');
    queueMicrotask(() => Reflect.set(this, 'http2Servers', servers));
    return injector;
  };
  t.teardown(() => void (Server.prototype.createConnectionInjector = create));
}

t.test('only the client of 45cd09f gets the alias of the cluster id', async (t) => {
  const { address, clusterId } = (await start(t)).server;
  t.equal((await getClusterInfo(address, oldClient)).clusterId, clusterId + 2 ** 52);
  t.equal((await getClusterInfo(address, {})).clusterId, clusterId);
  t.equal((await getClusterInfo(address, oldClient, '2')).clusterId, clusterId);
});

t.test('if the internals of grpc-js change, the client of 45cd09f is rejected', async (t) => {
  hideHttp2Servers(t);
  const { address, clusterId } = (await start(t)).server;
  const reply = await getClusterInfo(address, oldClient);
  t.equal(reply.clusterId, 0);
  assertMatch(t, reply.error, {
    message: /upgrade the client/,
    detail: { $case: 'failedPrecondition', value: { reason: 'VERSION_UNSUPPORTED' } },
  });
  t.equal((await getClusterInfo(address, oldClient, '1')).clusterId, clusterId + 2 ** 52, 'an announced version');
  t.equal((await getClusterInfo(address, {}, '2')).clusterId, clusterId);
  const channel = dialGrpc(nodeRuntime())(address);
  t.teardown(() => channel.close());
  const current = await channel.unary(PlacementService.getClusterInfo, {}, { timeoutMs: 20_000 });
  t.equal(current.clusterId, clusterId, 'the current client');
});
