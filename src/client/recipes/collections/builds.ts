import { must } from '../../../base/assert.js';
import { formatKey } from '../../../model/text_form/keys.js';
import { isMirrorRejection } from '../../core/history/mirror_access.js';
import type { RawTransaction } from '../../core/transactions/raw_transaction.js';
import { hasErrorCode, SkerryError } from '../../errors.js';
import { codecs } from '../../kv/codecs.js';
import type { Key } from '../../kv/key_codec.js';
import { type Extent, findExtent, listBatch, type PassPosition, start } from './batches.js';
import { type CollectionCatalog, toComplete } from './catalog.js';
import { type CollectionDefinition, replaceIndex, type StoredIndex, withEmptyIndex } from './definition.js';
import { normalizeDocuments } from './normalize.js';
import type { BuildOptions, IndexViolation } from './types.js';
import { addMissing, type Batch, type Findings, runBatch, violationsMax } from './missing_entries.js';

/* Opens a collection, and runs the passes over its documents that complete its indexes. */

const violationsInMessageMax = 3;
/** An index is not found if its build has failed in another process. */
const reasonsOfOneIndex: ReadonlySet<unknown> = new Set(['INDEX_BUILD_FAILED', 'INDEX_NOT_FOUND']);

/** Stores what a program declares, guards the documents, and completes the indexes. */
export async function openIndexes(
  catalog: CollectionCatalog,
  { build, mustWrite, onProgress, ...options }: BuildOptions & { readonly build: boolean; readonly mustWrite: boolean },
): Promise<void> {
  const declared = [...catalog.declared.keys()];
  try {
    let definition = await catalog.register(options);
    if (definition.isGuarded !== true && definition.indexes.length > 0) definition = await catalog.guard(options);
    definition = await normalizeDocuments(catalog, definition, options);
    // Programs rely on an inherited or a ready index, although they may never build one.
    const isDue = ({ name, state, isInherited = false }: StoredIndex): boolean =>
      isInherited || (build && (state === 'ready' || declared.includes(name)));
    const names = definition.indexes.filter(isDue).map(({ name }) => name);
    await buildIndexes(catalog, definition, names, { ...options, onProgress });
    await catalog.deleteDropped(catalog.last, options);
    catalog.incarnation = definition.incarnation;
  } catch (error) {
    // A program that can only read uses the indexes as they are.
    const isRefused =
      hasErrorCode(error, 'PERMISSION_DENIED', 'DISK_FULL', 'QUOTA_EXCEEDED') || isMirrorRejection(error);
    const { indexes, incarnation, nextId } = catalog.last;
    const isUsable = (name: string): boolean =>
      indexes.some((one) => one.name === name && (!build || one.state === 'ready'));
    if (mustWrite || !isRefused || nextId === 1 || !declared.every(isUsable)) throw error;
    catalog.incarnation = incarnation;
  }
}

/** Completes the named indexes. An impossible one does not hold up the others, whose writers it would restrict. */
export async function buildIndexes(
  catalog: CollectionCatalog,
  definition: CollectionDefinition,
  names: readonly string[],
  options: BuildOptions,
): Promise<void> {
  let failure: SkerryError | undefined;
  for (const name of names) {
    try {
      // Another process may finish the pass, or restart it.
      for (let known = definition; catalog.find(known, name).pass !== undefined;) {
        await runPass(catalog, known, catalog.find(known, name), options);
        known = await catalog.readStored(options);
      }
    } catch (error) {
      if (!(error instanceof SkerryError) || !reasonsOfOneIndex.has(error.details['reason'])) throw error;
      failure ??= error;
    }
  }
  if (failure !== undefined) throw failure;
}

/** Any number of processes may run a pass at once. */
async function runPass(
  catalog: CollectionCatalog,
  { incarnation }: CollectionDefinition,
  index: StoredIndex,
  { onProgress, ...options }: BuildOptions,
): Promise<void> {
  const { layout } = catalog;
  const passId = must(index.pass, 'the pass of the index').id;
  const isCurrent = (definition: CollectionDefinition): boolean =>
    definition.incarnation === incarnation && definition.indexes.some(({ pass }) => pass?.id === passId);
  const violations: IndexViolation[] = [];
  const extent = await findExtent(layout, layout.documents.keys, options);
  // The stored position never passes a violation, but this pass goes on to name the others.
  let own: PassPosition | null = null;
  while (violations.length < (index.isInherited === true ? 1 : violationsMax)) {
    const from: PassPosition | null = own;
    const runNext = async (transaction: RawTransaction): ReturnType<typeof buildBatch> => {
      await transaction.prefetch([catalog.key, catalog.progressKey(passId)]);
      const definition = await catalog.read(transaction);
      if (!isCurrent(definition)) return null;
      return buildBatch({ catalog, transaction, definition, index, rows: [], repair: true }, passId, extent, from);
    };
    const value = await runBatch(layout, runNext, { ...options, keys: [catalog.progressKey(passId)] });
    if (value === null) break;
    if (violations.push(...value.violations) > 0) own = value.position;
    onProgress?.({ index: index.name, documents: value.position.documents });
  }
  if (violations.length === 0) return;
  const changed = await catalog.change(options, (old) => {
    if (!isCurrent(old)) return old;
    if (index.isInherited === true) {
      return withEmptyIndex(old, { ...index, hasDuplicates: true });
    }
    // A new index is dropped, and one that is in use goes without the new default.
    return replaceIndex(old, index.id, index.state === 'ready' ? { ...index, pass: undefined } : null);
  });
  await catalog.deleteDropped(changed, options);
  if (index.isInherited !== true) throw buildError(catalog, index, violations.slice(0, violationsMax));
}

/** Returns null at the end. */
async function buildBatch(
  { definition, ...context }: Batch & { readonly definition: CollectionDefinition },
  passId: number,
  extent: Extent,
  own: PassPosition | null,
): Promise<(Pick<Findings, 'violations'> & { readonly position: PassPosition }) | null> {
  const { catalog, transaction, index } = context;
  const key = catalog.progressKey(passId);
  const stored = await transaction.getEntry(key);
  const from = own ?? (stored === null ? start : (codecs.json.decode(stored.value) as PassPosition));
  const batch = await listBatch(transaction, extent, from);
  if (batch === null && own === null) {
    catalog.write(transaction, definition, replaceIndex(definition, index.id, toComplete(index)));
  }
  if (batch === null) return null;
  const { rows, position } = batch;
  const found = await addMissing({ ...context, rows });
  const violations = found.violations.filter((one) => index.isInherited !== true || one.duplicateOf !== null);
  if (own === null && violations.length === 0) {
    transaction.add({ type: 'set', key, tag: codecs.json.tag, value: codecs.json.encode(position) });
  }
  return { violations, position };
}

function buildError(
  { layout, values }: CollectionCatalog,
  { name }: StoredIndex,
  violations: readonly IndexViolation[],
): SkerryError {
  const show = (key: Key): string => formatKey(layout.documents.keys.encode(key));
  const causes = violations
    .slice(0, violationsInMessageMax)
    .map(({ key, duplicateOf }) =>
      duplicateOf === null
        ? `${show(key)} has a value that cannot be indexed${values.schema === null ? '' : ', or that the schema changes when it reads'}`
        : `${show(key)} duplicates ${show(duplicateOf)}`,
    );
  const remedy = 'write the documents in details.violations again without that index, and call collection() again';
  const hasDuplicate = violations.some(({ duplicateOf }) => duplicateOf !== null);
  const message = `${layout.describe(name)} was not built, because ${causes.join(', and ')}: ${remedy}`;
  return new SkerryError(hasDuplicate ? 'ALREADY_EXISTS' : 'FAILED_PRECONDITION', message, {
    details: { reason: 'INDEX_BUILD_FAILED', index: name, violations },
  });
}
