import t from 'tap';
import { commandBytesMax, valueBytesMax } from '../../../src/base/limits.js';
import { transactionBytesMax, transactionKeysMax, transactionReadBytesMax } from '../../../src/client/limits.js';
import { entryOverheadBytes, responseBytesMax } from '../../../src/frontends/gateway/limits.js';
import { commandMemoryBytesMax, unreadRepliesMax } from '../../../src/frontends/redis/limits.js';
import { elementSize, gatewayRequestBounds, grpcRequestBytesMax } from '../../../src/net/transport/limits.js';
import { chooseMemoryBytes } from '../../../store/memory/available_memory.js';
import { memoryBytesRecommended, requestAccountLimits, requestBytesMin } from '../../../store/memory/limits.js';
import { createStoreMemory, type StoreMemory } from '../../../store/memory/store_memory.js';

const MiB = 2 ** 20;
const GiB = 2 ** 30;
const shared = Object.keys(requestAccountLimits) as (keyof typeof requestAccountLimits)[];
const cachesOf = (memory: StoreMemory): number[] =>
  [memory.block_cache, memory.log_cache, memory.value_cache, memory.write_buffers].map(({ bytes }) => bytes / MiB);

t.test('the budget follows the limit of the process, unless it is configured', async (t) => {
  const choose = (configured: number | undefined, memoryGiB: number, isConfined: boolean): number =>
    chooseMemoryBytes(configured, { memoryBytes: memoryGiB * GiB, isConfined }) / GiB;
  t.strictSame([choose(undefined, 1, true), choose(undefined, 16, true), choose(8 * GiB, 1, true)], [1, 16, 8]);
  t.strictSame([choose(undefined, 2, false), choose(undefined, 64, false)], [2, 4], 'a machine may be shared');
});

t.test('the caches follow the budget, and configured ones take their memory from requests', async (t) => {
  t.strictSame(cachesOf(createStoreMemory(GiB)), [128, 64, 32, 128]);
  t.strictSame(cachesOf(createStoreMemory(2 * GiB)), [256, 128, 64, 128]);
  t.strictSame(cachesOf(createStoreMemory(16 * GiB, { engine: { compression: true } })), [2_048, 128, 64, 256]);
  t.ok(createStoreMemory(64 * GiB).block_cache.bytes < 4 * GiB);
  const engine = { cacheBytes: GiB, valueCacheBytes: 0, writeBufferBytes: 32 * MiB, compression: true };
  const configured = createStoreMemory(2 * GiB, { engine, raft: { cacheBytes: MiB } });
  t.strictSame(cachesOf(configured), [1_024, 1, 0, 32]);
  t.equal(configured.total.bytesMax, 2 * GiB);
  t.ok(configured.requests.bytesMax < createStoreMemory(2 * GiB).requests.bytesMax);
});

t.test('all accounts together stay within the budget, and none starves another', async (t) => {
  for (const budget of [896 * MiB, GiB, 2 * GiB, 64 * GiB]) {
    for (const names of [shared, shared.toReversed()]) {
      const memory = createStoreMemory(budget);
      for (const name of [...names, 'responses'] as const) memory[name].add(memory[name].freeBytes);
      t.ok(memory.total.bytes <= budget);
      t.ok(shared.every((name) => memory[name].bytes >= requestAccountLimits[name].reservedBytes));
    }
  }
});

t.test('a store with too little memory still runs the largest command, and knows what it needs', async (t) => {
  const memory = createStoreMemory(256 * MiB);
  t.equal(memory.requests.bytesMax, requestBytesMin);
  t.ok(memory.total.bytesMax > 256 * MiB);
  t.ok(memory.incoming.fits(2 * commandBytesMax) && memory.operations.fits(commandBytesMax));
});

t.test('the recommended memory holds the largest request of each kind', async (t) => {
  const memory = createStoreMemory(memoryBytesRecommended);
  // A request that leaves as much free as it takes need not wait for other large ones.
  t.ok(memory.incoming.fits(2 * grpcRequestBytesMax), 'a gRPC message');
  t.ok(
    memory.grpc_requests.fits(2 * (grpcRequestBytesMax + gatewayRequestBounds.elementsMax * elementSize.bytes)),
    'decoded',
  );
  const overheadBytes = 2 * transactionKeysMax * entryOverheadBytes + responseBytesMax;
  t.ok(memory.streams.fits(transactionReadBytesMax + transactionBytesMax + overheadBytes), 'a transaction');
  t.ok(memory.redis_commands.fits(commandMemoryBytesMax) && memory.streams.fits(unreadRepliesMax), 'a Redis reply');
});

t.test('the largest value can arrive beside a large request, however far that has grown', async (t) => {
  for (const budget of [256 * MiB, GiB, 2 * GiB]) {
    for (const siblingBytes of [0, 24 * MiB]) {
      const { incoming, streams } = createStoreMemory(budget);
      t.ok(incoming.requestBytesMax >= incoming.bytesMax / 2, 'no request within the fair share is too large');
      streams.add(siblingBytes);
      const request = {};
      do incoming.add(MiB);
      while (incoming.admit(request, incoming.bytes));
      incoming.add(valueBytesMax);
      t.ok(incoming.isFairShare(valueBytesMax), `with ${budget / MiB} MiB`);
    }
  }
});
