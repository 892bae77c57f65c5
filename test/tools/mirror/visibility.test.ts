import t from 'tap';
import { placementRegistry } from '../../../placement/placement_metrics.js';
import { must } from '../../../src/base/assert.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { MirrorModel } from './support/mirror_model.js';

t.test('an interrupted switchover shows in both clusters, and every change of a role is logged once', async (t) => {
  const model = await MirrorModel.start(1);
  t.teardown(() => model.stop());
  const { clock } = model;
  const [a, b] = [must(model.sites[0], 'a site'), must(model.sites[1], 'a site')];
  const status = (site: typeof a) => clock.resolve(site.cluster.admin.clusterStatus());
  const placementOf = (site: typeof a) => must(site.machines.placements[0], 'a member');
  const metrics = (): Promise<string> => placementRegistry(must(placementOf(a).member, 'a process')).metrics();
  const frozenSample = /^skerry_placement_keyspace_frozen\{keyspace="orders"\} 1$/m;
  const settle = ['wait', 2_000] as const;

  await model.run(['mirror', 1, 0], settle, ['switch', 1, 0, 4], settle);
  assertMatch(t, await status(a), {
    findings: [/^keyspace orders rejects writes until its switchover to keyspace orders of cluster \d+ has finished/],
    mirrors: [{ role: 'frozen', isPartlyWritable: true }],
  });
  t.ok(frozenSample.test(await metrics()));
  await model.run(['wait', 8_000]);
  t.ok((await status(b)).warnings.some(({ problem }) => problem.includes('a switchover has not finished')));

  await model.run(['force', 0], ['switch', 1, 0], settle);
  assertMatch(t, await status(a), { findings: [], mirrors: [{ role: 'standby' }] });
  assertMatch(t, await status(b), { findings: [], mirrors: [{ role: 'promoted' }] });
  t.notOk(frozenSample.test(await metrics()));
  const moved = new RegExp(
    `write to its source, keyspace orders of cluster ${b.cluster.admin.clusterId} at placement-1`,
  );
  await assertRejects(t, clock.resolve(a.with((client) => client.set('k', 'v'))), { message: moved });

  await model.run(['force', 0], ['reset', 0, 1], ['mirror', 0, 1], settle);
  const calls = (site: typeof a) =>
    placementOf(site).audited.flatMap(({ call }) => /^Mirror\.(.*)/.exec(call)?.[1] ?? []);
  t.strictSame(calls(a), ['Freeze', 'Unfreeze', 'Freeze', 'Demote', 'ForcePromote', 'Reset']);
  t.strictSame(calls(b), ['Adopt', 'Promote']);
  const { events } = await clock.resolve(b.cluster.admin.listEvents({ kind: 'keyspace' }));
  assertMatch(t, events.slice(-2), [{ text: /became a standby of/ }, { text: /was promoted in a switchover from/ }]);
});
