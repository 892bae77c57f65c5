import { formatKey } from '../../../model/text_form/keys.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import { hasErrorCode, SkerryError } from '../../errors.js';
import { toExpiryOptions } from '../../kv/atomic.js';
import { codecs } from '../../kv/codecs.js';
import type { Key } from '../../kv/key_codec.js';
import type { Catalog } from './catalog.js';
import { findOtherOwner } from './document_writes.js';
import {
  decodeReference,
  encodeReference,
  findTtlMs,
  type Layout,
  leaseMarker,
  type StoredIndex,
  toEntryTtlMs,
} from './layout.js';
import type { BuildOptions, IndexViolation, VerifyOptions, VerifyResult } from './types.js';

/*
 * Builds and verifies indexes, with one transaction for each batch of keys. A batch does not lock its range,
 * because the writers maintain an index from the moment at which it is defined.
 */

const batchKeysMax = 200;
const batchBytesTarget = 4 * 1024 * 1024;
const violationsMax = 100;
const violationsInMessageMax = 3;

/** `after` is the last key that has been processed, in base64, or is empty at the start. */
interface Position {
  readonly after: string;
  readonly documents: number;
}

interface Batch {
  readonly layout: Layout;
  readonly transaction: RawTransaction;
  readonly index: StoredIndex;
  readonly keys: readonly Buffer[];
  readonly repair: boolean;
}

interface Findings {
  readonly count: number;
  readonly violations: readonly IndexViolation[];
}

const start: Position = { after: '', documents: 0 };

/** Completes an index. Any number of processes may do so at once. It drops the index if that is impossible. */
export async function buildIndex(
  catalog: Catalog,
  index: StoredIndex,
  { onProgress, ...options }: BuildOptions,
): Promise<void> {
  const violations: IndexViolation[] = [];
  // The stored position never passes a violation, but this build goes on to name the others.
  let own: Position | null = null;
  while (violations.length < violationsMax) {
    const { value } = await catalog.layout.documents.client.transaction(
      (transaction) => buildBatch(catalog, transaction, index, own),
      { ...options, keys: [catalog.progressKey(index.id)] },
    );
    if (value === null) break;
    if (violations.push(...value.violations) > 0) own = value.position;
    onProgress?.({ index: index.name, documents: value.position.documents });
  }
  if (violations.length === 0) return;
  await catalog.drop(({ id, state }) => id === index.id && state === 'building', options);
  throw buildError(catalog.layout, index, violations.slice(0, violationsMax));
}

/** Returns null at the end. */
async function buildBatch(
  catalog: Catalog,
  transaction: RawTransaction,
  index: StoredIndex,
  own: Position | null,
): Promise<(Findings & { readonly position: Position }) | null> {
  const { layout } = catalog;
  const key = catalog.progressKey(index.id);
  const [row = null, stored = null] = await transaction.getEntries([catalog.key, key]);
  const definition = catalog.decode(row);
  if (own !== null && !definition.indexes.some(({ id }) => id === index.id)) return null;
  if (catalog.find(definition, index.name, index.id).state === 'ready') return null;
  const from = own ?? (stored === null ? start : (codecs.json.decode(stored.value) as Position));
  const { keys, position } = await listBatch(transaction, layout.documents.keys.encodePrefix([]), from);
  if (keys.length === 0 && own === null) {
    const indexes = definition.indexes.map((one): StoredIndex =>
      one.id === index.id ? { ...one, state: 'ready' } : one,
    );
    catalog.write(transaction, { ...definition, indexes });
    transaction.add({ type: 'delete', key });
  }
  if (keys.length === 0) return null;
  const findings = await addMissing({ layout, transaction, index, keys, repair: true });
  if (own === null && findings.violations.length === 0) {
    transaction.add({ type: 'set', key, tag: codecs.json.tag, value: codecs.json.encode(position) });
  }
  return { ...findings, position };
}

export async function verifyIndexes(
  catalog: Catalog,
  indexes: readonly StoredIndex[],
  { onProgress, repair = true, ...options }: VerifyOptions,
): Promise<VerifyResult> {
  const { layout } = catalog;
  const result = { missing: 0, stale: 0, violations: [] as IndexViolation[] };
  const pass = async (index: StoredIndex, kind: 'missing' | 'stale', prefix: Buffer): Promise<void> => {
    for (let from = start; ;) {
      const { value } = await layout.documents.client.transaction(async (transaction) => {
        catalog.find(await catalog.read(transaction), index.name, index.id);
        const { keys, position } = await listBatch(transaction, prefix, from);
        const visit = kind === 'stale' ? removeStale : addMissing;
        return keys.length === 0 ? null : { position, ...(await visit({ layout, transaction, index, keys, repair })) };
      }, options);
      if (value === null) return;
      from = value.position;
      result[kind] += value.count;
      result.violations.push(...value.violations.slice(0, violationsMax - result.violations.length));
      if (kind === 'missing') onProgress?.({ index: index.name, documents: from.documents });
    }
  };
  for (const index of indexes) {
    await pass(index, 'stale', layout.keys.encodePrefix([index.id]));
    await pass(index, 'missing', layout.documents.keys.encodePrefix([]));
  }
  if (repair) await catalog.drop(() => false, options);
  return result;
}

async function listBatch(
  transaction: RawTransaction,
  prefix: Buffer,
  from: Position,
): Promise<{ readonly keys: Buffer[]; readonly position: Position }> {
  const after = from.after === '' ? undefined : Buffer.from(from.after, 'base64');
  const keys: Buffer[] = [];
  let bytes = 0;
  for await (const { key, value } of transaction.scan({ prefix, after, limit: batchKeysMax, validate: false })) {
    keys.push(key);
    if ((bytes += value.length) >= batchBytesTarget) break;
  }
  return { keys, position: { after: keys.at(-1)?.toString('base64') ?? '', documents: from.documents + keys.length } };
}

async function addMissing({ layout, transaction, index, keys, repair }: Batch): Promise<Findings> {
  const violations: IndexViolation[] = [];
  const wanted: { key: Key; row: DecodedRow; entryKey: Buffer; marker: Buffer | null }[] = [];
  const rows = await transaction.getEntries(keys);
  for (const [at, encoded] of keys.entries()) {
    const [key, row = null] = [layout.documents.keys.decode(encoded), rows[at]];
    if (row === null) continue;
    try {
      const entryKey = layout.encodeEntryKey(index, key, layout.decode(key, row));
      const marker = row.expiresAtMs === 0 ? null : layout.keys.encode(leaseMarker(key));
      if (entryKey !== null) wanted.push({ key, row, entryKey, marker });
    } catch (error) {
      if (!hasErrorCode(error, 'INVALID_ARGUMENT')) throw error;
      violations.push({ index: index.name, key, duplicateOf: null });
    }
  }
  await transaction.prefetch(
    wanted.flatMap(({ entryKey, marker }) => (marker === null ? [entryKey] : [entryKey, marker])),
  );
  let count = 0;
  for (const { key, row, entryKey, marker } of wanted) {
    const isLeased = marker !== null && (await transaction.getEntry(marker)) !== null;
    const [entry, value] = [await transaction.getEntry(entryKey), encodeReference(key)];
    if (entry?.value.equals(value) === true && (isLeased || findEndMs(entry) >= findEndMs(row))) continue;
    const duplicateOf = entry === null ? null : await findOtherOwner(layout, transaction, index, entryKey, key);
    if (duplicateOf !== null) {
      violations.push({ index: index.name, key, duplicateOf });
      continue;
    }
    count++;
    const expiry = toExpiryOptions(isLeased ? undefined : toEntryTtlMs(findTtlMs(row)));
    if (repair) transaction.add({ type: 'set', key: entryKey, value, ...expiry });
  }
  return { count, violations };
}

async function removeStale({ layout, transaction, index, keys, repair }: Batch): Promise<Findings> {
  const entries = await transaction.getEntries(keys);
  const toDocumentKey = (entry: DecodedRow): Buffer => layout.documents.keys.encode(decodeReference(entry));
  await transaction.prefetch(entries.flatMap((entry) => (entry === null ? [] : [toDocumentKey(entry)])));
  let count = 0;
  for (const [at, key] of keys.entries()) {
    const entry = entries[at] ?? null;
    if (entry === null) continue;
    const row = await transaction.getEntry(toDocumentKey(entry));
    if (layout.findEntryKey(index, decodeReference(entry), row)?.equals(key) === true) continue;
    // An entry that expires is meant to outlive its document.
    if (entry.expiresAtMs === 0) count++;
    if (repair) transaction.add({ type: 'delete', key });
  }
  return { count, violations: [] };
}

function findEndMs({ expiresAtMs }: DecodedRow): number {
  return expiresAtMs === 0 ? Infinity : expiresAtMs;
}

function buildError(layout: Layout, { name }: StoredIndex, violations: readonly IndexViolation[]): SkerryError {
  const show = (key: Key): string => formatKey(layout.documents.keys.encode(key));
  const causes = violations
    .slice(0, violationsInMessageMax)
    .map(({ key, duplicateOf }) =>
      duplicateOf === null
        ? `${show(key)} has a value that cannot be indexed`
        : `${show(key)} duplicates ${show(duplicateOf)}`,
    );
  const remedy = 'change the documents in details.violations, and call collection() again';
  const hasDuplicate = violations.some(({ duplicateOf }) => duplicateOf !== null);
  const message = `${layout.describe(name)} was not built, because ${causes.join(', and ')}: ${remedy}`;
  return new SkerryError(hasDuplicate ? 'ALREADY_EXISTS' : 'FAILED_PRECONDITION', message, {
    details: { reason: 'INDEX_BUILD_FAILED', index: name, violations },
  });
}
