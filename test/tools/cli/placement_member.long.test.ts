import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { exitCodes } from '../../../src/tools/cli/command_errors.js';
import { AdminClient, SkerryError } from '../../../src/client/index.js';
import { PlacementService, RegisterStoreRequest } from '../../../src/gen/skerry/v1/placement.js';
import { dialGrpc } from '../../../src/net/rpc/grpc_channel.js';
import { startMembers, until } from '../../placement/support/running_members.js';
import { ScriptedStore } from '../../placement/support/scripted_stores.js';
import { assertMatch } from '../../support/assertions.js';
import { type Ended, runSkerry } from './support/run_skerry.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { testDirectory } from '../../support/test_directory.js';

const directory = testDirectory(t);

t.test('skerry placement member remove names the stores that would be cut off, and obeys --force', async (t) => {
  // The scripted store talks to the first leader only, so a stall must not cause an election.
  const members = await startMembers(directory, { raft: { tickMs: 400 } });
  t.teardown(() => Promise.all(members.map((m) => m.stop())));
  await until('the members are on record', () => members.some((m) => m.server.isLeading && m.server.clusterId !== 0));
  const leader = must(
    members.find((m) => m.server.isLeading),
    'a leader',
  );
  const others = members.filter((m) => m !== leader);
  const runtime = nodeRuntime();
  const { clusterId, address } = leader.server;
  const channel = dialGrpc(runtime)(address);
  t.teardown(() => channel.close());
  const request = RegisterStoreRequest.create({ clusterId, address: 'a:1', directoryId: 'a', supportedVersions });
  const { storeId } = await channel.unary(PlacementService.registerStore, request, { timeoutMs: 30_000 });
  const store = new ScriptedStore({ clusterId, runtime, shards: new Map(), stores: new Map() }, storeId, 'a:1');
  store.membersVersion = 0;
  store.connect(channel);
  t.teardown(() => store.disconnect());
  const admin = await AdminClient.connect({ placement: leader.server.address });
  t.teardown(() => admin.close());
  await until('all are voters', async () => (await admin.listMembers()).every((m) => m.role === 'voter'));
  const allReported = async (): Promise<boolean> => (await admin.listStores()).every((s) => s.lastHeartbeatAgeMs >= 0);
  await until('the store has reported', allReported);

  const remove = (memberId: number, ...flags: string[]): Promise<Ended> =>
    runSkerry(['placement', 'member', 'remove', `${memberId}`, ...flags], {
      env: { SKERRY_PLACEMENT: leader.server.address },
    });
  const [one, two] = others.map((m) => m.memberId);
  if (one === undefined || two === undefined) throw new Error('three members');
  const refused = await remove(one);
  t.not(refused.code, exitCodes.ok);
  t.match(refused.stderr, new RegExp(`placement member ${one} cannot be removed until .*: ${store.storeId} `));
  const error: unknown = await admin.removeMember(one).catch((e: unknown) => e);
  t.ok(error instanceof SkerryError);
  assertMatch(t, error, {
    code: 'FAILED_PRECONDITION',
    details: { reason: 'STORES_NOT_TOLD', storeIds: [store.storeId] },
  });
  t.notOk(
    (await admin.listMembers()).some((m) => m.leaving),
    'nothing has changed',
  );

  const forced = await remove(one, '--force', '--wait');
  t.equal(forced.code, exitCodes.ok, forced.stderr);
  t.strictSame((await admin.listMembers()).map((m) => m.memberId).includes(one), false);
  t.not((await remove(two)).code, exitCodes.ok, 'force was for that one');
  await until('the store is sent the list without it', () => store.listSent >= 5);
  store.membersVersion = store.listSent;
  await until('the store reports that it knows the members', async () => {
    const run = await remove(two);
    if (run.code !== exitCodes.ok) t.match(run.stderr, /cannot be removed until/);
    return run.code === exitCodes.ok;
  });
});
