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
