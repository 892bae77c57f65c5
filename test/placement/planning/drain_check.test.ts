import t from 'tap';
import { findDrainError } from '../../../placement/planning/drain_check.js';
import { plainRules } from '../../../placement/planning/rules/placement_rules.js';
import type { StoreSpec, ViewSpec } from '../support/fixed_view.js';
import { fixedView } from '../support/fixed_view.js';

const onThree = { replicas: { 1: 'v', 2: 'v', 3: 'v' } };
const ssd: StoreSpec = { labels: { disk: 'ssd' } };

function rejection(spec: ViewSpec, storeId: number): string | undefined {
  return findDrainError(fixedView(spec).context(), storeId)?.message;
}

t.test('a drain needs as many other hosts as there are replicas, and explains why stores are ineligible', (t) => {
  t.equal(rejection({ stores: [{}, {}, {}, {}], shards: [onThree] }, 1), undefined);
  t.match(
    rejection({ stores: [{}, {}, {}], shards: [onThree] }, 1),
    /needs 3 hosts for its replicas, but only 2 would be left$/,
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
