import t from 'tap';
import { resolveConfig } from '../../../src/base/config/config_schema.js';
import { measureMemory } from '../../../src/server/machine_memory.js';
import { describeExcessBudget } from '../../../store/memory/available_memory.js';
import { storeConfigProblems, storeConfigSchema } from '../../../store/store_config.js';

const GiB = 2 ** 30;

function resolve(given: unknown): number | undefined {
  const values = new Map(Object.entries({ placement: ['127.0.0.1:1'], data_dir: 'data', memory_bytes: given }));
  return resolveConfig(storeConfigSchema, [{ values, describe: () => 'the test' }]).memoryBytes;
}

t.test('memory_bytes takes a size, or a percentage of the available memory', async (t) => {
  const { memoryBytes } = measureMemory();
  t.strictSame(
    ['50%', '12.5%', '100%'].map(resolve),
    [2, 8, 1].map((parts) => Math.floor(memoryBytes / parts)),
  );
  t.strictSame(['2GiB', GiB, undefined].map(resolve), [2 * GiB, GiB, undefined]);
  for (const text of ['0%', '101%', '-5%', '%', 'half%'])
    t.throws(() => resolve(text), /memory_bytes: a percentage must be above 0% and at most 100%/, text);
});

t.test('a budget above the available memory is described', async (t) => {
  const machine = { memoryBytes: 8 * GiB, isConfined: false };
  t.match(describeExcessBudget(900 * GiB, machine), /is 900.0 GiB, but the machine has only 8.0 GiB/);
  t.match(describeExcessBudget(9 * GiB, { ...machine, isConfined: true }), /control group allows only 8.0 GiB/);
  t.equal(describeExcessBudget(8 * GiB, machine), null);
  t.equal(describeExcessBudget(undefined, machine), null);
});

t.test('a budget is rejected only if no value cache can be derived from it', async (t) => {
  const check = (settings: object): string =>
    storeConfigProblems(storeConfigSchema.parse({ placement: ['127.0.0.1:1'], dataDir: 'data', ...settings })).join();
  t.match(check({ memoryBytes: 2048 }), /^memory_bytes: .* such as 2GiB/);
  t.equal(check({ memoryBytes: 2 ** 20 }), '');
  t.equal(check({ memoryBytes: 2048, engine: { valueCacheBytes: 0 } }), '');
});
