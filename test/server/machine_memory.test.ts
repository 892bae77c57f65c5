import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import { measureMemory } from '../../src/server/machine_memory.js';
import { testDirectory } from '../support/test_directory.js';

const machineBytes = 8_000;
const v1 = '5:cpu:/other\n4:blkio,memory:/a/b\n0::/';
const cases: [name: string, groups: string, files: Record<string, number | string>, memoryBytes: number][] = [
  ['no control groups', '', {}, machineBytes],
  ['no limit', '0::/a', { 'a/memory.max': 'max' }, machineBytes],
  ['a parent', '0::/a/b', { 'a/memory.max': 1_000, 'a/b/memory.max': 2_000, 'c/memory.max': 1 }, 1_000],
  ['a throttling limit', '0::/a', { 'a/memory.max': 2_000, 'a/memory.high': 1_500 }, 1_500],
  ['a container', '0::/', { 'memory.max': 3_000 }, 3_000],
  [
    'a parent in v1',
    v1,
    { 'memory/a/memory.limit_in_bytes': 1_000, 'memory/a/b/memory.limit_in_bytes': 2 ** 63 },
    1_000,
  ],
  ['a soft limit in v1', v1, { 'memory/a/b/memory.soft_limit_in_bytes': 256 }, machineBytes],
  ['a container in v1', v1, { 'memory/memory.limit_in_bytes': 3_000 }, 3_000],
];

for (const [name, groups, files, memoryBytes] of cases) {
  t.test(`the available memory with ${name}`, async (t) => {
    const root = testDirectory(t);
    const write = (path: string, content: number | string): void => {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), `${content}\n`);
    };
    if (groups !== '') write('proc/self/cgroup', groups);
    for (const [path, content] of Object.entries(files)) write(`sys/fs/cgroup/${path}`, content);
    t.strictSame(measureMemory(root, machineBytes), { memoryBytes, isConfined: memoryBytes < machineBytes });
  });
}
