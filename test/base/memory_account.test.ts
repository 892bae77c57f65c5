import t from 'tap';
import { MemoryAccount } from '../../src/base/memory_account.js';

t.test('an account is limited by itself and by each of its ancestors', async (t) => {
  const root = new MemoryAccount({ bytesMax: 100 });
  const [first, second] = [new MemoryAccount({ bytesMax: 80 }, root), new MemoryAccount({ bytesMax: 80 }, root)];
  const leaf = new MemoryAccount({}, first);
  t.strictSame([leaf.fits(80), leaf.fits(81)], [true, false]);
  second.add(70);
  t.strictSame([leaf.fits(30), leaf.fits(31)], [true, false]);
  leaf.add(40);
  t.strictSame([root.bytes, first.bytes, leaf.freeBytes, second.freeBytes], [110, 40, -10, -10]);
  leaf.close();
  leaf.add(5);
  t.strictSame([root.bytes, first.bytes], [70, 0], 'a closed account holds nothing of its parent');
});

t.test('reserved bytes stay available while the parent is overdrawn', async (t) => {
  const root = new MemoryAccount({ bytesMax: 100 });
  const [modest, greedy] = [new MemoryAccount({ reservedBytes: 20 }, root), new MemoryAccount({}, root)];
  t.strictSame([modest.freeBytes, greedy.freeBytes], [100, 80]);
  greedy.add(200);
  modest.add(15);
  t.strictSame([modest.freeBytes, root.bytes], [5, 220]);
  modest.add(10);
  t.strictSame([modest.freeBytes, root.bytes], [-5, 225]);
  modest.add(-25);
  greedy.add(-200);
  t.equal(root.bytes, 20);
});

t.test('items are counted, and a factor raises both limits', async (t) => {
  const account = new MemoryAccount({ bytesMax: 100, countMax: 2 });
  account.take(10);
  t.strictSame([account.fits(0, 2), account.fits(140, 2, 1.5), account.fits(141, 2, 1.5)], [false, true, false]);
  account.take(10);
  t.notOk(account.fits(0));
  account.release(20, 2);
  t.strictSame([account.count, account.bytes], [0, 0]);
});

t.test('of any large requests that arrive together, one completes, within the limit', async (t) => {
  const chunkBytes = 10;
  const failed: number[][] = [];
  for (let clients = 1; clients <= 12; clients++) {
    const account = new MemoryAccount({ bytesMax: 8_000 });
    for (let size = 500; size <= account.requestBytesMax; size += 500) {
      const requests = Array.from({ length: clients }, () => ({ held: 0 }));
      const drop = (request: { held: number }): void => {
        account.add(-request.held);
        account.dismiss(request);
        request.held = 0;
      };
      // A refused client starts again at once.
      for (let sent = 0; sent < size; sent += chunkBytes) {
        for (const request of requests) {
          account.add(chunkBytes);
          if (!account.admit(request, (request.held += chunkBytes))) drop(request);
        }
      }
      if (account.freeBytes < 0 || !requests.some(({ held }) => held === size)) failed.push([clients, size]);
      requests.forEach(drop);
    }
  }
  t.strictSame(failed, []);
});
