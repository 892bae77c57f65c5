import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { AdminService, PlacementPolicy } from '../../../src/gen/skerry/v1/admin.js';
import { parsePolicy } from '../../../src/tools/cli/placement_policy.js';
import { assertMatch } from '../../support/assertions.js';
import { parseLabels } from '../support/labels.js';
import { ScriptedCluster, reasonOf, withoutBalance } from '../support/scripted_cluster.js';

const stores = ['zone=a,region=eu,disk=ssd', 'zone=b,region=eu,disk=ssd', 'zone=tie,region=us,disk=hdd'];

async function start(): Promise<ScriptedCluster> {
  const cluster = await ScriptedCluster.start(0, withoutBalance);
  for (const [i, text] of stores.entries()) await cluster.addStore(`s${i}`, parseLabels(text));
  return cluster;
}

const many = (count: number): string => Array<string>(count).fill('{ zone: a }').join();
const mistakes: readonly (readonly [policy: string, reason: string, message: RegExp])[] = [
  ['never_lead: { zone: tei }', 'UNKNOWN_LABEL', /never_lead names zone=tei.* values of zone are a, b, tie$/],
  ['never_lead: { zone: [tie, tei] }', 'UNKNOWN_LABEL', /never_lead names zone=tei/],
  ['never_lead: { site: tie }', 'UNKNOWN_LABEL', /the label site.* labels are disk, region, zone$/],
  ['never_lead: { zone: a, region: us }', 'UNKNOWN_LABEL', /write alternatives as a list/],
  ['leader: [{ zone: a }, { zone: B }]', 'UNKNOWN_LABEL', /leader names zone=B/],
  ['on: { disk: sdd }, never_lead: { zone: tie }', 'UNKNOWN_LABEL', /on names disk=sdd/],
  ['spread: { over: [region, rack] }', 'UNKNOWN_LABEL', /no store has the label rack to spread over/],
  ['never_lead: [{ region: eu }, { region: us }]', 'NO_LEADER_PLACE', /matches every store/],
  ['on: { disk: ssd }, never_lead: { region: eu }', 'NO_LEADER_PLACE', /matches every store that may hold voters/],
  ['leader: { zone: a }, never_lead: { region: eu }', 'RULES_CONFLICT', /zone=a .*never_lead matches its stores/],
  ['on: { disk: ssd }, leader: [{ zone: a }, { zone: tie }]', 'RULES_CONFLICT', /must be on stores with disk=ssd/],
  ['leader: [{ region: eu }, { zone: b }]', 'RULES_CONFLICT', /zone=b .*list the narrower one first/],
  ['leader: [{ zone: a }, { zone: a }]', 'RULES_CONFLICT', /an earlier preference/],
  ['never_lead: {}', 'LABEL_INVALID', /at least one label/],
  ['leader: [{}, { zone: a }]', 'LABEL_INVALID', /at least one label/],
  ['spread: { over: [zone, zone] }', 'SPREAD_LEVELS_INVALID', /different labels/],
  ['spread: { over: [a, b, c, d, e] }', 'SPREAD_LEVELS_INVALID', /up to 4/],
  ['spread: { over: [host, zone, region] }', 'SPREAD_LEVELS_INVALID', /from the outermost/],
  ['spread: { over: [zone, region] }', 'RULES_CONFLICT', /zone is nested in region.*\[region, zone\]/],
  [`leader: [${many(8)}]`, 'TOO_MANY_RULES', /at most 7 leader preferences/],
  [`never_lead: [${many(17)}]`, 'TOO_MANY_RULES', /16 entries/],
];

void t.test('a mistake is rejected with its cause, both for a new keyspace and for an existing one', async (t) => {
  const cluster = await start();
  t.equal((await cluster.createKeyspace('old', { shards: 1 })).error, undefined);
  for (const [text, reason, message] of mistakes) {
    const policy = parsePolicy(`{ voters: 2, ${text} }`);
    const created = await cluster.createKeyspace('new', { shards: 1, policy });
    const changed = await cluster.call(AdminService.setKeyspacePolicy, { keyspace: 'old', policy });
    for (const { error } of [created, changed]) {
      t.equal(reasonOf(error).split(' ')[1], reason, text);
      assertMatch(t, error?.message, message);
    }
  }
  t.equal((await cluster.call(AdminService.getKeyspacePolicy, { keyspace: 'old' })).policy?.voters, 3);
  const waiting = parsePolicy('{ voters: 3, leader: { zone: later } }');
  const accepted = await cluster.call(AdminService.setKeyspacePolicy, { keyspace: 'old', policy: waiting });
  t.equal(accepted.error, undefined, 'a single preference may still wait for its stores');
});

void t.test('a policy is kept, and an administrator cannot transfer a leader against never_lead', async (t) => {
  const cluster = await start();
  const rules = 'spread: { over: [region, zone] }, leader: [{ zone: b }, { region: eu }], never_lead: { disk: hdd }';
  const policy = parsePolicy(`{ voters: 3, ${rules} }`);
  t.equal((await cluster.createKeyspace('ks', { shards: 1, policy })).error, undefined);
  t.strictSame(
    (await cluster.call(AdminService.getKeyspacePolicy, { keyspace: 'ks' })).policy,
    PlacementPolicy.fromPartial(policy),
  );
  const { shard, leaderStoreId } = must([...cluster.world.shards.values()][0], 'a shard');
  t.equal(leaderStoreId, 2);
  const { error } = await cluster.call(AdminService.transferLeader, { shardId: shard.shardId, storeId: 3 });
  t.equal(reasonOf(error), 'failedPrecondition NEVER_LEADS');
});
