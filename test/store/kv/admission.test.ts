import t from 'tap';
import { memoryBytesRecommended } from '../../../store/memory/limits.js';
import { createStoreMemory } from '../../../store/memory/store_memory.js';
import { StoreAdmission, Load } from '../../../store/kv/store_admission.js';
import {
  opOverheadBytes,
  shardBytesMax,
  shardOpsMax,
  storeOpsMax,
  streamBytesMax,
  streamOpsMax,
} from '../../../store/limits.js';

/** The body size at which two operations exactly reach a byte limit. */
const halfOf = (bytesMax: number): number => bytesMax / 2 - opOverheadBytes;

t.test('each limit rejects operations under its own name, and released capacity is reused', async (t) => {
  for (const [limit, bodyBytes, count] of [
    ['stream_in_flight', 10, streamOpsMax],
    ['stream_in_flight', halfOf(streamBytesMax), 2],
    ['shard_in_flight', 10, shardOpsMax],
    ['shard_in_flight', halfOf(shardBytesMax), 2],
    ['store_in_flight', 10, storeOpsMax],
    ['store_in_flight', halfOf(createStoreMemory(memoryBytesRecommended).operations.bytesMax), 2],
  ] as const) {
    const admission = new StoreAdmission(createStoreMemory(memoryBytesRecommended));
    const stream = limit === 'stream_in_flight' ? new Load() : null;
    const shardOf = (n: number): number => (limit === 'shard_in_flight' ? 1 : n);
    let taken = 0;
    while (admission.admit(stream, shardOf(taken), bodyBytes) === null) taken++;
    t.equal(taken, count);
    t.equal(admission.rejections[limit], 1, 'counted for its limit');
    admission.release(stream, shardOf(0), bodyBytes);
    t.equal(admission.admit(stream, shardOf(0), bodyBytes), null, 'after a release');
  }
});

t.test('a shard or stream at its limit does not block others', async (t) => {
  const admission = new StoreAdmission(createStoreMemory(memoryBytesRecommended));
  const stream = new Load();
  for (let i = 0; i < 2; i++) t.equal(admission.admit(null, 1, halfOf(shardBytesMax)), null);
  t.equal(admission.admit(stream, 1, 10), 'shard_in_flight');
  for (const shardId of [2, 3]) t.equal(admission.admit(stream, shardId, halfOf(streamBytesMax)), null);
  t.equal(admission.admit(stream, 4, 10), 'stream_in_flight');
  t.equal(admission.admit(new Load(), 4, 10), null);
  t.equal(admission.admit(null, 5, 10), null, 'a unary call has no stream');
});

t.test('a rejected operation uses no capacity', async (t) => {
  const admission = new StoreAdmission(createStoreMemory(memoryBytesRecommended));
  const stream = new Load();
  t.equal(admission.admit(stream, 1, shardBytesMax), null, 'an idle shard always admits one operation');
  t.equal(admission.admit(stream, 1, 10), 'shard_in_flight');
  t.strictSame([stream.count, admission.store.count], [1, 1]);
});
