import type { OperationOptions } from '../../core/arguments.js';
import type { KeyEntry } from '../../core/raw_types.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import { hasErrorCode } from '../../errors.js';
import { codecs } from '../../kv/codecs.js';
import { batchBytesTarget, batchKeysMax, findExtent, listBatch, type PassPosition, start } from './batches.js';
import type { CollectionCatalog } from './catalog.js';
import { type CollectionDefinition, replaceReading } from './definition.js';
import type { IndexReading, StoredIndex } from './layout.js';
import { addMissing, buildIndexes, expiresSoon, runBatch } from './maintenance.js';
import { PendingMarks } from './pending_marks.js';
import type { BuildOptions } from './types.js';
import { findGap, findUniqueGap } from './unindexed.js';

/*
 * Closes the gaps of indexes (unindexed.ts) in transactions of its own. A call is right without this, but would have
 * to read the documents of the gap each time.
 */

/** A reading stops looking for marks at most this often, because that conflicts with all writers. */
const pendingMsMin = 60_000;
/** A call reads this many marked documents in less time than a transaction needs to index them. */
const toleratedMarksMax = 16;
/** A transaction that read more might expire, so its call helps to index them. */
const readableMarksMax = 4_096;
/** The errors of a program that can read, but not write. */
const refusals = ['PERMISSION_DENIED', 'DISK_FULL', 'QUOTA_EXCEEDED'] as const;

/** Ends the attempt of a write, so that it can catch up first. */
class GapFound extends Error {}

const restartableAttempts = new WeakSet<RawTransaction>();

/** Registers and builds what these indexes lack. A program that cannot write goes on without it. */
export async function catchUp(
  catalog: CollectionCatalog,
  definition: CollectionDefinition,
  names: readonly string[],
  { build = true, ...options }: BuildOptions & { readonly build?: boolean },
): Promise<void> {
  const { timeoutMs, deadline, signal } = options;
  for (const name of names) catalog.catchingUp.add(name);
  try {
    const registered = await catalog.registerMissing(definition, names, { timeoutMs, deadline, signal });
    if (!build) return;
    const lost = names.filter((name) => catalog.isLost(registered, name));
    await buildIndexes(catalog, registered, lost, options);
    for (const index of registered.indexes.filter(({ name }) => names.includes(name))) {
      const reading = catalog.findReading(index);
      if (reading?.state === 'building') await buildReading(catalog, index, reading, options);
      if (reading?.pendingSinceMs === undefined) continue;
      await indexMarked(catalog, reading, { timeoutMs, deadline, signal });
    }
  } catch (error) {
    if (!refusals.some((code) => hasErrorCode(error, code))) throw error;
  } finally {
    for (const name of names) {
      catalog.catchingUp.delete(name);
      catalog.marksRead.delete(name);
    }
  }
}

export function hasGap(catalog: CollectionCatalog, definition: CollectionDefinition, name: string): boolean {
  if (catalog.isLost(definition, name)) return true;
  const index = definition.indexes.find((one) => one.name === name);
  return index?.state === 'ready' && findGap(catalog, definition, index) !== 'none';
}

/** Concurrent calls that all indexed the same marks would conflict, so the others read past the one that does. */
export function needsCatchUp(catalog: CollectionCatalog, definition: CollectionDefinition, name: string): boolean {
  if (!hasGap(catalog, definition, name)) return false;
  const index = definition.indexes.find((one) => one.name === name);
  const gap = index === undefined ? 'any' : findGap(catalog, definition, index);
  if (typeof gap === 'string') return true;
  const marks = catalog.marksRead.get(name) ?? 0;
  return catalog.catchingUp.has(name) ? marks > readableMarksMax : marks > toleratedMarksMax || isDue(catalog, gap);
}

function isDue({ layout }: CollectionCatalog, { pendingSinceMs = Infinity }: IndexReading): boolean {
  return layout.documents.client.clusterTimeMs() - pendingSinceMs >= pendingMsMin;
}

function listGapsOfWrites(catalog: CollectionCatalog, definition: CollectionDefinition): string[] {
  const unique = definition.indexes.filter((index) => findUniqueGap(catalog, definition, index) !== 'none');
  const due = unique.map(({ name }) => name).filter((name) => needsCatchUp(catalog, definition, name));
  return [...catalog.listLost(definition), ...due];
}

/** Runs a write that has its own transaction. `commit` must call `begin` in each attempt. */
export async function commitCaughtUp<T>(
  catalog: CollectionCatalog,
  { timeoutMs, deadline, signal }: OperationOptions,
  commit: (begin: (raw: RawTransaction) => void) => Promise<T>,
): Promise<T> {
  if (listGapsOfWrites(catalog, catalog.last).length === 0) {
    try {
      return await commit((raw) => restartableAttempts.add(raw));
    } catch (error) {
      if (!(error instanceof GapFound)) throw error;
    }
  }
  const options = { timeoutMs, deadline, signal };
  const definition = await catalog.readLatest(options);
  await catchUp(catalog, definition, listGapsOfWrites(catalog, definition), options);
  return commit(() => undefined);
}

/** Restarts an attempt of commitCaughtUp() that has found a gap. */
export function restartAtGap(catalog: CollectionCatalog, definition: CollectionDefinition, raw: RawTransaction): void {
  if (restartableAttempts.has(raw) && listGapsOfWrites(catalog, definition).length > 0) throw new GapFound();
}

/** Returns null if the reading has been dropped, or has got another id. */
async function readReading(
  catalog: CollectionCatalog,
  transaction: RawTransaction,
  id: number,
): Promise<{ definition: CollectionDefinition; index: StoredIndex; reading: IndexReading } | null> {
  const definition = await catalog.read(transaction);
  for (const index of definition.indexes) {
    const reading = catalog.findReading(index);
    // Like a build, a pass of a reading must not validate the documents that are about to expire.
    if (reading?.id === id) return { definition, index: { ...index, state: 'building' }, reading };
  }
  return null;
}

/** The index is already in use, so a duplicate does not fail this build, but keeps a mark. */
async function buildReading(
  catalog: CollectionCatalog,
  { name }: StoredIndex,
  { id }: IndexReading,
  { onProgress, ...options }: BuildOptions,
): Promise<void> {
  const { layout } = catalog;
  const key = catalog.progressKey(id);
  const extent = await findExtent(layout, layout.documents.keys, options);
  const buildBatch = async (transaction: RawTransaction): Promise<PassPosition | null> => {
    const [found, stored] = await Promise.all([readReading(catalog, transaction, id), transaction.getEntry(key)]);
    if (found?.reading.state !== 'building') return null;
    const { definition, index, reading } = found;
    const from = stored === null ? start : (codecs.json.decode(stored.value) as PassPosition);
    const batch = await listBatch(transaction, extent, from);
    if (batch === null) {
      catalog.write(transaction, replaceReading(definition, id, { ...reading, state: 'ready' }));
      transaction.add({ type: 'delete', key });
      return null;
    }
    const marks = new PendingMarks(catalog, definition);
    const { violations } = await addMissing({ layout, transaction, index, rows: batch.rows, repair: true, marks });
    for (const one of violations) if (one.duplicateOf !== null) marks.markDuplicate(index, one.key);
    marks.addTo(transaction, definition);
    transaction.add({ type: 'set', key, tag: codecs.json.tag, value: codecs.json.encode(batch.position) });
    return batch.position;
  };
  for (;;) {
    const position = await runBatch(layout, buildBatch, { ...options, keys: [key] });
    if (position === null) break;
    onProgress?.({ index: name, documents: position.documents });
  }
  if (catalog.last.dropped.length > 0) await catalog.drop(() => false, options);
}

/** Replaces the marks that exist now by entries, except those of duplicates. */
async function indexMarked(
  catalog: CollectionCatalog,
  reading: IndexReading,
  options: OperationOptions,
): Promise<void> {
  const { layout } = catalog;
  const { client } = layout.documents;
  const request = { prefix: layout.marksOf(reading).encodePrefix([]), keysOnly: true, fullScan: true };
  const marked: Buffer[] = [];
  for await (const mark of client.scan({ ...options, ...request })) {
    // Its document has expired.
    if (!expiresSoon(layout, mark)) marked.push(mark.key);
  }
  while (marked.length > 0) {
    const keys = marked.slice(0, batchKeysMax);
    marked.splice(0, await runBatch(layout, (transaction) => indexBatch(catalog, transaction, reading, keys), options));
  }
  if (!isDue(catalog, reading)) return;
  const renew = async (transaction: RawTransaction): Promise<void> => {
    const found = await readReading(catalog, transaction, reading.id);
    if (found === null || !isDue(catalog, found.reading)) return;
    const { definition } = found;
    const { done } = await transaction.scan({ ...request, limit: 1 }).next();
    // The new id tells a lookup that has missed the marks to start again.
    const change =
      done === true ? { id: definition.nextId, pendingSinceMs: undefined } : { pendingSinceMs: client.clusterTimeMs() };
    const next = replaceReading(definition, reading.id, { ...found.reading, ...change });
    catalog.write(transaction, { ...next, nextId: definition.nextId + 1 });
  };
  await runBatch(layout, renew, options);
}

/** Returns the number of marks that it has dealt with. */
async function indexBatch(
  catalog: CollectionCatalog,
  transaction: RawTransaction,
  reading: IndexReading,
  markKeys: readonly Buffer[],
): Promise<number> {
  const { layout } = catalog;
  const found = await readReading(catalog, transaction, reading.id);
  if (found === null) return Infinity;
  const { definition, index } = found;
  // A write that changes a document after this read also changes its mark.
  await transaction.getEntries(markKeys);
  const keys = markKeys.map((key) => layout.marksOf(reading).decode(key));
  const documents = await transaction.getEntries(
    keys.map((key) => layout.documents.keys.encode(key)),
    { validate: false },
  );
  const marks = new PendingMarks(catalog, definition);
  const rows: KeyEntry[] = [];
  const taken = new Map<string, (typeof keys)[number]>();
  let bytes = 0;
  for (const [at, key] of keys.entries()) {
    const [row = null, encoded] = [documents[at], layout.documents.keys.encode(key)];
    taken.set(encoded.toString('latin1'), key);
    if (row !== null) rows.push({ ...row, key: encoded });
    if ((bytes += row?.value.length ?? 0) >= batchBytesTarget) break;
  }
  const count = taken.size;
  const { violations } = await addMissing({ layout, transaction, index, rows, repair: true, marks, isMarked: true });
  for (const { key, duplicateOf } of violations) {
    if (duplicateOf !== null) taken.delete(layout.documents.keys.encode(key).toString('latin1'));
  }
  for (const key of taken.values()) marks.unmark(index, key, false);
  marks.addTo(transaction, definition);
  return count;
}
