import t from 'tap';
import { must } from '../../src/base/assert.js';
import type { EngineBatch } from '../../src/storage/engine.js';
import { dataKey, originRange } from '../../src/storage/keys.js';
import { SessionArchive } from '../../store/shard/session_archive.js';
import { emptyRecord } from '../../store/shard/session_record.js';
import { historyRowId } from '../../store/shard/shard_state.js';
import { StoreWorld } from './support/store_world.js';

const keys = ['a', 'g', 'z'];
const toRow = (key: string): Buffer => dataKey(1, Buffer.from(key));

/** Starts a store that cannot reach placement, with one replica that has all keys. */
async function start() {
  const world = await StoreWorld.start(1, 1);
  await world.create(world.shard(1, [1]));
  world.placement.reachable = false;
  const replicas = () => world.store(1).store.replicas;
  const write = async (fill: (batch: EngineBatch) => unknown): Promise<void> => {
    const { engine } = replicas();
    const batch = engine.newBatch();
    fill(batch);
    await world.clock.resolve(engine.write(batch).then(() => engine.sync()));
  };
  await write((batch) => keys.forEach((key) => batch.put(toRow(key), Buffer.alloc(16))));
  const listKeys = async (): Promise<string[]> => {
    const values = await world.clock.resolve(replicas().engine.getMany(keys.map(toRow)));
    return keys.filter((_, at) => values[at] !== null);
  };
  const listIds = (): number[] =>
    replicas()
      .remnants.takeQueries()
      .map(({ remnantId }) => remnantId);
  const drop = (ids = listIds()) => world.clock.resolve(replicas().remnants.drop(ids));
  const restart = () => world.crashStore(1).then(() => world.startStore(1));
  return { world, replicas, write, listKeys, listIds, drop, restart };
}

t.test('a remnant survives a crash, and never deletes the keys that it has ceded', async (t) => {
  const { world, replicas, write, listKeys, listIds, drop, restart } = await start();
  await world.clock.resolve(replicas().destroy([{ shardId: 1, replicaId: 11 }], { kind: 'discarded' }));
  const queried = listIds();
  const middle = world.shard(2, [1], { startKey: Buffer.from('g'), endKey: Buffer.from('z') });
  await write((batch) => replicas().remnants.cede(batch, middle));
  await drop(queried);
  await restart();
  t.strictSame(await listKeys(), keys, 'a late response deletes nothing');
  await drop();
  await restart();
  t.strictSame([await listKeys(), listIds()], [['g'], []]);
});

t.test('a record that a rebuild has brought back takes no rows from a replica', async (t) => {
  const { replicas, write, listKeys, drop, restart } = await start();
  await write((batch) => replicas().remnants.keep(batch, must(replicas().machine(1), 'the replica')));
  await restart();
  await drop();
  t.strictSame(await listKeys(), keys);
});

t.test('a store starts with a remnant that has a history, whose row id is no safe integer', async (t) => {
  const { world, replicas, restart } = await start();
  const rowIds = [0, Number.MAX_SAFE_INTEGER, historyRowId];
  const { state } = must(replicas().machine(1), 'the replica');
  state.rows = () => rowIds.map((id) => [id, emptyRecord] as const).values();
  await world.clock.resolve(replicas().destroy([{ shardId: 1, replicaId: 11 }], { kind: 'discarded' }));
  await world.clock.resolve(replicas().engine.sync());
  await restart();
  const [remnant] = replicas().remnants.list();
  t.strictSame(
    remnant?.state.map(({ rowId }) => Number(rowId)),
    rowIds,
  );
});

t.test('a remnant that has lost archived sessions is dropped, or its retries would be applied again', async (t) => {
  const { world, replicas, listIds } = await start();
  const origin = { replicaId: 11, shardId: 1, index: 7 };
  const archive = SessionArchive.open(undefined, world.shard(1, [1]), origin);
  must(replicas().machine(1), 'the replica').state.rows = () => [archive.toRow()].values();
  await world.clock.resolve(replicas().destroy([{ shardId: 1, replicaId: 11 }], { kind: 'discarded' }));
  const counts = [];
  for (const lost of [originRange({ ...origin, index: 8 }), archive.rows]) {
    await world.stopStore(1);
    await world.startStore(1, lost);
    counts.push(listIds().length);
  }
  t.strictSame(counts, [1, 0]);
});
