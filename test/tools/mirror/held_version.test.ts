import t from 'tap';
import { storeMigration } from '../../../src/migration/shards/index.js';
import type { MirrorRecord } from '../../../src/gen/skerry/v1/mirror.js';
import { VirtualClock } from '../../../src/testing/simulated/virtual_runtime.js';
import { runMirror } from '../../../src/tools/mirror/mirror.js';
import { forcePromotion, switchOver } from '../../../src/tools/mirror/promote.js';
import { classifyLineage, describePromotion } from '../../../src/tools/mirror/statements.js';
import { assertRejects } from '../../support/assertions.js';
import { type Tamper, withReason } from './support/mirror_rig.js';
import { keyspace, ModelSite } from './support/model_sites.js';

const limit = (record: MirrorRecord | undefined): MirrorRecord | undefined =>
  storeMigration.selectRules(6).readMirrorCommand({ claim: record?.claim, record, release: false }).record;

/** The standby stores only what its shards would at cluster version 6. */
const holdVersion: Tamper = ({ mirror }) => {
  const [command, write] = [mirror.command.bind(mirror), mirror.write.bind(mirror)];
  const limited = <T extends { readonly record?: MirrorRecord | undefined }>(change: T): T =>
    change.record === undefined ? change : { ...change, record: limit(change.record) };
  mirror.command = (change, ...rest) => command(limited(change), ...rest);
  mirror.write = (change, ...rest) => write(limited(change), ...rest);
};

t.test('a fork in a record of cluster version 6 stops all later commands', async (t) => {
  const clock = new VirtualClock();
  const [source, standby] = [await ModelSite.start(clock, 1), await ModelSite.start(clock, 2)];
  t.teardown(() => [source, standby].forEach((site) => site.stop()));
  const options = standby.options(source, holdVersion, () => undefined);
  const findSourceClusterId = (): Promise<number> => Promise.resolve(source.cluster.admin.clusterId);
  const mirror = (recopy: boolean): Promise<void> =>
    runMirror({ ...options, recopy, findSourceClusterId, signal: new AbortController().signal });
  const write = async (key: string): Promise<void> => {
    await clock.resolve(source.with((client) => client.set(key, 'v')));
    await clock.advance(2_500);
  };
  const forked = withReason('FORKED');
  const first = assertRejects(t, mirror(false), forked);
  await write('common');
  source.takeSnapshot();
  await write('lost');
  await clock.resolve(source.rollBack());
  await write('other');
  await clock.resolve(first);
  t.equal(classifyLineage((await clock.resolve(standby.state())).record), 'forked');
  for (const recopy of [false, true]) await assertRejects(t, clock.resolve(mirror(recopy)), forked);
  await assertRejects(t, clock.resolve(switchOver(options)), forked);
  t.match(describePromotion(await clock.resolve(forcePromotion(options)), keyspace).join(), /has forked/);
  const found = standby.with((client) => Promise.all(['lost', 'other'].map((key) => client.exists(key))));
  t.strictSame(await clock.resolve(found), [true, false]);
});
