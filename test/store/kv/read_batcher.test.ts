import t from 'tap';
import { memoryBytesRecommended } from '../../../store/memory/limits.js';
import { createStoreMemory } from '../../../store/memory/store_memory.js';
import { anonymous } from '../../../src/model/identity.js';
import { must } from '../../../src/base/assert.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { Consistency } from '../../../src/gen/skerry/v1/kv.js';
import { OpKind } from '../../../src/net/wire/kv_codec.js';
import { decodeRow } from '../../../src/net/wire/row_codec.js';
import { silentLogger } from '../../../src/base/logger.js';
import { RequestMeter } from '../../../store/activity/request_meter.js';
import { KvCall, noKvCounts } from '../../../store/kv/kv_call.js';
import { DeadlineWheel } from '../../../store/kv/deadline_wheel.js';
import { FetchQueue, type ShardRead } from '../../../store/kv/fetch_queue.js';
import { EngineReadTimer } from '../../../store/activity/engine_read_timer.js';
import { ReadBatcher } from '../../../store/kv/read_batcher.js';
import type { ShardGroup } from '../../../store/shard/write_outcome.js';
import { StoreAdmission } from '../../../store/kv/store_admission.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { MachineDriver, set, write } from '../support/machine_driver.js';

t.test('reads that are fetched together complete together', async (t) => {
  const driver = new MachineDriver(new MemoryEngine());
  await driver.entry(write([set('a', '1')]), write([set('b', '2')]));
  const runtime = new VirtualRuntime(new VirtualClock(), 1);
  const deadlines = new DeadlineWheel(runtime);
  const { engine, machine } = driver;
  const timer = new EngineReadTimer({ nowMs: () => 0 });
  const batcher = new ReadBatcher(
    { engine, reportCorruption: () => undefined, findDamageError: () => null },
    timer,
    (error) => t.fail(String(error)),
  );
  const counters = { ...noKvCounts };
  const context = {
    admission: new StoreAdmission(createStoreMemory(memoryBytesRecommended)),
    deadlines,
    counters,
    meter: new RequestMeter(runtime, silentLogger, 0),
    lockConflict: () => undefined,
    settlements: { release: () => undefined },
    reservations: {
      protect: () => undefined,
      protectRetry: () => undefined,
      barriers: { resume: () => undefined, recordServed: () => undefined },
    },
  };
  // A stale read does not use the group.
  const group = {} as unknown as ShardGroup;
  const op = { id: 1, shardId: 1, confVer: 0, version: 0, timeoutMs: 0, allowForward: false, body: Buffer.alloc(0) };
  const events: string[] = [];
  const answered = ['a', 'b'].map(
    (key) =>
      new Promise<void>((resolve) => {
        const engineKeys = [machine.shardKeys.engineKey(Buffer.from(key))];
        const call = new KvCall(
          context,
          { ...op, kind: OpKind.get, consistency: Consistency.STALE },
          { identity: anonymous, load: null, respond: () => undefined },
          machine,
          group,
        );
        const finish = (values: readonly (Buffer | null)[]): void => {
          events.push(decodeRow(must(values[0], 'a row')).value.toString());
          if (events.length === 1) queueMicrotask(() => events.push('the pass is over'));
          resolve();
        };
        batcher.run({ call, engineKeys, finish });
      }),
  );
  await Promise.all(answered);
  await Promise.resolve();
  t.strictSame(events, ['1', '2', 'the pass is over']);
});

t.test('a parked read is not starved under constant load', async (t) => {
  const begun: ShardRead[] = [];
  let finished = (): void => undefined;
  const begin = ([read]: readonly ShardRead[]): Promise<void> => {
    begun.push(must(read, 'a read'));
    return new Promise((resolve) => (finished = resolve));
  };
  const queue = new FetchQueue({ inFlightMax: 1, keysMax: 1, begin });
  const call = { isDone: false, hasCapacity: false };
  const aside = { call, engineKeys: [] } as unknown as ShardRead;
  const other = { call: { isDone: false, hasCapacity: true }, engineKeys: [] } as unknown as ShardRead;
  queue.add(other);
  await Promise.resolve();
  for (const read of [aside, other, other, other]) queue.add(read);
  finished();
  await Promise.resolve();
  await Promise.resolve();
  t.strictSame(begun, [other, other], 'its client has no capacity, so another read goes first');
  call.hasCapacity = true;
  for (let i = 0; i < 5; i++) {
    queue.add(other);
    await Promise.resolve();
    finished();
    await Promise.resolve();
    await Promise.resolve();
  }
  t.ok(begun.includes(aside));
});
