import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { OpKind } from '../../../src/net/wire/kv_codec.js';
import { sessionIdleMs, sessionSweepMs, shardSessionsMax } from '../../../store/limits.js';
import { proposeAdmin } from '../../../store/shard/own_proposals.js';
import { encodeSessionRecord } from '../../../store/shard/replica_records.js';
import { idle } from '../support/idle_stores.js';
import { set, write as encodeWrite } from '../support/machine_driver.js';
import { first, retry } from '../support/session_writes.js';
import { StoreWorld } from '../support/store_world.js';

/** The ids of one user's sessions. */
const id = (number: number): number => number * 1_024;

t.test('a burst evicts nothing, and its archive ends by age on all replicas', async (t) => {
  const world = await StoreWorld.withShard();
  const write = async (session: object) => world.write(await world.leaderOf(1), [set('a', '1')], session);
  const listCharged = (): boolean[] => [1, 2, 3].map((store) => world.store(store).store.kv.sessionQuota.recount() > 0);
  const applied = await write(first(id(1), 1));
  await idle(world, sessionIdleMs / 5);
  await write(first(id(1), 2));
  const leader = await world.leaderOf(1);
  for (let from = 0; from < shardSessionsMax; from += 256) {
    const bodies = Array.from(
      { length: 256 },
      (_, at) => encodeWrite([set('b', '1')], first(id(2 + from + at), 1)).bytes,
    );
    await world.clock.resolve(Promise.all(bodies.map((body) => world.submit(leader, OpKind.write, body))));
  }
  // The stores take a checkpoint before the long pause.
  await idle(world, 0.1 * sessionIdleMs);
  await idle(world, 0.8 * sessionIdleMs);
  t.strictSame([await write(retry(id(1), 1)), listCharged()], [applied, [true, true, true]]);
  await idle(world, 0.3 * sessionIdleMs);
  t.strictSame([await write(retry(id(1), 1)), listCharged()], [{ error: 'sessionExpired' }, [false, false, false]]);
  await world.close();
});

t.test('the state that a restart loads and a split copies does not grow with the archived sessions', async (t) => {
  const world = await StoreWorld.withShard();
  const leader = await world.leaderOf(1);
  const applied = await world.write(leader, [set('a', '1')], first(id(1), 1));
  for (let from = 0; from < 3 * shardSessionsMax; from += 256) {
    const bodies = Array.from(
      { length: 256 },
      (_, at) => encodeWrite([set('b', '1')], first(id(2 + from + at), 1)).bytes,
    );
    await world.clock.resolve(Promise.all(bodies.map((body) => world.submit(leader, OpKind.write, body))));
  }
  const rows = [...(world.store(leader).store.replicas.machine(1)?.state.rows() ?? [])];
  const archives = rows.filter(([, { archive }]) => archive !== undefined);
  const bytes = archives.reduce((sum, [, row]) => sum + encodeSessionRecord(row).length, 0);
  t.ok(bytes > 0 && bytes < 256, `${bytes} bytes`);
  t.ok(rows.length < shardSessionsMax + 512, `${rows.length} rows`);
  t.strictSame(await world.write(leader, [set('a', '1')], retry(id(1), 1)), applied);
  await world.close();
});

t.test('archives expire in a shard that keeps splitting, as the last one does under appends', async (t) => {
  const world = await StoreWorld.withShard();
  const append = async (session: object, shardId: number) =>
    world.write(await world.leaderOf(shardId), [set('z', '1')], session, { shardId });
  const applied = await append(first(id(1), 1), 1);
  const bodies = Array.from({ length: shardSessionsMax }, (_, at) =>
    encodeWrite([set('z', '1')], first(id(2 + at), 1)),
  );
  await world.clock.resolve(Promise.all(bodies.map(({ bytes }) => world.submit(1, OpKind.write, bytes))));
  await append(first(id(2), 2), 1);
  const retries = [];
  for (let shardId = 2; shardId <= 4; shardId++) {
    const { replicas } = world.store(await world.leaderOf(shardId - 1)).store;
    const { epoch } = must(replicas.machine(shardId - 1), 'the last shard').shard;
    const value = { epoch, splitKey: Buffer.of(shardId), newShard: world.shard(shardId, [1, 2, 3]) };
    proposeAdmin(must(replicas.group(shardId - 1), 'its group'), { $case: 'split', value }, () => undefined);
    await world.leaderOf(shardId);
    await world.clock.advance(sessionSweepMs);
    await idle(world, 0.35 * sessionIdleMs);
    retries.push(await append(retry(id(1), 1), shardId));
  }
  t.strictSame(retries, [applied, applied, { error: 'sessionExpired' }]);
  for (const { store } of world.stores.values()) t.equal(store.replicas.machine(4)?.state.sessions.archives.length, 0);
  await world.close();
});
