import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { MirrorRole } from '../../../src/gen/skerry/v1/mirror.js';
import { assertRejects } from '../../support/assertions.js';
import { MirrorModel, type Step } from './support/mirror_model.js';
import type { Tamper } from './support/mirror_rig.js';
import { furtherTest } from '../../support/rounds.js';

async function startModel(t: Test, seed: number, plant?: Tamper): Promise<MirrorModel> {
  const model = await MirrorModel.start(seed, plant);
  t.teardown(() => model.stop());
  return model;
}

const settle: Step = ['wait', 2_500];
const staleChain: Step[] = [['mirror', 1, 0], ['mirror', 2, 0], settle, ['switch', 1, 0], ['write', 1], settle];
const rollback: Step[] = [
  ['mirror', 1, 0],
  settle,
  ['snapshot', 0],
  ['write', 0],
  settle,
  ['rollback', 0],
  ['write', 0],
  ['wait', 6_000],
];

furtherTest(t, 'the model finds a standby that reports only the lag of its own hop', async (t) => {
  const hideRole: Tamper = ({ mirror }) => {
    const inspect = mirror.inspect.bind(mirror);
    mirror.inspect = async (...args) => ({ ...(await inspect(...args)), record: undefined });
  };
  await assertRejects(t, (await startModel(t, 1, hideRole)).run(...staleChain), /false claim "lag of a chain"/);
});

furtherTest(t, 'the model finds a mirror that does not notice a rollback', async (t) => {
  const hideRestarts: Tamper = ({ mirror }) => void Object.defineProperty(mirror, 'connectionsOpened', { value: 1 });
  await assertRejects(
    t,
    (await startModel(t, 1, hideRestarts)).run(...rollback),
    /false claim "it follows the history/,
  );
});

furtherTest(
  t,
  'a chain reports the lag behind the writable keyspace, and a split brain is no switchover',
  async (t) => {
    const model = await startModel(t, 1);
    await model.run(...staleChain, ['mirror', 0, 1], settle, settle);
    const last = must(model.sites[2], 'a site');
    const { record, timeMs } = await model.clock.resolve(last.state());
    t.ok(timeMs - (record?.completeAtMs ?? 0) < 4_000, 'it catches up once the whole chain runs');
    await model.run(['force', 0], ['switch', 1, 0]);
    t.equal(model.checked.get('both accept writes'), 1);
  },
);

t.test('a mirror stops at a rollback of its source, and a switchover leaves the source writable', async (t) => {
  const model = await startModel(t, 1);
  await model.run(...rollback, ['switch', 1, 0]);
  const roles = await model.clock.resolve(
    Promise.all(model.sites.map(async (site) => (await site.state()).record?.role)),
  );
  t.strictSame(roles, [undefined, MirrorRole.STANDBY, undefined]);
  t.ok(model.checked.has('forked'));
  await model.run(['reset', 1, 0], ['mirror', 1, 0], settle, ['switch', 1, 0]);
  t.equal(model.checked.get('no write was lost'), 1);
});
