import t from 'tap';
import { Prng } from '../../src/base/prng.js';
import { droppedBatchesRememberedMax, droppedShardsRememberedMax, idsPerSegment } from '../../placement/limits.js';
import { IdMap } from '../../placement/state/id_map.js';
import type { ShardRecord } from '../../placement/state/state_records.js';
import { DroppedShards } from '../../placement/view/dropped_shards.js';

const sorted = (values: Iterable<number>): number[] => [...values].sort((a, b) => a - b);

t.test('an IdMap has the entries of a Map, and a paused iteration visits those that stayed', async (t) => {
  const random = new Prng(1);
  const [map, model] = [new IdMap<number>(), new Map<number, number>()];
  const drawId = (): number => 2 ** 40 + (random.int(0, 199) * idsPerSegment) / 4;
  for (const id of Array.from({ length: 200 }, drawId)) for (const one of [map, model]) one.set(id, -id);
  const unvisited = new Set(model.keys());
  const iteration = map.keys();
  for (let step = 0; step < 100; step++) {
    const [removed, added] = [drawId(), drawId()];
    for (const one of [map, model]) one.set(added, step);
    for (const one of [map, model, unvisited]) one.delete(removed);
    unvisited.delete(iteration.next().value as number);
  }
  for (const id of iteration) unvisited.delete(id);
  t.equal(unvisited.size, 0);
  t.equal(map.size, model.size);
  t.strictSame(sorted(map.values()), sorted(model.values()));
  t.ok([...model].every(([id, value]) => map.get(id) === value));
});

t.test('the segments of an IdMap differ in size, so that they are not copied at the same time', async (t) => {
  const map = new IdMap<number>();
  for (let id = 0; id < 16 * idsPerSegment; id += idsPerSegment / 128) map.set(id, id);
  const sizes: number[] = [];
  for (let [first] = map.keys(); first !== undefined; [first] = map.keys()) {
    map.moveRangeToEnd(first);
    const segment = [...map.keys()].slice([...map.keys()].indexOf(first));
    for (const id of segment) map.delete(id);
    sizes.push(segment.length);
  }
  t.equal(new Set(sizes).size, 16);
  t.ok(Math.max(...sizes) <= 1.5 * 128);
});

t.test('the oldest dropped shards are forgotten above the limits', async (t) => {
  const shard = (shardId: number, keyspaceId: number): ShardRecord => ({ shardId, keyspaceId }) as ShardRecord;
  const dropped = new DroppedShards();
  const find = (): number[] => [1, 2, 3].map((shardId) => dropped.findKeyspace(shardId));
  dropped.add([shard(1, 7), shard(2, 8)]);
  t.strictSame(find(), [7, 8, 0]);
  for (let left = droppedBatchesRememberedMax - 1; left > 0; left--) dropped.add([shard(3, 9)]);
  t.strictSame(find(), [0, 8, 9]);
  dropped.add(new Array<ShardRecord>(droppedShardsRememberedMax).fill(shard(4, 10)));
  t.strictSame(find(), [0, 0, 0]);
});
