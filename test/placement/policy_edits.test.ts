import t, { type Test } from 'tap';
import { redactRequest } from '../../placement/audit_log.js';
import { changesWaitingMax, promptChecksMax } from '../../placement/limits.js';
import { adminMethods } from '../../placement/policies/encoded_ranges.js';
import { must } from '../../src/base/assert.js';
import { AdminService, RangePolicy, SetKeyspacePolicyRequest } from '../../src/gen/skerry/v1/admin.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { reasonOf, ScriptedCluster } from './support/scripted_cluster.js';
import { startWholeCluster } from './support/whole_cluster.js';

const name = 'app';
const [us, eu] = [{ region: 'us' }, { region: 'eu' }];
const base = { voters: 1, on: us };

async function setUp(t: Test, placements = 1) {
  const whole = await startWholeCluster(t, { stores: 3, placements, labels: [us, eu] }, {});
  await whole.admin((client) => client.createKeyspace(name, { policy: base, wait: true }));
  return whole;
}

t.test('concurrent edits of ranges all take effect, whenever the placement leader fails', async (t) => {
  const { cluster, clock, admin } = await setUp(t, 3);
  const client = await clock.resolve(cluster.admin());
  t.teardown(() => client.close());
  await admin((a) => a.setSettings({ 'pause.splits': true }));
  let earlier: string[] = [];
  for (const delayMs of [0, 4, 8, 16, 32]) {
    const prefixes = ['a', 'b', 'c', 'd'].map((tenant) => `${delayMs}/${tenant}/`);
    const edits = Promise.all([
      ...prefixes.map((prefix) => client.setKeyspaceRange(name, { prefix, on: us })),
      ...earlier.map((prefix) => client.removeKeyspaceRange(name, { prefix })),
    ]);
    await clock.advance(delayMs);
    const leader = must(
      cluster.placements.find(({ member }) => member === cluster.placementLeader()),
      'a leader',
    );
    leader.kill();
    await clock.resolve(edits);
    leader.boot();
    await clock.advance(1000);
    const { ranges = [] } = await clock.resolve(client.getKeyspacePolicy(name));
    t.strictSame(
      ranges.map(({ prefix }) => String(prefix)),
      prefixes,
    );
    earlier = prefixes;
  }
});

t.test('only one of the changes that expect a revision succeeds', async (t) => {
  const { admin } = await setUp(t);
  await admin(async (client) => {
    const { policy, revision: expectedRevision } = await client.getKeyspacePolicyEntry(name);
    const set = (prefix: string) =>
      client.applyKeyspacePolicy(name, { ...policy, ranges: [{ prefix, on: eu }] }, { expectedRevision });
    const results = await Promise.allSettled(['a', 'b', 'c'].map(set));
    const revisions = results.flatMap((result) => (result.status === 'fulfilled' ? result.value.revision : []));
    t.strictSame(revisions, [(await client.getKeyspacePolicyEntry(name)).revision]);
    await assertRejects(t, set('d'), { details: { reason: 'POLICY_CHANGED' } });
    await assertRejects(t, client.removeKeyspaceRange(name, { prefix: 'd' }), {
      details: { reason: 'RANGE_NOT_FOUND' },
    });
    const current = await client.getKeyspacePolicy(name);
    const { revision, differences } = await client.applyKeyspacePolicy(name, current);
    t.strictSame([[revision], differences], [revisions, []], 'the same policy has the same revision');
  });
});

t.test('the result, the status, the lookup and the event follow a range', async (t) => {
  const { clock, admin, connect } = await setUp(t);
  const kv = await connect(name);
  t.teardown(() => kv.close());
  await clock.resolve(kv.set('acme/1', 'value'));
  await admin(async (client) => {
    await client.setSettings({ 'pause.splits': true });
    await client.setKeyspaceRange(name, { prefix: 'acme/', on: eu });
    const { state, ranges } = await client.getPolicyStatus(name);
    t.not(state, 'met');
    t.equal(ranges[0]?.approximateKeys, undefined, 'the size is unknown before the split');
    t.equal((await client.locateKey(name, 'acme/1')).rules, '1 voter on region=eu');
    await client.setSettings({ 'pause.splits': null, 'pause.policy_moves': true });
  });
  await clock.advance(3000);
  await admin(async (client) => {
    assertMatch(t, (await client.getPolicyStatus(name)).ranges[0], { state: 'pending', detail: /paused/ });
    await client.setSettings({ 'pause.policy_moves': null });
    const { changes } = await client.setKeyspaceRange(name, { prefix: 'globex/*', on: eu }, { wait: true });
    assertMatch(t, changes.join(), /is not a wildcard/);
    const found = await client.locateKey(name, 'acme/1');
    t.strictSame(
      found.stores.map(({ labels }) => labels.find(({ key }) => key === 'region')?.value),
      ['eu'],
    );
    t.strictSame([found.source, found.state], [`prefix acme/ of keyspace ${name}`, 'met']);
  });
  await clock.advance(3000);
  await admin(async (client) => {
    const { ranges } = await client.getPolicyStatus(name);
    t.strictSame(
      ranges.map((one) => `${one.name}: ${String(one.approximateKeys)}`),
      ['prefix acme/: 1', 'prefix globex/*: 0', 'all other keys: 0'],
    );
    const { differences } = await client.applyKeyspacePolicy(name, {
      ...base,
      ranges: [{ prefix: 'globex/*', on: eu }],
    });
    t.strictSame(differences, ['removed prefix acme/: 1 voter on region=eu -> 1 voter on region=us']);
    const events = (await client.listEvents()).events
      .map(({ text }) => text)
      .filter((text) => text.includes('was set'));
    assertMatch(t, events.at(-1), /removed a range at shard \d+: 1 voter on region=eu -> 1 voter on region=us$/);
    t.notMatch(events.join(), /acme|globex/);
    await assertRejects(t, client.setKeyspacePolicy(name, { ...base, voters: 2 }, { wait: true }), {
      details: { reason: 'POLICY_BLOCKED' },
    });
  });
});

t.test('a shard counts as blocked only by the rules that it has now', async (t) => {
  const { clock, admin } = await setUp(t);
  const impossible = { ...base, voters: 2 };
  const successors = {
    'another region': { voters: 1, on: eu },
    'any two stores': { voters: 2 },
    'a learner': { ...base, learners: [{ count: 1, on: eu }] },
  };
  // The planner checks the shards of a small keyspace at its next tick, and those of a large one from a backlog.
  for (const shards of [1, promptChecksMax + 1]) {
    const keyspace = `app${shards}`;
    await admin((client) => client.createKeyspace(keyspace, { shards, policy: base, wait: true }));
    const countBlockedAfter = (policy: typeof impossible | (typeof successors)[keyof typeof successors]) =>
      admin(async (client) => {
        await client.setKeyspacePolicy(keyspace, policy);
        return (await client.getPolicyStatus(keyspace)).blockedShards;
      });
    for (const [title, policy] of Object.entries(successors)) {
      await admin((client) => client.setKeyspacePolicy(keyspace, base, { wait: true }));
      await countBlockedAfter(impossible);
      await clock.advance(3000);
      t.equal(await countBlockedAfter(impossible), shards, 'the same rules stay blocked');
      t.equal(await countBlockedAfter(policy), 0, `${title}, with ${shards} shards`);
    }
  }
});

t.test('the status has every range of a long policy, whose revision follows its ranges on the wire', async (t) => {
  const { admin } = await setUp(t);
  const ranges = Array.from({ length: 450 }, (_, at) => ({ prefix: `${'x'.repeat(200)}${1000 + at}` }));
  await admin(async (client) => {
    await client.setSettings({ 'pause.splits': true });
    await client.setKeyspacePolicy(name, { ...base, ranges });
    const names = (await client.getPolicyStatus(name)).ranges.map((one) => one.name);
    t.strictSame(names, [...ranges.map(({ prefix }) => `prefix ${prefix}`), 'all other keys']);
  });
  const list = { ranges: ranges.map(({ prefix }) => ({ prefixText: prefix })) };
  const request = SetKeyspacePolicyRequest.fromPartial({ keyspace: name, ranges: list, expectedRevision: 'r' });
  const decoded = adminMethods.setKeyspacePolicy.requestDeserialize(
    AdminService.setKeyspacePolicy.requestSerialize(request),
  );
  t.strictSame(
    [decoded.keyspace, decoded.expectedRevision, Object.keys(decoded.ranges ?? {})],
    [name, 'r', ['encoded']],
  );
});

t.test('gRPC clients can write keys as text, and their edits queue up to a limit', async (t) => {
  const cluster = await ScriptedCluster.start(3);
  await cluster.createKeyspace('app', { partitioning: Partitioning.RANGE, shards: 0 });
  const set = (range: Partial<RangePolicy>) =>
    cluster.call(AdminService.setKeyspaceRange, { keyspace: 'app', range: RangePolicy.fromPartial(range) });
  assertMatch(t, (await set({ prefixText: '["t", 7]' })).update?.differences, [/^added prefix \["t", 7\]/]);
  const found = await cluster.call(AdminService.locateKey, { keyspace: 'app', keyText: '["t", 7, "a"]' });
  t.equal(found.source, 'prefix ["t", 7] of keyspace app');
  t.equal(reasonOf((await set({ prefixText: '[t, 7]' })).error), 'invalidArgument MALFORMED');
  t.equal(
    reasonOf((await set({ prefixText: 'a', prefix: Buffer.from('a') })).error),
    'invalidArgument CONFLICTING_OPTIONS',
  );
  t.strictSame(redactRequest({ range: { prefixText: 'acme/' } }), { range: { prefixText: '5 bytes' } });
  const burst = await Promise.all(Array.from({ length: 2 * changesWaitingMax }, () => set({ prefixText: 'a' })));
  t.strictSame(new Set(burst.map(({ error }) => error?.detail?.$case)), new Set([undefined, 'serverIsBusy']));
});
