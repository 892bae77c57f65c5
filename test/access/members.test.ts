import t from 'tap';
import { authorizationKey, formatAuthorization } from '../../src/access/token.js';
import { AdminClient, SkerryError } from '../../src/client/index.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { ScriptedCluster } from '../placement/support/scripted_cluster.js';

/* With several placement members, each authorizes calls itself and names the caller when it forwards one. */

t.test('the configuration of a placement member can restore access after all tokens are lost', async (t) => {
  const cluster = await ScriptedCluster.start(1, { openAccess: true });
  const { group } = cluster;
  const open = await group.admin();
  await group.clock.resolve(open.setUser('root', ['admin']));
  const { token } = await group.clock.resolve(open.createToken('root'));
  const root = await group.clock.resolve(AdminClient.connect({ ...group.clientOptions(), token }));
  const { version } = await group.clock.resolve(open.accessRules());
  await group.clock.resolve(root.changeAccess({ $case: 'require', value: true }));
  const { rules } = group.memberOf(group.leader).state.access;
  t.equal(rules.version, version + 2, 'it was required for a moment');
  t.notOk(rules.required);
  t.equal((await group.clock.resolve(open.listStores())).length, 1);
  root.close();
  open.close();
});

t.test('every member authenticates callers and still receives shard leaders from the placement leader', async (t) => {
  const cluster = await ScriptedCluster.start(3, {}, 3);
  const { group } = cluster;
  const { clock } = group;
  const { keyspace } = await cluster.createKeyspace('shop', { shards: 1 });
  const open = await group.admin();
  await clock.resolve(open.setUser('root', ['admin']));
  const { token } = await clock.resolve(open.createToken('root'));
  open.close();
  const root = await clock.resolve(AdminClient.connect({ ...group.clientOptions(), token }));
  await clock.resolve(root.changeAccess({ $case: 'require', value: true }));
  root.close();
  // The other members resubscribe their mirrors to the new leader.
  const former = group.leader;
  former.kill();
  await group.untilLed();
  former.boot();
  await clock.until(() => group.running.length === 3, 'the former leader is back');
  await clock.advance(5_000);
  for (const machine of group.running) {
    const anonymousAdmin = await clock.resolve(AdminClient.connect(group.clientOptions(machine)));
    const refused = await clock.resolve(anonymousAdmin.listStores().catch((error: unknown) => error));
    t.equal(refused instanceof SkerryError ? refused.code : refused, 'UNAUTHENTICATED');
    anonymousAdmin.close();
    const admin = await clock.resolve(AdminClient.connect({ ...group.clientOptions(machine), token }));
    t.equal((await clock.resolve(admin.listStores())).length, 3);
    admin.close();
    const request = {
      clusterId: cluster.clusterId,
      keyspaceId: keyspace?.keyspaceId ?? 0,
      encodedKey: Buffer.alloc(0),
    };
    const headers = { [authorizationKey]: formatAuthorization(token) };
    const ask = cluster.channel(machine).unary(PlacementService.lookupRoute, request, { timeoutMs: 5_000, headers });
    const { route } = await clock.resolve(ask);
    t.not(route?.leaderStoreId, 0, `${machine.name} knows who leads the shard`);
  }
});
