import { execFileSync, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { silentLogger } from '../../../src/base/logger.js';
import { loadBinding } from '../../../src/storage/rocksdb/load_binding.js';
import { selectAccelerator } from '../../../src/storage/open_engine.js';
import {
  findAllocatorVariables,
  type RestartableProcess,
  restartWithFrugalAllocator,
} from '../../../store/memory/allocator.js';
import { assertMatch } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';

const engine = { kind: 'rocksdb', binding: 'auto', accelerator: true } as const;
const unaccelerated = { engine: { ...engine, accelerator: false } };
const frugal = { MALLOC_MMAP_THRESHOLD_: '131072', MALLOC_TRIM_THRESHOLD_: '4194304' };
const needsGlibc = { skip: process.platform !== 'linux' && 'only glibc reads the variables' };

t.test('exactly the stores without the accelerator get the variables', needsGlibc, async (t) => {
  const hasAccelerator = selectAccelerator(true, (await loadBinding()).name, silentLogger);
  const dataDir = testDirectory(t);
  t.strictSame(await findAllocatorVariables({ engine, dataDir }, {}), hasAccelerator ? {} : frugal);
  for (const change of [{ accelerator: false }, { kind: 'rocksdb-dev' }, { binding: 'harper' }] as const) {
    t.strictSame(await findAllocatorVariables({ engine: { ...engine, ...change } }, {}), frugal);
  }
  const identity = { formatVersion: 3, clusterId: 1, storeId: 1, directoryId: 'd', incarnation: 1 };
  writeFileSync(join(dataDir, 'identity'), JSON.stringify({ ...identity, engineBinding: 'harper' }));
  t.strictSame(await findAllocatorVariables({ engine, dataDir }, {}), frugal);
});

t.test("the user's own thresholds are kept", needsGlibc, async (t) => {
  const find = (environment: Record<string, string>): Promise<object> =>
    findAllocatorVariables(unaccelerated, environment);
  t.strictSame(await find({ MALLOC_MMAP_THRESHOLD_: '1' }), {});
  t.strictSame(await find({ GLIBC_TUNABLES: 'glibc.malloc.mmap_threshold=1' }), {});
  t.strictSame(await find({ MALLOC_TRIM_THRESHOLD_: '1' }), { MALLOC_MMAP_THRESHOLD_: '131072' });
});

async function restart(changes: Partial<RestartableProcess>): Promise<{ calls: unknown[]; warnings: string[] }> {
  const calls: unknown[] = [];
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_fields: object, message: string) => void warnings.push(message) };
  await restartWithFrugalAllocator(unaccelerated, logger, {
    execPath: '/node',
    execArgv: ['--max-old-space-size=99'],
    argv: ['/node', 'store.js', '--data-dir', 'd'],
    env: { HOME: '/home' },
    execve: (...call) => void calls.push(call),
    ...changes,
  });
  return { calls, warnings };
}

t.test('a store executes itself again once, with its arguments and environment', needsGlibc, async (t) => {
  const args = ['/node', '--max-old-space-size=99', 'store.js', '--data-dir', 'd'];
  const env = { HOME: '/home', ...frugal };
  t.strictSame(await restart({}), { calls: [['/node', args, env]], warnings: [] });
  t.strictSame(await restart({ env }), { calls: [], warnings: [] });
});

t.test('a store that cannot do so names the variables', needsGlibc, async (t) => {
  const obstacles = [
    { execve: undefined },
    { connected: true },
    { argv: ['/node', 'store.js', '--config', '/dev/fd/63'] },
    { env: { SKERRY_STORE_CONFIG: '/dev/stdin' } },
  ];
  for (const obstacle of obstacles) {
    const { calls, warnings } = await restart(obstacle);
    t.strictSame(calls, []);
    assertMatch(t, warnings, [/may exceed its memory: set MALLOC_MMAP_THRESHOLD_=131072 and MALLOC_TRIM/]);
  }
});

t.test('a real process keeps its id and its input', needsGlibc, async (t) => {
  const program = join(testDirectory(t), 'program.mjs');
  writeFileSync(
    program,
    `import { readFileSync } from 'node:fs';
    import { restartWithFrugalAllocator } from '${import.meta.resolve('../../../store/memory/allocator.js')}';
    let hasWarned = false;
    await restartWithFrugalAllocator(${JSON.stringify(unaccelerated)}, { warn: () => (hasWarned = true) });
    const isFrugal = readFileSync('/proc/self/environ', 'latin1').includes('MALLOC_MMAP_THRESHOLD_=131072');
    console.log(JSON.stringify({ pid: process.pid, input: readFileSync(0, 'utf8'), isFrugal, hasWarned }));`,
  );
  const { pid, stdout, stderr } = spawnSync(process.execPath, [program], { env: {}, input: 'in', encoding: 'utf8' });
  const canExecute = 'execve' in process;
  t.equal(stderr, '');
  t.strictSame(JSON.parse(stdout), { pid, input: 'in', isFrugal: canExecute, hasWarned: !canExecute });
});

t.test('the variables make the process return freed buffers', needsGlibc, async (t) => {
  // Freeing the first buffer raises glibc's threshold. The small buffers then keep its heap from shrinking.
  const script = `
    (() => void Buffer.allocUnsafeSlow(16 << 20).fill(1))();
    gc();
    const before = process.memoryUsage.rss();
    let large = [];
    globalThis.small = [];
    for (let i = 0; i < 128; i++) {
      large.push(Buffer.allocUnsafeSlow(1 << 20).fill(1));
      small.push(Buffer.allocUnsafeSlow(64 << 10));
    }
    large = null;
    gc();
    console.log(String((process.memoryUsage.rss() - before) / 2 ** 20));`;
  const flags = ['--expose-gc', '--no-concurrent-array-buffer-sweeping', '--eval', script];
  const measureKeptMiB = (env: Record<string, string>): number =>
    Number(execFileSync(process.execPath, flags, { env, encoding: 'utf8' }));
  t.ok(measureKeptMiB({}) > 96, 'glibc keeps them by default');
  t.ok(measureKeptMiB(await findAllocatorVariables(unaccelerated, {})) < 32);
});
