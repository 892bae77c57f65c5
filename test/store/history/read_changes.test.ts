import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import t from 'tap';
import { hasPrefix, inRange, noKey, partitioningHash, tokenBytes } from '../../../src/model/encoded_key.js';
import { Shard } from '../../../src/gen/skerry/v1/meta.js';
import type { Engine, Row } from '../../../src/storage/engine.js';
import { keyAtPosition, positionHeadBytes } from '../../../store/history/log_rows.js';
import { type ChangePage, type ChangeQuery, readChanges } from '../../../store/history/read_changes.js';

const lastRevision = 4;
const streams = [1, 2].map((shardId) => ({ shardId, after: 0, upTo: lastRevision }));
/** Two tokens with three keys each. */
const keys: Buffer[] = [1, 2].flatMap((token) =>
  [1, 2, 3].map((name) => Buffer.of(...Buffer.alloc(tokenBytes, token), name)),
);
const key = fc.constantFrom(...keys);

const row = fc
  .record({ revision: fc.integer({ min: 1, max: lastRevision }), order: fc.nat(3), ends: fc.tuple(key, key) })
  .map(({ revision, order, ends }): Row => {
    const [first = noKey, last = noKey] = ends.toSorted((a, b) => a.compare(b));
    const position = Buffer.of(0, 0, 0, 0, 0, 0, 0, revision, order, ...first);
    // A row with an odd order deletes the keys from its own up to its value.
    return { key: keyAtPosition(1, 1 + (keys.indexOf(first) % 2), position), value: Buffer.of(...last, 0) };
  });

function engineWith(rows: readonly Row[], rowsPerScan: number): Pick<Engine, 'scan'> {
  const sorted = rows.toSorted((a, b) => a.key.compare(b.key));
  return {
    scan: ({ start, end }) => {
      const found = sorted.filter(({ key }) => inRange(key, start, end));
      return Promise.resolve({ rows: found.slice(0, rowsPerScan), more: found.length > rowsPerScan });
    },
  };
}

async function readPages(engine: Pick<Engine, 'scan'>, span: Omit<ChangeQuery, 'after' | 'position'>) {
  const shard = Shard.create({ keyspaceId: 1, partitioning: partitioningHash });
  const pages: ChangePage[] = [];
  do {
    const { resolved: after = 0, position = noKey } = pages.at(-1) ?? {};
    pages.push(await readChanges(engine, shard, streams, { ...span, after, position: Buffer.from(position) }));
  } while (pages.at(-1)?.more === true && pages.length < 100);
  return pages;
}

t.test('pages of any size have all changes of a span, and their positions name no key outside it', async (t) => {
  const input = fc.record({
    rows: fc.uniqueArray(row, { selector: ({ key }) => key.toString('hex'), maxLength: 30, size: 'max' }),
    rowsPerScan: fc.integer({ min: 1, max: 4 }),
    ends: fc.tuple(key, key),
    prefix: fc.constantFrom(noKey, Buffer.of(2)),
  });
  let positions = 0;
  await fc.assert(
    fc.property(input, async ({ rows, rowsPerScan, ends, prefix }) => {
      const [startKey = noKey, last = noKey] = ends.toSorted((a, b) => a.compare(b));
      const span = { startKey, endKey: Buffer.of(...last, 0), prefix, upTo: lastRevision, pageBytes: 1 };
      const pages = await readPages(engineWith(rows, rowsPerScan), span);
      const [whole] = await readPages(engineWith(rows, Infinity), span);
      assert.deepEqual(
        pages.flatMap(({ changes }) => changes),
        whole?.changes,
      );
      assert.equal(pages.at(-1)?.resolved, lastRevision);
      for (const { position } of pages.filter(({ position }) => position.length > 0)) {
        const named = Buffer.from(position).subarray(positionHeadBytes);
        assert.ok(inRange(named, span.startKey, span.endKey) && hasPrefix(named.subarray(tokenBytes), prefix));
        positions++;
      }
    }),
    { numRuns: 1_000 },
  );
  t.ok(positions > 100, `${positions} pages ended within a revision`);
});
