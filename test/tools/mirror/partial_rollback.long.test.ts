import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { VirtualClock } from '../../../src/testing/simulated/virtual_runtime.js';
import { lineageCheckBytes } from '../../../src/tools/mirror/limits.js';
import { runMirror } from '../../../src/tools/mirror/mirror.js';
import { rehearseSwitchover, switchOver } from '../../../src/tools/mirror/promote.js';
import { assertRejects } from '../../support/assertions.js';
import { withReason } from './support/mirror_rig.js';
import { ModelSite } from './support/model_sites.js';

for (const command of ['mirror', 'switchover', 'dry run'] as const) {
  t.test(`a ${command} finds the rollback of one shard behind many later changes of another`, async (t) => {
    const clock = new VirtualClock();
    const [source, standby] = [await ModelSite.start(clock, 1, 2), await ModelSite.start(clock, 2)];
    t.teardown(() => [source, standby].forEach((site) => site.stop()));
    const options = standby.options(source);
    const findSourceClusterId = (): Promise<number> => Promise.resolve(source.cluster.admin.clusterId);
    const mirrorFor = (ms: number): Promise<void> => {
      const stopping = new AbortController();
      standby.runtime.after(ms, () => stopping.abort());
      return runMirror({ ...options, findSourceClusterId, signal: stopping.signal });
    };
    const write = async (key: string, value: Buffer | string): Promise<void> => {
      await clock.resolve(source.with((client) => client.set(key, value)));
      await clock.advance(200);
    };
    const [first, second] = await clock.resolve(source.with((client) => client.listShards()));
    t.not(first?.leaderStoreId, second?.leaderStoreId, 'each store has one shard');
    const machine = must(source.machines.stores[must(first, 'a shard').leaderStoreId - 1], 'a store');

    const mirror = mirrorFor(5_000);
    await clock.advance(1_000);
    const snapshot = machine.copyStorage();
    await write('a-lost', 'v');
    for (let at = 0; at < 8; at++) await write(`z${at}`, Buffer.alloc(lineageCheckBytes));
    await clock.resolve(mirror);
    machine.kill();
    machine.restoreStorage(snapshot);
    machine.acceptRestore = 'monday';
    await clock.advance(15_000);
    machine.boot();
    await clock.resolve(machine.booted());
    const isPresent = (site: ModelSite): Promise<boolean> => clock.resolve(site.with((one) => one.exists('a-lost')));
    t.strictSame([await isPresent(source), await isPresent(standby)], [false, true]);

    const commands = {
      mirror: () => mirrorFor(10_000),
      switchover: () => switchOver(options),
      'dry run': () => rehearseSwitchover(options),
    };
    await assertRejects(t, clock.resolve<unknown>(commands[command]()), withReason('FORKED'));
    if (command === 'dry run') await assertRejects(t, clock.resolve(switchOver(options)), withReason('FORKED'));
  });
}
