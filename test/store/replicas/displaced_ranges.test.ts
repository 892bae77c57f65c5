import t from 'tap';
import { Shard } from '../../../src/gen/skerry/v1/meta.js';
import { Displacements } from '../../../store/replicas/displacements.js';

const bounds = ['', 'b', 'c', ''];
const ranges = [0, 1, 2].flatMap((start) => [1, 2, 3].filter((end) => end > start).map((end) => ({ start, end })));

function toShard(shardId: number, { start, end }: (typeof ranges)[number], version: number): Shard {
  const [startKey, endKey] = [Buffer.from(bounds[start] ?? ''), Buffer.from(bounds[end] ?? '')];
  return Shard.fromPartial({ shardId, keyspaceId: 1, startKey, endKey, epoch: { version, confVer: 1 } });
}

// The model with four operations shows how a delayed snapshot would otherwise get a member destroyed.
t.test('the keys of a displaced replica go only to its own shard, or to a later one that has committed', async (t) => {
  const wrong: string[] = [];
  for (const held of ranges) {
    const displacements = new Displacements({} as never, {} as never);
    displacements.add(toShard(1, held, 5));
    for (const offered of ranges) {
      const overlaps = offered.start < held.end && held.start < offered.end;
      for (const [shardId, version, hasCommitted, isKeptOut] of [
        [2, 4, true, overlaps],
        [2, 4, false, overlaps],
        [2, 6, false, overlaps],
        [2, 6, true, false],
        [1, 5, true, false],
        [1, 6, false, false],
      ] as const) {
        const blockers = displacements.findSnapshotBlockers(toShard(shardId, offered, version), hasCommitted);
        if (blockers.includes(1) !== isKeptOut) wrong.push(JSON.stringify({ held, offered, shardId, version }));
      }
    }
  }
  t.strictSame(wrong, []);
});
