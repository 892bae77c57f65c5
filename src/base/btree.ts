import exported from 'sorted-btree';

type BTreeClass = typeof exported.default;

/**
 * The B-tree of sorted-btree, a CommonJS package. Its default import is `module.exports` in Node.js and Deno,
 * but the class itself in Bun and in some bundlers.
 */
export const BTree = (exported as { readonly default?: BTreeClass }).default ?? (exported as unknown as BTreeClass);
export type BTree<Key, Value> = InstanceType<typeof BTree<Key, Value>>;
