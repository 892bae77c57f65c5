import assert from 'node:assert/strict';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { firstIndex } from '../../../src/base/first_index.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { Prng } from '../../../src/base/prng.js';
import { type KeyEntry, SkerryClient } from '../../../src/client/index.js';
import { decodeHead } from '../../../src/frontends/redis/data/head.js';
import { Keys } from '../../../src/frontends/redis/data/keys.js';
import type { RankIndexShape } from '../../../src/frontends/redis/data/rank_index.js';
import { decodeNode, type RankNode, totalCount } from '../../../src/frontends/redis/data/rank_node.js';
import { RowTransaction } from '../../../src/frontends/redis/data/row_transaction.js';
import { elementPrefix, keyRow } from '../../../src/frontends/redis/data/rows.js';
import {
  compareScored,
  everything,
  type Part,
  encodeScore,
  type Scored,
  SortedSet,
} from '../../../src/frontends/redis/data/sorted_set.js';
import { rankIndexShape } from '../../../src/frontends/redis/limits.js';
import { RedisError } from '../../../src/frontends/redis/protocol/reply.js';
import { until } from '../../placement/support/running_members.js';
import { assertMatch } from '../../support/assertions.js';
import { firstSeed } from '../../support/seeds.js';
import { MemoryRows } from './memory_rows.js';
import { redisFor } from './support.js';
import { furtherTest } from '../../support/rounds.js';

const { cluster, connect } = await redisFor(t);
const redis = connect();
const client = await SkerryClient.connect({ ...cluster.connection, keyspace: 'redis' });
t.teardown(() => client.close());

const range = <T>(count: number, make: (at: number) => T): T[] => Array.from({ length: count }, (_, at) => make(at));

async function listIndexRows(key: string, rows: SkerryClient | MemoryRows): Promise<KeyEntry[]> {
  const head = await rows.getEntry(keyRow(Buffer.from(key), 0));
  if (head === null) return [];
  const prefix = Buffer.concat([elementPrefix(Buffer.from(key), decodeHead(head.value).generation, 0), Buffer.of(2)]);
  return Array.fromAsync<KeyEntry>(rows.scan({ prefix }));
}

/** Returns the stored nodes of a set's rank index by id. */
async function storedNodes(key: string, rows: SkerryClient | MemoryRows = client): Promise<Map<number, RankNode>> {
  const found = await listIndexRows(key, rows);
  return new Map(found.map((row) => [row.key.readUIntBE(row.key.length - 6, 6), decodeNode(row.value)]));
}

async function dropIndex(key: string, rows: SkerryClient | MemoryRows = client): Promise<void> {
  for (const row of await listIndexRows(key, rows)) {
    if (rows instanceof MemoryRows) rows.transaction().add({ type: 'delete', key: row.key });
    else await rows.delete(row.key);
  }
  // Elements change only together with their key row.
  if (!(rows instanceof MemoryRows)) await redis.pexpire(key, 3_600_000);
}

/** Checks the structure of a stored index, and returns its height and the sizes of its buckets. */
async function inspect(
  key: string,
  shape = rankIndexShape,
  rows?: MemoryRows,
): Promise<{ height: number; buckets: number[] }> {
  const nodes = await storedNodes(key, rows);
  const height = (nodes.get(0)?.level ?? -1) + 1;
  const visit = (id: number, level: number): number[] => {
    const node = must(nodes.get(id), `node ${id}`);
    nodes.delete(id);
    assert.equal(node.level, level);
    assert(node.children.length > 0 && node.children.length <= shape.nodeChildrenMax);
    if (level === 0) return node.children.map(({ count }) => count);
    return node.children.flatMap((child) => {
      assert.equal(child.count, totalCount(nodes.get(child.id)?.children ?? []));
      return visit(child.id, level - 1);
    });
  };
  const buckets = height === 0 ? [] : visit(0, height - 1);
  assert.equal(nodes.size, 0, 'every node is reachable');
  return { height, buckets };
}

/** Applies random operations to a sorted set and to an array, and compares them. */
class ModelRun {
  elements: readonly Scored[] = [];
  readonly #random: Prng;

  constructor(seed: number) {
    this.#random = new Prng(seed);
  }

  below(end: number): number {
    return Math.floor(this.#random.random() * end);
  }

  /** The scores repeat and the names share prefixes, so that separators end in scores and in names. */
  #anyElement(): Scored {
    const score = [-Infinity, Infinity][this.below(30)] ?? this.below(12) - 4;
    return { name: Buffer.from(range(this.below(7), () => [0, 97, 255][this.below(3)] ?? 0)), score };
  }

  #anyPart(): Part {
    const bound = (): Buffer => positionOf(this.#anyElement());
    return { start: this.below(4) === 0 ? everything.start : bound(), end: this.below(4) === 0 ? null : bound() };
  }

  change(set: SortedSet, grows: boolean, most: number): void {
    const count = 1 + this.below(this.below(4) === 0 ? most : 3);
    if (this.below(5) > 0 === grows) {
      for (const added of range(count, () => this.#anyElement())) {
        const old = this.elements.find(({ name }) => name.equals(added.name));
        set.setScore(added.name, added.score, old?.score ?? null);
        const others = this.elements.filter((one) => one !== old);
        const at = firstIndex(others.length, (index) => compareScored(others[index] ?? added, added) > 0);
        this.elements = others.toSpliced(at, 0, added);
      }
    } else {
      const from = this.below(3) === 0 ? 0 : this.below(this.elements.length);
      for (const removed of this.elements.slice(from, from + count)) set.deleteScored(removed);
      this.elements = this.elements.toSpliced(from, count);
    }
    set.save();
  }

  async compare(set: SortedSet): Promise<void> {
    const { elements } = this;
    const reverse = this.below(2) === 0;
    const directed = (list: readonly Scored[]): readonly Scored[] => (reverse ? list.toReversed() : list);
    const part = this.#anyPart();
    const inPart = elements.filter((element) => {
      const position = positionOf(element);
      return position.compare(part.start) >= 0 && (part.end === null || position.compare(part.end) < 0);
    });
    assert.equal(await set.count(part), inPart.length);
    const [skipped, count] = [this.below(inPart.length + 3), 1 + this.below(5)];
    assert.deepEqual(await set.take(part, skipped, count, reverse), directed(inPart).slice(skipped, skipped + count));
    const rank = this.below(elements.length);
    assert.deepEqual(await set.slice(rank, count, reverse), directed(elements).slice(rank, rank + count));
    const element = directed(elements)[rank];
    if (element !== undefined) assert.equal(await set.rank(element, reverse), rank);
  }
}

function positionOf({ name, score }: Scored): Buffer {
  return Buffer.concat([encodeScore(score), name]);
}

const shapes = [1, 2, 3, 8].flatMap((bucketElementsMax) =>
  [2, 3, 5].map((nodeChildrenMax): RankIndexShape => {
    return { bucketElementsMax, nodeChildrenMax, buildStepElements: 3 * (nodeChildrenMax - 2) };
  }),
);

for (const [at, shape] of shapes.entries()) {
  const { bucketElementsMax, nodeChildrenMax } = shape;
  t.test(`agrees with an array, with buckets of ${bucketElementsMax} and nodes of ${nodeChildrenMax}`, async (t) => {
    const key = 'model';
    const rows = new MemoryRows();
    const runtime = nodeRuntime();
    const model = new ModelRun(firstSeed + at);
    const heights = new Set<number>();
    // The set grows and shrinks twice. The first elements have no index, as before cluster version 3.
    for (let round = 0; round < 80; round++) {
      const options = {
        discard: () => undefined,
        writeAheadClient: model.below(3) === 0 ? rows.client() : undefined,
      };
      const tx = new RowTransaction(rows.transaction(), options);
      const keys = new Keys(tx, runtime);
      const open = async (): Promise<SortedSet> =>
        new SortedSet(keys, await keys.collection(Buffer.from(key), 'zset'), shape);
      for (let commands = 1 + model.below(4); commands > 0; commands--) {
        const before = model.elements;
        const reply = await tx.runAtomically(async () => {
          model.change(await open(), round % 40 < 16, round % 40 < 16 ? 30 : 80);
          if (model.below(3) === 0) await model.compare(await open());
          if (model.below(6) === 0) throw new RedisError('ERR the command is rolled back');
          return null;
        });
        if (reply !== null) model.elements = before;
      }
      if (model.below(2) === 0) await model.compare(await open());
      await tx.flush();
      if (round < 10) await dropIndex(key, rows);
      const { height, buckets } = await inspect(key, shape, rows);
      heights.add(height);
      const size = model.elements.length;
      if (round < 10 || size <= bucketElementsMax) assert.equal(height, 0);
      const counted = buckets.reduce((sum, count) => sum + count, 0);
      if (height > 0) assert.equal(counted, size);
      assert(buckets.slice(0, -1).every((count) => count > 0 && count <= bucketElementsMax));
    }
    t.ok(Math.max(...heights) >= 2, 'the index had several levels');
  });
}

const members = range(6_500, (at) => `m${String(at).padStart(5, '0')}`);

furtherTest(t, 'a set from before cluster version 3 is indexed in the background once a read needs it', async (t) => {
  await redis.call('zadd', ['old', ...members.flatMap((name) => [0, name])]);
  t.equal(await redis.zrem('old', 'm00000'), 1);
  await dropIndex('old');
  t.equal((await storedNodes('old')).size, 0);

  t.equal(await redis.zrank('old', 'm00300'), 299);
  await until('all buckets are small', async () => {
    const root = (await storedNodes('old')).get(0);
    return root?.level === 1 && Math.max(...(await inspect('old')).buckets) <= rankIndexShape.bucketElementsMax;
  });
  t.equal(await redis.zrevrank('old', 'm05000'), 1_499);
  t.equal(await redis.zlexcount('old', '(m01000', '[m06000'), 5_000);
  t.strictSame(await redis.zrangebylex('old', '[m01000', '+', 'LIMIT', 4_000, 2), ['m05000', 'm05001']);
  t.strictSame(await redis.zrevrangebyscore('old', 0, 0, 'LIMIT', 4_000, 2), ['m02499', 'm02498']);
  t.equal(await redis.zremrangebyrank('old', 4_000, 4_499), 500);
  t.strictSame(await redis.zrange('old', 3_999, 4_000), ['m04000', 'm04501']);
});

t.test('a copy has the index as the earlier commands of its transaction left it', async (t) => {
  await redis.zadd('from', ...members.slice(0, 500).flatMap((name, at) => [at, name]));
  await redis.multi().zadd('from', -1, 'first').rename('from', 'to').zadd('to', -2, 'second').exec();
  t.equal(await redis.zrank('to', 'm00400'), 402);
  t.equal((await inspect('to')).height, 1);
});

furtherTest(t, 'a script that fails leaves the index unchanged', async (t) => {
  await redis.zadd('kept', ...members.slice(0, 500).flatMap((name, at) => [at, name]));
  const script = `redis.call('zpopmin', KEYS[1], 200) redis.call('zrank', KEYS[1], 'm00400') error('no')`;
  const replies = await redis.multi().zrem('kept', 'm00001').eval(script, 1, 'kept').zrank('kept', 'm00400').exec();
  assertMatch(t, replies, [[null, 1], [Error], [null, 399]]);
  t.equal(await redis.zrank('kept', 'm00400'), 399);
});
