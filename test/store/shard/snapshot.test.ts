import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { commandOpsMax, keyBytesMax } from '../../../src/base/limits.js';
import type { Engine, EngineBatch } from '../../../src/storage/engine.js';
import { dataKey, dataRange } from '../../../src/storage/keys.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { ReplicaState, TransactionStep } from '../../../src/gen/skerry/v1/kv.js';
import type { StagedSnapshot, StateSnapshot } from '../../../src/consensus/host/host.js';
import { decodeRow } from '../../../src/net/wire/row_codec.js';
import { toConfState } from '../../../store/shard/descriptor.js';
import { snapshotChunkBytesMax } from '../../../store/limits.js';
import { installShardSnapshot } from '../../../store/snapshots/install_snapshot.js';
import { RowTag, SnapshotFormatError } from '../../../store/snapshots/shard_snapshot.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import {
  locksOf,
  MachineDriver,
  recordOf,
  stateOf,
  set,
  testShard,
  TestShardHost,
  write,
} from '../support/machine_driver.js';
import { packedSnapshot } from '../support/packed_snapshot.js';

async function chunksOf(snapshot: StateSnapshot): Promise<Buffer[]> {
  const chunks: Buffer[] = [];
  for (let chunk = await snapshot.next(); chunk !== null; chunk = await snapshot.next())
    chunks.push(Buffer.from(chunk));
  await snapshot.close();
  return chunks;
}

function staged(chunks: readonly Buffer[]): StagedSnapshot {
  return {
    path: '/staging/snapshot-1',
    async *read() {
      yield* chunks;
    },
  };
}

/** Every user row in the engine, by key. */
async function allRows(engine: Engine): Promise<Map<string, string>> {
  const { start, end } = dataRange(1, Buffer.alloc(0), Buffer.alloc(0));
  const page = await engine.scan({ start, end, limit: 10_000, maxBytes: 1 << 26, reverse: false });
  return new Map(page.rows.map(({ key, value }) => [key.subarray(5).toString(), decodeRow(value).value.toString()]));
}

/** A leader with some rows and a session, and its snapshot. */
async function makeSnapshot(): Promise<{ snapshot: StateSnapshot; chunks: Buffer[] }> {
  const leader = new MachineDriver(new MemoryEngine(), testShard({ endKey: Buffer.from('m') }));
  await leader.entry(write([set('a', 'new-a'), set('c', 'new-c')], { sessionId: 5, sequence: 3 }));
  await leader.entry(write([set('d', '')]));
  const snapshot = await leader.machine.openSnapshot();
  return { snapshot, chunks: await chunksOf(snapshot) };
}

t.test('a snapshot carries rows, sessions, descriptor and position to another store', async (t) => {
  const { snapshot, chunks } = await makeSnapshot();
  assertMatch(t, snapshot.meta, { index: 7, term: 6, confState: toConfState(testShard()) });
  const follower = new MachineDriver(new MemoryEngine(), testShard());
  await follower.entry(write([set('b', 'old-b'), set('x', 'old-x')], { sessionId: 9, sequence: 1 }));
  await follower.machine.installSnapshot(snapshot.meta, snapshot.descriptor, staged(chunks));
  t.strictSame(
    [...(await allRows(follower.engine))],
    [
      ['a', 'new-a'],
      ['c', 'new-c'],
      ['d', ''],
    ],
  );
  assertMatch(t, await recordOf(follower.engine, 1), {
    state: ReplicaState.NORMAL,
    replicaId: 11,
    appliedIndex: 7,
    stagedFile: '',
  });
  t.strictSame(follower.machine.shard.endKey, Buffer.from('m'));
  t.strictSame(
    [...(await stateOf(follower.engine, 1)).rows()].map(([id]) => id),
    [0, 5],
  );
  t.equal(follower.machine.phase, 'normal');
});

t.test('a snapshot is unaffected by later writes', async (t) => {
  const leader = new MachineDriver(new MemoryEngine());
  await leader.entry(write([set('a', '1')]));
  const snapshot = await leader.machine.openSnapshot();
  await leader.entry(write([set('a', '2'), set('b', '3')]));
  const follower = new MachineDriver(new MemoryEngine());
  await follower.machine.installSnapshot(snapshot.meta, snapshot.descriptor, staged(await chunksOf(snapshot)));
  t.strictSame([...(await allRows(follower.engine))], [['a', '1']]);
  assertMatch(t, await recordOf(follower.engine, 1), { appliedIndex: 6 });
});

t.test('values larger than a chunk pass through chunks of bounded size', async (t) => {
  const leader = new MachineDriver(new MemoryEngine());
  const large = 'x'.repeat(3 * snapshotChunkBytesMax + 17);
  await leader.entry(write([set('a', large), set('b', 'small')]));
  const snapshot = await leader.machine.openSnapshot();
  const chunks = await chunksOf(snapshot);
  t.ok(chunks.every((chunk) => chunk.length <= snapshotChunkBytesMax));
  const follower = new MachineDriver(new MemoryEngine());
  await follower.machine.installSnapshot(snapshot.meta, snapshot.descriptor, staged(chunks));
  t.equal((await allRows(follower.engine)).get('a'), large);
});

t.test('a snapshot can carry the commit record of the largest transaction', async (t) => {
  const leader = new MachineDriver(new MemoryEngine());
  const keys = Array.from({ length: commandOpsMax }, (_, at) => Buffer.alloc(keyBytesMax, `${at} `));
  const id = { sessionId: 7, number: 1 };
  const value = { id, primaryKey: Buffer.from('a'), earliest: 3_000_000, latest: 3_000_000, keys };
  const transaction = Buffer.from(TransactionStep.encode({ step: { $case: 'commit', value } }).finish());
  assertMatch(t, await leader.entry(write([set('a', '1')], { transaction })), [{ kind: 'written' }]);
  const snapshot = await leader.machine.openSnapshot();
  const follower = new MachineDriver(new MemoryEngine());
  await follower.machine.installSnapshot(snapshot.meta, snapshot.descriptor, staged(await chunksOf(snapshot)));
  t.equal((await locksOf(follower.engine)).findRecord(dataKey(1, value.primaryKey), id)?.keys.length, keys.length);
});

class PowerLoss extends Error {}

/** Simulates a power failure after a given number of writes and syncs. */
class FailingEngine extends MemoryEngine {
  steps = 0;
  #failAt = Infinity;

  /** Starts counting steps, and fails at the given one. */
  failAtStep(step: number): void {
    this.steps = 0;
    this.#failAt = step;
  }

  override async write(batch: EngineBatch): Promise<void> {
    this.#step();
    await super.write(batch);
  }

  override async sync(): Promise<void> {
    this.#step();
    await super.sync();
  }

  #step(): void {
    if (this.steps === this.#failAt) throw new PowerLoss();
    this.steps++;
  }
}

t.test('a crash at any step of an installation leaves the old state or is finished by the next start', async (t) => {
  const { snapshot, chunks } = await makeSnapshot();
  const fresh = [...(await allRows((await installed(snapshot, chunks)).engine))];
  let steps = 0;
  for (let failAt = 0, done = false; !done; failAt++) {
    for (const randomValue of [0, 0.5, 0.999]) {
      const failing = new FailingEngine();
      const before = new MachineDriver(failing, testShard());
      await before.entry(write([set('b', 'old-b'), set('x', 'old-x')]));
      await before.engine.sync();
      failing.failAtStep(failAt);
      const follower = await before.restarted(failing);
      try {
        await follower.machine.installSnapshot(snapshot.meta, snapshot.descriptor, staged(chunks));
        done = true;
      } catch (error) {
        if (!(error instanceof PowerLoss)) throw error;
      }
      steps = Math.max(steps, failing.steps);
      const engine = failing.crash(() => randomValue);
      const record = must(await recordOf(engine, 1), 'a record');
      const what = `crash at step ${failAt}, luck ${randomValue}`;
      if (record.state === ReplicaState.INSTALLING) {
        t.equal(record.stagedFile, 'snapshot-1', what);
        const { replicaId, appliedIndex, appliedTerm } = record;
        const shard = must(record.shard, 'a descriptor');
        const again = { replicaId, shard, appliedIndex, appliedTerm, previous: null, taken: [] };
        await installShardSnapshot(new TestShardHost(engine), again, staged(chunks));
        t.strictSame([...(await allRows(engine))], fresh, what);
      } else if (record.appliedIndex === 7) {
        t.strictSame([...(await allRows(engine))], fresh, what);
      } else {
        t.strictSame([...(await allRows(engine)).keys()], ['b', 'x'], what);
      }
    }
  }
  t.ok(steps >= 6, `an installation has ${steps} durable steps`);
});

async function installed(snapshot: StateSnapshot, chunks: readonly Buffer[]): Promise<MachineDriver> {
  const driver = new MachineDriver(new MemoryEngine());
  await driver.machine.installSnapshot(snapshot.meta, snapshot.descriptor, staged(chunks));
  return driver;
}

t.test('a snapshot that is truncated, has trailing data or holds foreign rows is rejected', async (t) => {
  const { snapshot, chunks } = await makeSnapshot();
  const whole = Buffer.concat(chunks);
  const install = (bytes: Buffer): Promise<MachineDriver> => installed(snapshot, [bytes]);
  await assertRejects(t, install(whole.subarray(0, whole.length - 1)), SnapshotFormatError);
  await assertRejects(t, install(Buffer.concat([whole, whole])), SnapshotFormatError);
  await t.rejects(install(packedSnapshot(RowTag.data, [['z', '1']])), /shard 1: .*outside of its range/);
  await t.rejects(install(packedSnapshot(RowTag.session, [['z', '1']])), /outside of its range/);
  await t.rejects(install(packedSnapshot(7, [['a', '1']])), /unknown tag/);
});
