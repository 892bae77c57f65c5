import type { SimMutant } from './mutant.js';

const collections = 'src/client/recipes/collections';
/** Each seed draws other schemas, and some faults need a feature that a quarter of them lack. */
const byModel = { area: 'collections', foundBy: { test: 'client/collections/model.long', seeds: 10 } } as const;

/** The ways in which collections and typed views have differed from a Map. */
export const collectionMutants: readonly SimMutant[] = [
  {
    ...byModel,
    name: 'view-update-returns-unparsed-value',
    file: 'src/client/kv/update.js',
    find: 'next && scope.values.decode(next, true)',
    replace: 'next && scope.values.withoutSchema.decode(next, true)',
    about: 'update() of a typed view returns another value than the next get()',
  },
  {
    ...byModel,
    name: 'document-update-returns-unparsed-value',
    file: `${collections}/document_writes.js`,
    find: 'next && documents.values.decode(next, true)',
    replace: 'next && documents.values.withoutSchema.decode(next, true)',
    about: 'update() of a collection returns another value than the next get()',
  },
  {
    ...byModel,
    name: 'update-erases-unknown-fields',
    file: 'src/client/kv/value_codec.js',
    find: 'findChange(plain,',
    replace: 'findChange(this.withoutSchema.decode(this.encode(plain), true),',
    about: 'an update by an older schema erases the fields of a newer one',
  },
  {
    ...byModel,
    name: 'update-takes-output-as-input',
    file: 'src/client/kv/value_codec.js',
    find: 'this.#schema === null || value === undefined',
    replace: 'true',
    about: 'update() applies the schema again to the fields that its callback has not changed',
  },
  {
    ...byModel,
    name: 'index-ignores-default',
    file: `${collections}/layout.js`,
    find: 'value === undefined && fallback !== null',
    replace: 'false',
    about: 'an index misses the documents that lack a field with a default',
  },
  {
    ...byModel,
    name: 'parallel-updates-overlap',
    file: 'src/client/kv/call_order.js',
    find: 'function conflicts(one, other) {',
    replace: 'function conflicts(one, other) { if (one.hasCallback && other.hasCallback) return false;',
    about: 'two updates in a transaction read the same old document, and one of them is lost',
  },
  {
    ...byModel,
    name: 'key-of-other-view-is-written',
    file: 'src/client/kv/key_codec.js',
    find: 'origin === null || origin === this',
    replace: 'true',
    about: 'a write with the key of an entry from a view goes to another key',
  },
  {
    ...byModel,
    name: 'nested-keys-are-documents',
    file: `${collections}/layout.js`,
    find: 'parent.keys.at([name]).flat',
    replace: 'parent.keys.at([name])',
    about: 'a collection lists and counts the keys of a nested collection',
  },
  {
    ...byModel,
    name: 'touch-leaves-index-entries',
    file: `${collections}/touch.js`,
    find: 'of entryKeys.entries()',
    replace: 'of []',
    about: 'the index entries of a touched document keep their old expiry',
  },
  {
    ...byModel,
    name: 'plain-write-bypasses-index',
    file: 'store/collections/guard_table.js',
    find: 'maintainsIndexes(mutation)',
    replace: 'true',
    about: 'a store accepts a plain write of an indexed document',
  },
  {
    ...byModel,
    name: 'cleared-collection-stays-deleted',
    file: `${collections}/catalog.js`,
    find: 'if (done === true)',
    replace: 'if (false)',
    about: 'an open collection fails after its test cluster was cleared',
  },
  {
    ...byModel,
    name: 'cleared-collection-loses-indexes',
    file: `${collections}/catalog.js`,
    find: 'definition.incarnation === this.incarnation',
    replace: 'true',
    about: 'an open collection lacks its indexes after a program with fewer ones has created it again',
  },
];
