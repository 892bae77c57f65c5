import { endOfPrefix } from '../../src/model/encoded_key.js';
import { keyBytesMax } from '../../src/base/limits.js';
import { findPartEnds, partSeparator, tupleMark } from '../../src/model/text_form/tuples.js';
import type { TupleNode } from '../../src/model/dashboard_responses.js';
import { treeChildrenShownMax, treeScansMax } from '../limits.js';
import { toKeyText } from './key_map.js';

/** Returns some of the keys with a prefix, from `start` on, and the key at which to continue, if any. */
export type KeyScanner = (
  prefix: Buffer,
  start: Buffer,
  limit: number,
) => Promise<{ readonly keys: readonly Buffer[]; readonly next: Buffer | null }>;

/**
 * Lists the children of a tuple: the distinct tuples that are one part longer. It is a skip scan, which jumps
 * over the keys below each child, so its cost does not depend on their number.
 *
 * `parent` is empty for the root. Returns null if it is not a complete tuple.
 */
export async function readTupleNode(parent: Buffer, from: Buffer, scan: KeyScanner): Promise<TupleNode | null> {
  const ends = findPartEnds(parent);
  if (parent.length !== (ends.at(-1) ?? 0)) return null;
  const prefix = parent.length === 0 ? Buffer.from([tupleMark]) : withSeparator(parent);
  const children: { readonly key: Buffer; hasChildren: boolean }[] = [];
  let start: Buffer | null = from.compare(prefix) > 0 ? from : prefix;
  for (let scans = 0; start !== null && scans < treeScansMax && children.length <= treeChildrenShownMax; scans++) {
    const { keys, next } = await scan(prefix, start, treeChildrenShownMax + 1 - children.length);
    for (const key of keys) {
      const end = findPartEnds(key)[ends.length];
      // The byte-level client can write keys that begin like a tuple but are not valid tuples.
      if (end === undefined) continue;
      const last = children.at(-1);
      if (last?.key.equals(key.subarray(0, end)) === true) last.hasChildren = true;
      else children.push({ key: key.subarray(0, end), hasChildren: end < key.length });
    }
    const last = children.at(-1);
    const afterLast = last?.hasChildren === true ? endOfPrefix(withSeparator(last.key)) : null;
    start = next !== null && afterLast !== null && afterLast.compare(next) > 0 ? afterLast : next;
  }
  return {
    path: ends.map((end) => toKeyText(parent.subarray(0, end), keyBytesMax)),
    children: children
      .slice(0, treeChildrenShownMax)
      .map(({ key, hasChildren }) => ({ key: toKeyText(key, keyBytesMax), hasChildren })),
    next: (children[treeChildrenShownMax]?.key ?? start)?.toString('hex') ?? '',
  };
}

function withSeparator(tuple: Buffer): Buffer {
  return Buffer.concat([tuple, Buffer.from([partSeparator])]);
}
