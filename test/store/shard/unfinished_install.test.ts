import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { Disk } from '../../../src/base/disk.js';
import { replicaKey } from '../../../src/storage/keys.js';
import { openLoadersMax } from '../../../src/storage/limits.js';
import { ReplicaState } from '../../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../../src/gen/skerry/v1/meta.js';
import { StagedFileWriter } from '../../../src/consensus/host/snapshots/staging.js';
import { encodeReplicaRecord } from '../../../store/shard/replica_records.js';
import { RowTag } from '../../../store/snapshots/shard_snapshot.js';
import { assertMatch } from '../../support/assertions.js';
import { set } from '../support/machine_driver.js';
import { packedSnapshot } from '../support/packed_snapshot.js';
import { PlannerDriver } from '../support/planner_driver.js';
import { StoreWorld } from '../support/store_world.js';

const stagedFile = 'snapshot-7';
const path = `/staging/${stagedFile}`;

type Corruption = (bytes: Buffer) => void;

/** The chunks of a one-row snapshot of shard 1, or invalid bytes. */
function chunks(good: boolean): Buffer[] {
  if (!good) return [Buffer.alloc(64, 0xff)];
  return [packedSnapshot(RowTag.data, [['a', 'as of the snapshot']])];
}

async function writeStaged(disk: Disk, name: string, stage: readonly Buffer[]): Promise<void> {
  const writer = await StagedFileWriter.create(disk, '/staging', name);
  for (const chunk of stage) await writer.write(chunk);
  await writer.finish();
}

/**
 * Restarts store 3 after a power failure during the installation of a snapshot of shard 1. The store also has
 * a replica of shard 2. `stage` is the staged content, or null if the file is missing. `corrupt` modifies the
 * file.
 */
async function afterCrash(stage: readonly Buffer[] | null, corrupt: Corruption = () => undefined): Promise<StoreWorld> {
  const world = await StoreWorld.start(3);
  await world.create(
    world.shard(1, [1, 2, 3], { endKey: Buffer.from('m') }),
    world.shard(2, [1, 2, 3], { startKey: Buffer.from('m') }),
  );
  await world.write(await world.leaderOf(1), [set('a', '1')]);
  // An apply that is still pending would overwrite the record below.
  await world.clock.advance(2_000);
  const { engine, disk, store } = world.store(3);
  const { shard, applied } = must(store.replicas.machine(1), 'a replica');
  if (stage !== null) {
    await world.clock.resolve(writeStaged(disk, stagedFile, stage));
    corrupt(disk.contents(path));
  }
  const batch = engine.newBatch();
  const position = { appliedIndex: applied.index + 10, appliedTerm: applied.term };
  const record = { replicaId: 13, state: ReplicaState.INSTALLING, shard, ...position, stagedFile };
  batch.put(replicaKey(1), encodeReplicaRecord(record));
  await world.clock.resolve(engine.write(batch).then(() => engine.sync()));
  await world.crashStore(3);
  await world.startStore(3);
  return world;
}

t.test('an interrupted installation is repeated from the staged file', async (t) => {
  const world = await afterCrash(chunks(true));
  t.strictSame(world.quarantinedOn(3), []);
  t.ok(world.store(3).store.replicas.machine(1), 'the replica runs');
  await world.close();
});

t.test('interrupted installations are queued when there are more than the engine has loaders', async (t) => {
  const world = await StoreWorld.start(3);
  const keys = Array.from({ length: openLoadersMax + 6 }, (_, at) => `k${at + 100}`);
  const bounds = keys.map((key) => Buffer.from(key));
  await world.create(...bounds.map((startKey, at) => shardFrom(world, at + 1, startKey, bounds[at + 1])));
  const { engine, disk, store } = world.store(3);
  const batch = engine.newBatch();
  for (const { shardId, shard, applied, replicaId } of store.replicas.machines()) {
    const name = `snapshot-${shardId}`;
    const row = packedSnapshot(RowTag.data, [[must(keys[shardId - 1], 'a key'), 'as of the snapshot']]);
    await world.clock.resolve(writeStaged(disk, name, [row]));
    const position = { appliedIndex: applied.index + 10, appliedTerm: applied.term };
    const record = { replicaId, state: ReplicaState.INSTALLING, shard, ...position, stagedFile: name };
    batch.put(replicaKey(shardId), encodeReplicaRecord(record));
  }
  await world.clock.resolve(engine.write(batch).then(() => engine.sync()));
  await world.crashStore(3);
  await world.startStore(3);
  t.strictSame(world.store(3).fatals, []);
  t.strictSame(world.quarantinedOn(3), []);
  t.equal([...world.store(3).store.replicas.machines()].length, keys.length);
  await world.close();
});

function shardFrom(world: StoreWorld, shardId: number, startKey: Buffer, endKey = Buffer.alloc(0)): Shard {
  return world.shard(shardId, [1, 2, 3], { startKey, endKey });
}

const corruptions: readonly (readonly [string, readonly Buffer[] | null, Corruption])[] = [
  ['is gone', null, () => undefined],
  [
    'has a flipped bit in a chunk',
    chunks(true),
    (bytes) => void bytes.writeUInt8(bytes.readUInt8(bytes.length - 30) ^ 1, bytes.length - 30),
  ],
  ['has no good header', chunks(true), (bytes) => void bytes.writeUInt8(0xee, 20)],
  ['has no good end', chunks(true), (bytes) => void bytes.writeUInt8(0xee, bytes.length - 1)],
  ['holds no rows', chunks(false), () => undefined],
];

for (const [what, stage, corrupt] of corruptions) {
  t.test(`when its staged file ${what}, that replica is quarantined, and the store starts`, async (t) => {
    const world = await afterCrash(stage, corrupt);
    for (let restart = 0; restart < 2; restart++) {
      t.strictSame(world.store(3).fatals, []);
      t.strictSame(world.quarantinedOn(3), [13], `after ${restart} more restarts`);
      t.equal(world.store(3).store.multi.group(1), undefined, 'it has no peer: it neither votes nor acknowledges');
      const held = world.store(3).store.replicas.findLocalMachine(1, 13);
      t.strictSame(
        held?.applied,
        { index: 0, term: 0 },
        'a shard that takes it in (merge) knows that it lacks something',
      );
      t.ok(world.store(3).store.multi.group(2), 'the other replica runs');
      await world.crashStore(3);
      await world.startStore(3);
    }
    await world.crashStore(1);
    const written = await world.write(await world.leaderOf(2), [set('x', '1')], {}, { shardId: 2 });
    assertMatch(t, written, { applied: true }, 'and is of use');
    await world.close();
  });
}

t.test('a replica whose installation cannot be finished is rebuilt on its own store', async (t) => {
  const world = await afterCrash(null);
  const placement = new PlannerDriver(world, 3);
  await placement.until(() => placement.finished.length > 0, 'the repair ends');
  assertMatch(t, placement.finished, [{ plan: { kind: 'renew-damaged-replica' }, state: 'success' }]);
  await world.clock.advance(2_000);
  t.strictSame(world.quarantinedOn(3), []);
  await world.crashStore(await world.leaderOf(1));
  t.strictSame(await world.get(await world.leaderOf(1), 'a'), { value: '1' });
  await world.close();
});
