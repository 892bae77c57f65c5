import t from 'tap';
import { encodeRanges } from '../../../src/client/keyspace_policy.js';
import { PlacementPolicy } from '../../../src/gen/skerry/v1/admin.js';
import { choosePolicy, type PolicyWishes } from '../../../src/tools/backup/restore_policy.js';
import { saveRanges } from '../../../src/tools/backup/saved_ranges.js';
import { parsePolicy } from '../../../src/tools/cli/placement_policy.js';
import { startWholeCluster } from '../../placement/support/whole_cluster.js';
import { assertMatch } from '../../support/assertions.js';

t.test('a restore keeps as much of the confinement as the cluster can meet, and names the rest', async (t) => {
  const labels = ['eu', 'us', 'us'].map((region) => ({ region }));
  const { admin } = await startWholeCluster(t, { stores: 3, placements: 1, labels });
  const choose = async (rules: string, wishes: PolicyWishes = {}): Promise<string> => {
    const policy = parsePolicy(`{ voters: 1, ${rules} }`);
    const saved = {
      ...{ name: 'k', isHash: false, replicas: 1, shards: [] },
      policy: Buffer.from(PlacementPolicy.encode(policy).finish()).toString('base64'),
      ...saveRanges(encodeRanges(policy.ranges)?.ranges ?? [], []),
    };
    const { placement, loss, warnings } = await admin((client) =>
      choosePolicy(saved, wishes, (tried) => client.planKeyspace('k', tried)),
    );
    const regions =
      placement.policy &&
      [placement.policy, ...(placement.policy.ranges ?? [])].map((one) => one.votersOn?.[0]?.values);
    return `${regions?.join() ?? 'no policy'}: ${[loss ?? 'complete', ...warnings].join(', but ')}`;
  };
  const withRange = (region: string): string =>
    `on: { region: eu }, ranges: [{ prefix: a, on: { region: ${region} } }]`;
  t.equal(await choose(''), 'no policy: complete');
  t.equal(await choose(withRange('us')), 'eu,us: complete');
  assertMatch(t, await choose(`${withRange('us')}, leader: { zone: x }`), /^eu,us: leader on zone=x \(.+\)$/);
  assertMatch(t, await choose(withRange('asia')), /^eu: voters on region=asia for 1 range \(.+\)$/);
  assertMatch(t, await choose('on: { region: eu }', { replicas: 2 }), /^no policy: voters on region=eu \(.+\)$/);
  assertMatch(t, await choose('on: { region: eu }', { policies: false }), /^no policy: voters on region=eu \(--no-pol/);
  const tenants = ['eu', 'asia', 'us', 'eu'].map((region, at) => `{ prefix: t${at}, on: { region: ${region} } }`);
  const ranges = `ranges: [${tenants.join()}]`;
  assertMatch(t, await choose(ranges), /^,eu,eu,us: voters on region=asia for 1 range \(/, 'other tenants stay');
  assertMatch(
    t,
    await choose(`on: { region: x }, ${ranges}`),
    /^,eu,eu,us: voters on region=x; [^;]+asia for 1 range \(/,
  );
  const located = 'locations: [{ on: { region: eu } }], leader: { zone: x }';
  assertMatch(t, await choose(located), /^: leader on zone=x \(/, 'locations confine too');
  const larger = ['eu', 'us'].map((region) => `{ prefix: ${region}, voters: 2, on: { region: ${region} } }`);
  assertMatch(t, await choose(`ranges: [${larger.join()}]`), /^,eu,us: 2 voters for 1 range \(/);
  t.equal(await choose('on: { region: asia }', { policies: true }), 'asia: complete', 'its creation then fails');
  const learners = (region: string): string => `learners: [{ on: { region: ${region} } }]`;
  t.equal(await choose(`on: { region: eu }, ${learners('us')}`), 'eu: complete');
  for (const wishes of [{}, { policies: true }]) {
    for (const rules of [learners('asia'), `ranges: [{ prefix: a, ${learners('asia')} }]`])
      assertMatch(t, await choose(rules, wishes), /: complete, but .* needs 1 host with region=asia/, rules);
  }
});
