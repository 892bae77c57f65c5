import { spawnSync } from 'node:child_process';
import t from 'tap';
import { BufferCollector } from '../../src/storage/buffer_collector.js';

t.test('a thread collects garbage only after its buffers have grown', async (t) => {
  const MiB = 2 ** 20;
  const collections: unknown[] = [];
  const { gc } = globalThis;
  t.teardown(() => void Reflect.set(globalThis, 'gc', gc));
  Reflect.set(globalThis, 'gc', (options: unknown) => collections.push(options));
  const collector = new BufferCollector(8 * MiB);
  for (let check = 0; check < 100; check++) collector.check();
  t.strictSame(collections, []);
  const held: Buffer[] = [];
  while (held.length < 256 && collections.length === 0) {
    held.push(Buffer.alloc(MiB));
    collector.check();
  }
  collector.check();
  t.strictSame(collections, [{ type: 'minor' }]);
});

t.test('a major collection frees buffers that were in use for long', async (t) => {
  const url = new URL('../../src/storage/buffer_collector.js', import.meta.url);
  const program = `
    const collector = new (await import('${url.href}')).BufferCollector(2 ** 20, 'major');
    collector.check();
    const held = [Buffer.alloc(2 ** 24)];
    const reference = new WeakRef(held[0]);
    for (let round = 0; round < 3; round++) gc();
    await new Promise(setImmediate);
    held.length = 0;
    collector.check();
    console.log(reference.deref() === undefined ? 'freed' : 'kept');`;
  const { stdout } = spawnSync(process.execPath, ['--expose-gc', '--input-type=module', '-e', program]);
  t.equal(String(stdout), 'freed\n');
});
