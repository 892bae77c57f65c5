import { join } from 'node:path';
import t from 'tap';
import { storeConfigSchema } from '../../../store/store_config.js';
import type { MachineResources } from '../../../store/supervisor/machine_resources.js';
import { needsSupervisor, planProcesses } from '../../../store/supervisor/process_plan.js';
import { assertMatch } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';

const mebibyte = 2 ** 20;
const gibibyte = 2 ** 30;
const machine: MachineResources = {
  cores: 16,
  memoryBytes: 64 * gibibyte,
  isConfined: false,
  findDisk: () => ({ device: 1, totalBytes: 1_200 }),
};

const configure = (settings: object) => storeConfigSchema.parse({ placement: ['p:1'], dataDir: '/none', ...settings });
const plan = (settings: object, resources: Partial<MachineResources> = {}, explicit: string[] = []) =>
  planProcesses(configure(settings), new Set(explicit), { ...machine, ...resources });

t.test('each store gets a directory and the next port of every listener', async (t) => {
  const addresses = { address: '[::]:4100', advertiseAddress: 'h:5100', redisAddress: '127.0.0.1:6379' };
  assertMatch(t, plan({ processes: 3, ...addresses })[2]?.settings, {
    data_dir: '/none/process-2',
    address: '[::]:4102',
    advertise_address: 'h:5102',
    redis_address: '127.0.0.1:6381',
    metrics_address: '127.0.0.1:0',
  });
  t.throws(
    () => plan({ processes: 3, address: 'h:4100', metricsAddress: 'h:4102' }),
    /address: 3 processes need the ports 4100 to 4102, but metrics_address has port 4102/,
  );
  t.throws(() => plan({ processes: 3, address: 'h:65534' }), /the last port is 65535/);
  for (const processes of [0, 1.5, 129, 'all']) t.throws(() => configure({ processes }), /must be auto or a whole/);
});

t.test('auto is limited by the cores and by the memory', async (t) => {
  const counts = [{}, { memoryBytes: 7 * gibibyte }, { cores: 0.5 }].map((one) => plan({ processes: 'auto' }, one));
  t.strictSame(
    counts.map(({ length }) => length),
    [8, 3, 1],
  );
  t.equal(plan({ processes: 'auto', memoryBytes: 4 * gibibyte }).length, 2);
});

t.test('the memory and configured caches are divided', async (t) => {
  const engine = { cacheBytes: 2 * gibibyte, valueCacheBytes: 0 };
  const settings = plan({ processes: 4, engine })[0]?.settings;
  assertMatch(t, settings, { 'engine.cache_bytes': 512 * mebibyte });
  t.equal(settings?.['raft.cache_bytes'], undefined, 'each store derives the other caches');
  t.equal(settings?.['engine.value_cache_bytes'], undefined, 'a disabled cache stays disabled');
  const budgets = [
    plan({ processes: 4 }),
    plan({ processes: 4 }, { isConfined: true }),
    plan({ processes: 4 }, { memoryBytes: 4 * gibibyte }),
    plan({ processes: 4, memoryBytes: 32 * gibibyte }),
  ];
  t.strictSame(
    budgets.map(([first]) => Number(first?.settings['memory_bytes']) / gibibyte),
    [4, 16, 1, 8],
  );
});

t.test('stores share the disk that they are on', async (t) => {
  const findDisk = (path: string) => ({ device: path.endsWith('process-3') ? 2 : 1, totalBytes: 1_200 });
  assertMatch(
    t,
    plan({ processes: 4 }, { findDisk }).map(({ settings }) => settings),
    [3, 3, 3, 1].map((sharing) => ({ capacity_bytes: 1_200 / sharing, disk_reserve_bytes: sharing * 256 * mebibyte })),
  );
  assertMatch(t, plan({ processes: 4, capacityBytes: 100 })[0]?.settings, { capacity_bytes: 25 });
});

t.test('existing stores keep their directories and keep running', async (t) => {
  const store = () => ({ identity: '{}' });
  const root = testDirectory(t, {
    single: store(),
    lowered: { 'process-0': store(), 'process-2': store() },
    both: { ...store(), 'process-0': store() },
  });
  const [single, lowered] = [join(root, 'single'), join(root, 'lowered')];
  t.equal(needsSupervisor(configure({ dataDir: single })), false);
  assertMatch(t, plan({ processes: 2, dataDir: single }), [
    { dataDir: single },
    { dataDir: join(single, 'process-1') },
  ]);
  t.equal(needsSupervisor(configure({ dataDir: lowered })), true);
  assertMatch(t, plan({ dataDir: lowered, address: 'h:4100' }), [
    { isSurplus: false, dataDir: join(lowered, 'process-0') },
    { isSurplus: true, settings: { address: 'h:4102' } },
  ]);
  t.throws(() => plan({ dataDir: join(root, 'both') }), /holds a store, and so does its subdirectory process-0/);
});
