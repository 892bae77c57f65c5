import t from 'tap';
import { must } from '../../src/base/assert.js';
import { checkArguments } from '../../src/client/admin/checked_calls.js';
import { signatures } from '../../src/client/admin/signatures.js';
import { AdminClient } from '../../src/client/index.js';
import { formatKey } from '../../src/model/text_form/keys.js';
import { parsePolicy } from '../../src/tools/cli/placement_policy.js';
import { startWholeCluster } from '../placement/support/whole_cluster.js';
import { assertMatch, assertRejects, assertThrows } from '../support/assertions.js';

type Method = keyof typeof signatures;
const check = (method: Method, ...args: unknown[]): unknown[] => checkArguments(method, signatures[method], args);
const readPolicy = (policy: unknown): unknown => check('setKeyspacePolicy', 'k', policy)[1];
const ids = { shardId: 1, storeId: 2 };

t.test('every parameter of every method rejects a wrong type before anything is sent', async (t) => {
  for (const [method, parameters] of Object.entries(signatures)) {
    const names = Object.keys(parameters);
    // The prototype has no connection, so a call that got past the check would throw a TypeError.
    const args = [...names.map(() => Promise.resolve()), { dryRun: true }];
    const call = Reflect.apply(
      Reflect.get(AdminClient.prototype, method as Method),
      AdminClient.prototype,
      args,
    ) as Promise<unknown>;
    const message = RegExp(`^${method}\\(\\): ${names.map((name) => `${name}: must be`).join('.*')}`);
    await assertRejects(t, call, { code: 'INVALID_ARGUMENT', message });
  }
});

t.test('mistakes are rejected with their remedy', async (t) => {
  const on = [{ key: 'region', values: ['us'] }];
  for (const [message, method, ...args] of [
    [/did you mean dryRun/, 'removeReplica', { ...ids, 'dry-run': true }],
    [/did you mean wait/, 'removeReplica', { ...ids, wiat: true }],
    [/did you mean learner/, 'addReplica', { ...ids, learners: true }],
    [/request.wait: must be true or false/, 'addReplica', { ...ids, wait: 'false' }],
    [/request.storeId: is required/, 'addReplica', { shardId: 1 }],
    [/dry run cannot/, 'transferLeader', { ...ids, dryRun: true }],
    [/dry run cannot/, 'removeReplica', ids, { dryRun: true }],
    [/dry run cannot/, 'dropKeyspace', 'k', { plan: true }],
    [/dry run cannot/, 'removeMember', 1, { dryRun: true }],
    [/dry run cannot/, 'setKeyspacePolicy', 'k', { voters: 3, dryRun: true }],
    [/belongs in the option policy/, 'createKeyspace', 'k', { on: { region: 'eu' } }],
    [/unknown option ticket; known: shardId/, 'addReplica', { ...ids, ticket: 1 }],
    [/unknown option range/, 'createKeyspace', 'k', { range: true }],
    [/same option/, 'createKeyspace', 'k', { voters: 5, replicas: 3 }],
    [/same option/, 'setKeyspacePolicy', 'k', { voters: 3, votersOn: on, on: {} }],
    [/values: must be a list/, 'setKeyspacePolicy', 'k', { voters: 3, votersOn: [{ key: 'region', values: 'eu' }] }],
    [/on.region: is required/, 'setKeyspaceRange', 'k', { prefix: 'a', on: { region: undefined } }],
    [/needs either a prefix/, 'removeKeyspaceRange', 'k', {}],
    [/deadStoreIds: must be a list/, 'planRecovery', '12'],
    [/valid Date/, 'createToken', 'u', new Date(NaN)],
    [/value: is required/, 'changeAccess', { $case: 'require' }],
  ] as const) {
    assertThrows(t, () => check(method, ...args), { code: 'INVALID_ARGUMENT', message });
  }
});

t.test('the names of the command line, and values that convert unambiguously, mean the same', async (t) => {
  const move = check('moveReplica', { shardId: 1, fromStoreId: 2, toStoreId: 3, wait: true });
  t.strictSame(check('moveReplica', { shard: 1, from: 2, to: 3, wait: true }), move);
  t.strictSame(check('moveReplica', { shardId: '1', fromStoreId: 2n, toStoreId: 3, wait: 1 }), move);
  t.strictSame(check('getShard', 1, 0, [1]), [1], 'as a callback of map()');
  t.strictSame(check('listEvents', { sinceMs: new Date(5) }), check('listEvents', { sinceMs: 5 }));
  t.strictSame(check('planRecovery', new Set([4, 5])), [[4, 5]]);
  t.strictSame(check('cancelOperator', 1, { wait: 0 }), [1, { wait: false }]);
  t.strictSame(check('createKeyspace', 'k', { shards: null }), check('createKeyspace', 'k'));
  t.strictSame(
    readPolicy({ voters: 3, votersOn: [{ key: 'zone', values: 'a' }] }),
    parsePolicy('{ voters: 3, on: { zone: a } }'),
  );
});

t.test('a program and a file give the same policy for every combination of rules', async (t) => {
  const all = Object.entries({
    on: { disk: ['ssd', 'nvme'], region: { not: 'us' } },
    locations: [{ count: 2, on: { zone: 'a' } }],
    spread: { over: ['region', 'zone'], at_least: 2 },
    leader: [{ zone: 'a' }, { zone: 'b' }],
    never_lead: { key: 'c' },
    learners: [{ on: { zone: 'c' } }],
  });
  for (let mask = 0; mask < 2 ** all.length; mask++) {
    const rules = Object.fromEntries(all.filter((_, at) => (mask >> at) % 2 === 1));
    const written = {
      voters: 3,
      ...rules,
      ranges: [
        { prefix: ['t', 7], ...rules },
        { start: 'a', on: {}, leader: [] },
      ],
    };
    const policy = parsePolicy(JSON.stringify(written));
    t.strictSame([readPolicy(written), readPolicy(policy)], [policy, policy]);
  }
});

t.test('dry runs change nothing, and tuples are keys', async (t) => {
  const { cluster, clock, admin } = await startWholeCluster(t, { stores: 4, placements: 1 }, { splitKeys: [['t', 5]] });
  const before = JSON.stringify(cluster.shards());
  const { shardId, replicas } = must(cluster.shards()[0], 'a shard');
  const { storeId } = must(replicas[0], 'a replica');
  const toStoreId = must(
    [1, 2, 3, 4].find((id) => replicas.every((one) => one.storeId !== id)),
    'a free store',
  );
  await admin(async (client) => {
    const dry = { shardId, dryRun: true, wait: true } as const;
    assertMatch(t, (await client.removeReplica({ ...dry, storeId })).steps.join(), /remove/);
    assertMatch(t, (await client.addReplica({ ...dry, storeId: toStoreId })).steps.join(), /add/);
    assertMatch(t, (await client.moveReplica({ ...dry, fromStoreId: storeId, toStoreId })).steps.join(), /add.*remove/);
    t.ok((await client.drainStore(storeId, { dryRun: true })).replicas > 0);
    t.equal((await client.createKeyspace('new', { voters: 2, dryRun: true })).length, 2);
    t.equal((await client.listKeyspaces()).length, 1);
  });
  await clock.advance(1000);
  t.equal(JSON.stringify(cluster.shards()), before);
  await admin((client) => client.splitShard({ shardId, splitKey: ['t', 2], wait: true }));
  t.strictSame(
    cluster
      .shards()
      .slice(1)
      .map(({ startKey }) => formatKey(startKey)),
    ['["t", 2]', '["t", 5]'],
  );
});
