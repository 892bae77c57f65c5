import t from 'tap';
import { predictBlobCopies } from '../../src/storage/rocksdb/binding_space.js';
import type { FileList, ListedTable } from '../../src/storage/rocksdb/file_list.js';
import { HiddenBytes } from '../../src/storage/rocksdb/hidden_bytes.js';
import { createRandom } from '../support/random.js';

const mib = 1024 * 1024;
const toBlobs = (sizes: readonly number[]): FileList['blobs'] =>
  sizes.map((bytes, at) => ({ number: at + 1, bytes, garbageBytes: 0 }));

t.test('the prediction covers the next compaction, and never exceeds the live values', async (t) => {
  const prng = createRandom();
  const wrong: number[][] = [];
  for (let round = 0; round < 500; round++) {
    const sizes = Array.from({ length: prng.int(0, 60) }, () => (prng.chance(0.5) ? 4_096 : prng.int(1, 256) * mib));
    const sum = (count: number): number => sizes.slice(0, count).reduce((total, size) => total + size, 0);
    const predicted = predictBlobCopies(toBlobs(sizes));
    if (predicted < sum(Math.floor((sizes.length + 4) / 4)) || predicted > sum(sizes.length)) wrong.push(sizes);
  }
  t.strictSame(wrong, []);
});

t.test('large files count before they are among the oldest', async (t) => {
  const sizes = [...new Array<number>(12).fill(4_096), ...new Array<number>(4).fill(256 * mib)];
  t.ok(predictBlobCopies(toBlobs(sizes)) >= 512 * mib);
});

t.test('equal files need little more than a quarter', async (t) => {
  const predicted = predictBlobCopies(toBlobs(new Array<number>(400).fill(256 * mib)));
  t.ok(predicted >= 100 * 256 * mib && predicted <= 110 * 256 * mib, String(predicted));
});

t.test('hidden bytes are what was released, less what compactions and pushes have found', async (t) => {
  const table = (number: number, level: number, bytes: number): ListedTable => {
    return { number, level, bytes, firstKeyHex: '61', lastKeyHex: '7A', oldestBlob: 0 };
  };
  const list = (...tables: ListedTable[]): FileList => ({ tables, blobs: [] });
  const hidden = new HiddenBytes(list(table(1, 6, 1_000)));
  hidden.update(list(table(2, 0, 300), table(1, 6, 1_000)), 400);
  t.equal(hidden.bytes, 400, 'a flush finds nothing');
  hidden.update(list(table(4, 0, 100), table(3, 6, 1_000)), 500);
  t.equal(hidden.bytes, 200, 'a compaction is noticed beside a flush');
  const { mark } = hidden;
  hidden.update(list(table(4, 0, 100), table(3, 6, 1_000)), 550);
  hidden.notePushed(mark);
  t.equal(hidden.bytes, 50, 'a push leaves what was released after its start');
  hidden.update(list(table(5, 6, 1_100)), 9_000);
  t.equal(hidden.bytes, 1_100, 'the files cannot hide more than they hold');
});
