import t from 'tap';
import { decodeEdits, encodeEdits } from '../../../src/storage/rocksdb/manifest_log.js';

t.test('edits survive at every distance from the end of a block, and an unfinished one is ignored', (t) => {
  for (let bytes = 32_752; bytes <= 32_762; bytes++) {
    const edits = [Buffer.alloc(bytes, 1), Buffer.alloc(70_000, 2), Buffer.alloc(9, 3)];
    const decoded = decodeEdits(encodeEdits(edits).subarray(0, -1));
    t.strictSame(
      decoded.map((edit, at) => edits[at]?.equals(edit)),
      [true, true],
    );
  }
  t.end();
});

t.test('a corrupt edit does not get a new checksum', (t) => {
  t.throws(() => decodeEdits(encodeEdits([Buffer.from('edit')]).fill(1, 8)), /corrupt at byte 0/);
  t.end();
});
