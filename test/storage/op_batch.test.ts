import t from 'tap';
import * as fc from 'fast-check';
import { must } from '../../src/base/assert.js';
import { deleteOp, OpBatch, putOp, RowSlabs, visitAll, type VisitOp, visitNewest } from '../../src/storage/op_batch.js';

type Rows = Map<string, string>;

/** Returns the rows that result from the visited operations, and the number of operations. */
function left(visit: (each: VisitOp) => void): { rows: Rows; count: number } {
  const rows: Rows = new Map();
  let count = 0;
  visit((kind, key, value) => {
    count++;
    if (kind === putOp) rows.set(key.toString('latin1'), value.toString('latin1'));
    else if (kind === deleteOp) rows.delete(key.toString('latin1'));
  });
  return { rows, count };
}

const operation = fc.record({
  batch: fc.nat(2),
  // Short keys have no rank, and many of the longer keys share a rank.
  key: fc.oneof(
    fc.integer({ min: 1, max: 9 }).map(String),
    fc.nat(40).map((n) => `shard${String(n % 7)}00-${String(n)}`),
  ),
  // The largest values get their own buffer.
  size: fc.option(fc.oneof(fc.nat(60), fc.constant(700)), { nil: null }),
  ends: fc.integer({ min: 0, max: 20 }).map((n) => n === 0),
});

void t.test('visiting a batch in key order gives the same rows, even when slabs are reused', async (t) => {
  await fc.assert(
    fc.property(fc.array(operation, { maxLength: 400 }), (operations) => {
      const slabs = new RowSlabs(1024, false);
      const open = [0, 1, 2].map(() => ({ batch: new OpBatch(slabs), model: new Map<string, string>() }));
      const finish = (at: number): void => {
        const { batch, model } = must(open[at], 'a batch');
        const all = left((each) => visitAll(batch.packed, each));
        const newest = left((each) => visitNewest(batch.packed, each));
        t.strictSame([...all.rows].sort(), [...model].sort());
        t.strictSame([...newest.rows].sort(), [...model].sort());
        t.ok(newest.count <= all.count);
        batch.release();
        open[at] = { batch: new OpBatch(slabs), model: new Map() };
      };
      operations.forEach(({ batch: at, key, size, ends }, i) => {
        const { batch, model } = must(open[at], 'a batch');
        if (size === null) {
          batch.delete(Buffer.from(key));
          model.delete(key);
        } else {
          const value = String.fromCharCode(i % 256).repeat(size);
          batch.put(Buffer.from(key), Buffer.from(value, 'latin1'));
          model.set(key, value);
        }
        if (ends) finish(at);
      });
      for (const at of open.keys()) finish(at);
    }),
  );
});

void t.test('visitNewest() skips the overwritten puts of a key', (t) => {
  const batch = new OpBatch(new RowSlabs(1024, false));
  for (let i = 0; i < 100; i++) batch.put(Buffer.from('shard-one-key'), Buffer.from(String(i)));
  t.strictSame(
    left((each) => visitNewest(batch.packed, each)),
    { rows: new Map([['shard-one-key', '99']]), count: 1 },
  );
  t.end();
});
