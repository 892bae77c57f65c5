import * as fc from 'fast-check';
import t from 'tap';
import type { LogBatch, LoggedChange } from '../../../src/client/index.js';
import { extendLineage, findFork, type SourceLog, startLineage } from '../../../src/tools/mirror/lineage.js';
import { firstSeed } from '../../support/seeds.js';

const row = Buffer.alloc(50_000);
const set = (revision: number): LoggedChange => ({ type: 'set', revision, key: Buffer.from(`k${revision}`), row });

/** A log that returns one revision per batch, and counts the changes that were read. */
function logOf(changes: readonly LoggedChange[], availableAfter = 0): SourceLog & { changesRead: number } {
  const log = {
    availableAfter,
    changesRead: 0,
    timeline: null,
    async *read(after: number, upTo: number): AsyncGenerator<LogBatch> {
      if (after >= upTo) return;
      if (after < availableAfter) throw new Error('the cursor has expired');
      for (const resolved of new Set(changes.map(({ revision }) => revision))) {
        if (resolved <= after || resolved > upTo) continue;
        log.changesRead++;
        yield await Promise.resolve({ changes: changes.filter(({ revision }) => revision === resolved), resolved });
      }
      yield { changes: [], resolved: upTo };
    },
  };
  return log;
}

t.test('a lineage finds and bounds every rollback, and no other fork', async (t) => {
  const upTo = 2_000;
  const revisions = fc.uniqueArray(fc.integer({ min: 1, max: upTo }), { maxLength: 60, size: 'max' });
  const point = fc.integer({ min: 0, max: upTo });
  const property = fc.property(revisions, point, point, point, async (unsorted, copiedAt, rolledBackTo, trimmed) => {
    const changes = unsorted.sort((a, b) => a - b).map(set);
    let lineage = await startLineage(logOf(changes), copiedAt, false);
    for await (const batch of logOf(changes).read(copiedAt, upTo)) lineage = extendLineage(lineage, batch);
    if ((await findFork(logOf([...changes, set(upTo + 1)], trimmed), lineage)) !== null) return false;
    const kept = changes.filter(({ revision }) => revision <= rolledBackTo);
    const fork = await findFork(logOf([...kept, set(upTo + 1)], Math.min(trimmed, rolledBackTo)), lineage);
    const firstLost = changes[kept.length]?.revision;
    return firstLost === undefined ? fork === null : fork !== null && fork.after < firstLost && firstLost <= fork.upTo;
  });
  await t.resolves(fc.assert(property, { numRuns: 300, seed: firstSeed }));
});

t.test('a long log is neither read whole nor remembered whole', async (t) => {
  const changes = Array.from({ length: 1_000 }, (_, at) => set(at + 1));
  const log = logOf(changes);
  let lineage = await startLineage(log, 1_000_000, false);
  t.equal(lineage.marks.at(-1)?.revision, 1_000);
  t.ok(log.changesRead < 200, `${log.changesRead} changes`);
  lineage = await startLineage(log, 0, false);
  for (const change of changes) lineage = extendLineage(lineage, { changes: [change], resolved: change.revision });
  log.changesRead = 0;
  t.equal(await findFork(log, lineage), null);
  t.ok(lineage.marks.length < 10 && log.changesRead < 100, `${lineage.marks.length} marks, ${log.changesRead} changes`);
});

t.test('a range deletion that a split has divided is the same change', async (t) => {
  const range = (start: string, end: string): LoggedChange => ({
    type: 'deleteRange',
    revision: 5,
    key: Buffer.from(start),
    endKey: Buffer.from(end),
  });
  const lineage = await startLineage(logOf([range('a', 'z')]), 9, false);
  t.equal(await findFork(logOf([range('a', 'm'), range('m', 'z')]), lineage), null);
  t.strictSame(await findFork(logOf([]), lineage), { after: 0, upTo: 5 });
});
