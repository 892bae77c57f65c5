import { randomBytes } from 'node:crypto';
import { crc32 } from 'node:zlib';
import t from 'tap';
import { createFastCrc32 } from '../../../src/storage/accelerator/fast_crc32.js';
import { loadFastCrc32 } from '../../../src/storage/open_engine.js';
import { createRandom } from '../../support/random.js';
import { skip } from './availability.js';

const pool = randomBytes(1 << 20);

void t.test('the fast CRC-32 equals that of zlib, for every remainder and alignment', { skip }, async (t) => {
  const fast = loadFastCrc32();
  const random = createRandom();
  const nearThreshold = Array.from({ length: 200 }, (_, n) => 4_050 + n);
  const lengths = [0, 1, 63, 64, ...nearThreshold, ...Array.from({ length: 100 }, () => random.int(0, 1 << 19))];
  const differs = (bytes: Buffer): boolean => fast(bytes) !== crc32(bytes);
  const wrong = lengths.filter((length) => differs(pool.subarray(random.int(0, 63)).subarray(0, length)));
  t.strictSame(wrong, []);
  t.notOk([0, 0xff].some((byte) => differs(Buffer.alloc(10_000, byte))));
});

void t.test('a processor without carry-less multiplication gets the same result', async (t) => {
  t.equal(createFastCrc32({ foldCrc: () => undefined })(pool), crc32(pool));
});
