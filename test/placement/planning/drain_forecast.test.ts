import t from 'tap';
import { finish } from '../../../placement/paced_work.js';
import { type DrainForecast, forecastDrains } from '../../../placement/planning/drain_forecast.js';
import { must } from '../../../src/base/assert.js';
import { LinkReport } from '../../../src/gen/skerry/v1/placement.js';
import { plainRules } from '../../../placement/planning/rules/placement_rules.js';
import { assertMatch } from '../../support/assertions.js';
import type { StoreSpec, ViewSpec } from '../support/fixed_view.js';
import { fixedView } from '../support/fixed_view.js';

const onThree = { replicas: { 1: 'v', 2: 'v', 3: 'v' } };
const ssd: StoreSpec = { labels: { disk: 'ssd' } };

function forecast(spec: ViewSpec, ...storeIds: number[]): DrainForecast {
  return finish(forecastDrains(fixedView(spec).context(), { storeIds, isForced: false }));
}

function rejection(spec: ViewSpec, storeId: number): string | undefined {
  return forecast(spec, storeId).rejection?.message;
}

t.test('a drain needs as many other hosts as there are replicas, and explains why stores are ineligible', (t) => {
  t.equal(rejection({ stores: [{}, {}, {}, {}], shards: [onThree] }, 1), undefined);
  t.match(
    rejection({ stores: [{}, {}, {}], shards: [onThree] }, 1),
    /needs 3 hosts for its replicas, but only 2 would be left; add a store first$/,
  );
  const dead = rejection({ stores: [{}, {}, {}, { state: 'lost' }], shards: [onThree] }, 1);
  t.match(dead, /2 would be left \(store 4 cannot be reached\)/);
  t.match(rejection({ stores: [{}, {}, {}, { diskFull: true }], shards: [onThree] }, 1), /store 4 has a full disk/);
  const host = { labels: { host: 'a' } };
  t.match(rejection({ stores: [{}, {}, host, host], shards: [onThree] }, 1), /2 would be left/);
  t.equal(rejection({ stores: [{}, {}, {}, { state: 'lost' }], shards: [onThree] }, 4), undefined, 'it holds nothing');
  t.end();
});

t.test('a drain needs enough stores with the labels of the policy', (t) => {
  const rules = { ...plainRules(3), votersOn: [{ key: 'disk', values: ['ssd'] }] };
  const missing = rejection({ stores: [ssd, ssd, ssd, {}, {}], shards: [onThree], rules }, 1);
  t.match(missing, /needs 3 hosts with disk=ssd for its replicas, but only 2 would be left/);
  t.equal(rejection({ stores: [ssd, ssd, ssd, {}, {}], shards: [onThree], rules }, 4), undefined);
  t.equal(rejection({ stores: [ssd, ssd, ssd, ssd], shards: [onThree], rules }, 1), undefined);
  t.end();
});

t.test('learners need hosts in addition to those of the voters', (t) => {
  const rules = { ...plainRules(3), learners: [{ count: 1, on: [] }] };
  const shard = { replicas: { 1: 'v', 2: 'v', 3: 'v', 4: 'l' } };
  t.match(rejection({ stores: [{}, {}, {}, {}], shards: [shard], rules }, 1), /needs 4 hosts .* 3 would be left/);
  t.equal(rejection({ stores: [{}, {}, {}, {}, {}], shards: [shard], rules }, 1), undefined);
  t.end();
});

t.test('stores that could each be drained are rejected together', async (t) => {
  const spec = { stores: [{}, {}, {}, {}], shards: [onThree] };
  t.match(
    forecast(spec, 1, 2).rejection?.message,
    /^stores 1, 2 cannot be drained: .* only 2 would be left; add a store first$/,
  );
  t.match(forecast(spec, 1, 4).rejection?.message, /^stores 1, 4 cannot be drained/);
  assertMatch(t, forecast({ ...spec, stores: [{}, {}, {}, {}, {}] }, 1, 2), { replicas: 2, blockedReplicas: 0 });
});

t.test('a drain conflicts with a running one only if that could finish before', async (t) => {
  const draining: StoreSpec = { state: 'draining' };
  const { conflict } = forecast({ stores: [draining, {}, {}, {}], shards: [onThree] }, 4);
  t.match(conflict?.message, /^store 4 cannot be drained: the drain of store 1 could then not finish/);
  const stuck = forecast({ stores: [draining, {}, {}, { diskFull: true }], shards: [onThree] }, 4);
  assertMatch(t, stuck, { rejection: null, conflict: null, replicas: 0, blockedReplicas: 1 });
});

t.test('all drains share the free space', async (t) => {
  const shards = [1, 1, 2, 2].map((storeId) => ({ replicas: { [storeId]: 'v' }, bytes: 100 }));
  const withFirst = (first: StoreSpec): ViewSpec => ({ stores: [first, {}, { used: 650 }], shards, replicaCount: 1 });
  t.strictSame(forecast(withFirst({ diskFull: true }), 2).warnings, []);
  const { rejection, blockedReplicas, warnings } = forecast(withFirst({ state: 'draining' }), 2);
  t.strictSame([rejection, blockedReplicas], [null, 1]);
  assertMatch(t, warnings, [
    /^1 replica would stay on store 2, starting with shard 4: .* store 3 would exceed its capacity/,
  ]);
});

t.test('a drain that fits only in some orders is not promised', async (t) => {
  const shards = [200, 100, 100].map((bytes) => ({ replicas: { 1: 'v' }, bytes }));
  const withFree = (free: number): ViewSpec => ({
    stores: [{}, { used: 1_000 - free }, { used: 1_000 - free }],
    shards,
    replicaCount: 1,
  });
  const tight = { blockedReplicas: 0, barelyFits: true, warnings: [/^the drain may stop .* stores 2, 3/] };
  assertMatch(t, forecast(withFree(250), 1), tight, 'the small shards could take the room of the large one');
  t.strictSame(forecast(withFree(310), 1).warnings, [], 'they cannot, although neither store could take all');
});

t.test('a shard that has yet to be split is forecast as its parts', async (t) => {
  const withRange = (stores: StoreSpec[]): DrainForecast => {
    const { state, context } = fixedView({ stores, shards: [onThree] });
    const rules = [{ votersOn: [{ key: 'disk', values: ['ssd'] }] }];
    const ranges = { list: [{ start: '40', end: '80', rules: 0 }], rules, bytes: 0 };
    state.keyspaces.put({ ...state.keyspaces.find(1), rules: plainRules(3), ranges });
    return finish(forecastDrains(context(), { storeIds: [1], isForced: false }));
  };
  t.match(withRange([ssd, ssd, ssd, {}]).rejection?.message, /needs 3 hosts with disk=ssd/);
  assertMatch(t, withRange([ssd, ssd, ssd, ssd]), { rejection: null, replicas: 1, blockedReplicas: 0 });
});

t.test('the replicas of a lost store are rebuilt although they do not fit', async (t) => {
  const stores: StoreSpec[] = [{}, {}, { state: 'silent' }, { used: 950 }];
  const { warnings } = forecast({ stores, shards: [{ ...onThree, bytes: 100 }] }, 3);
  t.strictSame(warnings, ['the rebuilt replicas would exceed the capacity of store 4']);
});

t.test('a shard waits if it has no majority now, or would have none after the move', async (t) => {
  const waiting = { rejection: null, blockedReplicas: 1, warnings: [/^1 shard would wait for voters/] };
  const stores: StoreSpec[] = [{ state: 'silent' }, { state: 'silent' }, {}, {}, {}];
  assertMatch(t, forecast({ stores, shards: [{ ...onThree, leader: 0 }] }, 1), waiting);
  assertMatch(
    t,
    forecast({ stores: [{}, {}, {}, {}], shards: [{ replicas: { 1: 'v', 2: 'v!', 3: 'v!' } }] }, 1),
    waiting,
  );
});

t.test('a link that has not been reported yet is no obstacle', async (t) => {
  const { view, context } = fixedView({ stores: [{}, {}, {}, {}], shards: [onThree] });
  for (const storeId of [1, 2, 3, 4])
    view.storeHeartbeat(storeId, { ...must(view.report(storeId), 'a report'), links: LinkReport.create() });
  t.notOk(view.canCopyTo(1, 4), 'the planner waits for it');
  const expected = {
    rejection: null,
    conflict: null,
    replicas: 1,
    blockedReplicas: 0,
    barelyFits: false,
    warnings: [],
  };
  t.strictSame(finish(forecastDrains(context(), { storeIds: [1], isForced: false })), expected);
});

t.test('the forecast can pause after every shard', async (t) => {
  const { context } = fixedView({ stores: [{}, {}, {}, {}], shards: Array.from({ length: 100 }, () => onThree) });
  const steps = forecastDrains(context(), { storeIds: [1], isForced: false });
  let checks = 0;
  for (let next = steps.next(true); next.done !== true; next = steps.next(true)) if (next.value > 1) checks++;
  t.equal(checks, 100);
});
