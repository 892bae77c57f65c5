import t from 'tap';
import { runSlice } from '../../../src/base/slices.js';
import { ShardCache } from '../../../src/client/core/router/shard_cache.js';
import { SuspendableWrite } from '../../../src/client/core/router/suspendable_write.js';
import { Shard } from '../../../src/gen/skerry/v1/meta.js';

class Write extends SuspendableWrite {
  override onSuspended(): void {
    throw new Error('the write is never submitted');
  }
}

t.test('a prepared write follows the routes that change while it is prepared, or afterwards', async (t) => {
  const key = Buffer.from('a');
  const moreKeys = ['x', 'b', 'y'].map((name) => Buffer.from(name));
  const init = { key, consistency: 0, deadlineMs: 0, bytes: 0, reject: t.threw.bind(t) };
  // The preparation has one step for each node, and one for each route.
  for (let steps = 0; steps <= 8; steps++) {
    const cache = new ShardCache(1);
    const addShard = (shardId: number, start: string, end: string, version: number): unknown => {
      const range = { startKey: Buffer.from(start), endKey: Buffer.from(end) };
      return cache.applyShard(Shard.create({ shardId, keyspaceId: 1, ...range, epoch: { version, confVer: 1 } }));
    };
    addShard(1, '', '', 1);
    const write = new Write(init, moreKeys, [], () => t.fail('the write has no result'));
    const work = write.prepare(cache);
    for (let step = 0; step < steps; step++) work.next();
    addShard(1, '', 'm', 2);
    addShard(2, 'm', '', 2);
    runSlice(work, Infinity);
    const groups = [...(write.groupKeys(cache) ?? [])].map(([{ shardId }, indexes]) => `${shardId}: ${indexes.join()}`);
    t.strictSame(groups, ['1: 0,2', '2: 1,3'], `a split after ${steps} steps`);
    t.strictSame([...new Set(write.findOtherShardIds(cache, 1))], [2]);
  }
});
