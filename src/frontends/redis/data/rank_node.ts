import { assert } from '../../../base/assert.js';

/** A node or a bucket, as its parent in a rank index lists it. */
export interface Child {
  /** The first position of its range. The first child starts where its parent starts, whatever this says. */
  readonly start: string;
  /** The number of elements in its range. */
  readonly count: number;
  /** The id of a node, or 0 for a bucket. */
  readonly id: number;
}

/**
 * An inner node of a rank index (rank_index.ts). Integers are big-endian.
 *
 *   version u8 ‖ level u8 ‖ next id u48 ‖ child ‖ child ‖ ...
 *
 *   child at level 0:  count u48 ‖ start length u16 ‖ start
 *   child above:       count u48 ‖ start length u16 ‖ id u48 ‖ start
 */
export interface RankNode {
  /** The children of a node at level 0 are buckets. */
  readonly level: number;
  /** In the root, the id for the next new node. It is 0 in all other nodes. */
  readonly nextId: number;
  readonly children: readonly Child[];
}

const version = 1;
const numberBytes = 6;
const headerBytes = 2 + numberBytes;
const idAt = numberBytes + 2;

export function encodeNode({ level, nextId, children }: RankNode): Buffer {
  const startAt = level === 0 ? idAt : idAt + numberBytes;
  const node = Buffer.allocUnsafe(children.reduce((sum, { start }) => sum + startAt + start.length, headerBytes));
  node[0] = version;
  node[1] = level;
  node.writeUIntBE(nextId, 2, numberBytes);
  let at = headerBytes;
  for (const { start, count, id } of children) {
    node.writeUIntBE(count, at, numberBytes);
    node.writeUInt16BE(start.length, at + numberBytes);
    if (level > 0) node.writeUIntBE(id, at + idAt, numberBytes);
    at += startAt + node.write(start, at + startAt, 'latin1');
  }
  return node;
}

export function decodeNode(node: Buffer): RankNode {
  assert(node[0] === version, 'a node of a rank index has version 1');
  const level = node.readUInt8(1);
  const startAt = level === 0 ? idAt : idAt + numberBytes;
  const text = node.toString('latin1');
  const children: Child[] = [];
  for (let at = headerBytes; at < node.length;) {
    const end = at + startAt + node.readUInt16BE(at + numberBytes);
    const id = level === 0 ? 0 : node.readUIntBE(at + idAt, numberBytes);
    children.push({ start: text.slice(at + startAt, end), count: node.readUIntBE(at, numberBytes), id });
    at = end;
  }
  return { level, nextId: node.readUIntBE(2, numberBytes), children };
}

export function totalCount(children: readonly Child[]): number {
  return children.reduce((sum, { count }) => sum + count, 0);
}
