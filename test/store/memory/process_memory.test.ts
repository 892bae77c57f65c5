import t from 'tap';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { collectionLimits } from '../../../store/memory/limits.js';
import { countReaderThreads, watchProcessMemory } from '../../../store/memory/process_memory.js';

const MiB = 2 ** 20;

t.test('the reader threads follow the budget', async (t) => {
  t.strictSame([256 * MiB, 1_024 * MiB, 2_048 * MiB].map(countReaderThreads), [2, 4, 12]);
});

t.test('a store gives up dead buffers only near its budget', async (t) => {
  const collections: unknown[] = [];
  const { gc } = globalThis;
  t.teardown(() => void Reflect.set(globalThis, 'gc', gc));
  Reflect.set(globalThis, 'gc', (options: unknown) => collections.push(options));
  const clock = new VirtualClock();
  let residentBytes = 0;
  const switches: number[] = [];
  const own = { readResidentBytes: () => residentBytes, makeFrugal: () => void switches.push(residentBytes / MiB) };
  watchProcessMemory(new VirtualRuntime(clock, 1), 2_000 * MiB, own);
  const held: Buffer[] = [];
  const allocate = async (times: number): Promise<void> => {
    for (let time = 0; time < times && collections.length === 0; time++) {
      held.push(Buffer.alloc(collectionLimits.growthBytes));
      await clock.advance(collectionLimits.intervalMs);
    }
  };
  await allocate(3);
  t.strictSame(switches, []);
  residentBytes = 1_200 * MiB;
  await allocate(2);
  t.strictSame([switches, collections], [[1_200], []]);
  residentBytes = 1_800 * MiB;
  await allocate(16);
  t.strictSame(collections, [{ type: 'major' }]);
});
