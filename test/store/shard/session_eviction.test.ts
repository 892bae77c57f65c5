import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { SessionRecord } from '../../../src/gen/skerry/v1/kv.js';
import { OpKind } from '../../../src/net/wire/kv_codec.js';
import { sessionIdleMs, sessionSweepMs, shardSessionsMax } from '../../../store/limits.js';
import { proposeAdmin } from '../../../store/shard/own_proposals.js';
import { encodeSessionRecord } from '../../../store/shard/replica_records.js';
import { mergeSessions } from '../../../store/shard/session_merge.js';
import { ShardState } from '../../../store/shard/shard_state.js';
import { assertMatch } from '../../support/assertions.js';
import { idle } from '../support/idle_stores.js';
import { set, write as encodeWrite } from '../support/machine_driver.js';
import { first, recent, retry, took } from '../support/session_writes.js';
import { StoreWorld } from '../support/store_world.js';

/** The ids of one user's sessions. */
const id = (number: number): number => number * 1_024;
const limits = { sessions: 2, sequences: 100 };

/** A shard that has evicted the sessions 1 and 2, recreated session 1, and dated all this with index 20. */
function afterEvictions(): ShardState {
  const state = new ShardState([], undefined, limits);
  for (const number of [1, 2, 3]) state.sessions.record(first(id(number), 1), 10 + number, took);
  state.sessions.record(first(id(1), 2), 14, took);
  state.ageEvictions(0, 20);
  return state;
}

/** The verdicts on recent retries in the recreated session and in the absent one. */
function verdicts({ sessions }: Pick<ShardState, 'sessions'>): string[] {
  return [1, 2].map((number) => sessions.deduplicate(recent(id(number), 9)));
}

t.test('an old eviction affects only late retries, also after a restart', async (t) => {
  const state = afterEvictions();
  const rows = new Map<number, SessionRecord>();
  const restart = (): ShardState => {
    for (const [rowId, row] of state.takeChanges()) {
      if (row === null) rows.delete(rowId);
      else rows.set(rowId, SessionRecord.decode(encodeSessionRecord(row)));
    }
    return new ShardState(rows);
  };
  state.ageEvictions(19, 21);
  t.strictSame(restart().sessions.findEvictionDates(), { oldestIndex: 20, hasUndated: false });
  t.strictSame(verdicts(state), ['expired', 'expired'], 'the evictions are too young');
  state.ageEvictions(20, 22);
  for (const { sessions } of [state, restart()]) {
    t.strictSame(verdicts({ sessions }), ['apply', 'apply']);
    const late = [retry(id(1), 1), retry(id(2), 1), retry(id(1), 2)].map((write) => sessions.deduplicate(write));
    t.strictSame(late, ['expired', 'expired', 'duplicate']);
    t.equal(sessions.findEvictionDates(), null);
  }
});

t.test('a recreated session recovers although the shard keeps evicting, unless it is evicted again', async (t) => {
  const state = afterEvictions();
  state.sessions.record(first(id(4), 1), 21, took);
  state.ageEvictions(20, 22);
  t.strictSame(verdicts(state), ['apply', 'expired']);
  const again = afterEvictions();
  for (const number of [4, 5, 1]) again.sessions.record(first(id(number), 3), 21, took);
  again.ageEvictions(20, 22);
  t.strictSame(verdicts(again), ['expired', 'expired']);
});

t.test('the dates of one log do not count in another, after a split or a merge', async (t) => {
  const { right } = afterEvictions().split(1, Buffer.from('m'));
  const merged = mergeSessions(afterEvictions().sessions, afterEvictions().sessions, 25);
  for (const sessions of [right.sessions, merged]) {
    sessions.ageEvictions(25, 30);
    t.strictSame(verdicts({ sessions }), ['expired', 'expired']);
    sessions.ageEvictions(30, 31);
    t.strictSame(verdicts({ sessions }), ['apply', 'apply']);
  }
});

for (const clusterVersion of [9, 10]) {
  t.test(`retries of an old client after a burst of sessions, in cluster version ${clusterVersion}`, async (t) => {
    const world = await StoreWorld.withShard(3, 1, { clusterVersion });
    const write = async (session: object) => world.write(await world.leaderOf(1), [set('a', '1')], session);
    await write(first(id(1), 1));
    const leader = await world.leaderOf(1);
    for (let from = 0; from < shardSessionsMax; from += 256) {
      const sessions = Array.from({ length: 256 }, (_, at) => first(id(2 + from + at), 1));
      const bodies = sessions.map((session) => encodeWrite([set('b', '1')], session).bytes);
      await world.clock.resolve(Promise.all(bodies.map((body) => world.submit(leader, OpKind.write, body))));
    }
    await write(first(id(1), 2));
    await world.clock.advance(2 * sessionSweepMs);
    await idle(world, sessionIdleMs / 2);
    t.strictSame(await write(recent(id(1), 3)), { error: 'sessionExpired' }, 'the eviction is too young');
    await write(first(id(1), 4));
    await idle(world, sessionIdleMs / 2);
    assertMatch(
      t,
      await write(recent(id(1), 5)),
      clusterVersion < 10 ? { error: 'sessionExpired' } : { applied: true },
    );
    t.strictSame(await write(retry(id(1), 1)), { error: 'sessionExpired' }, 'a forgotten write is not applied again');
    await world.close();
  });
}

t.test('from cluster version 13, a burst evicts nothing, and its archive ends by age on all replicas', async (t) => {
  const world = await StoreWorld.withShard(3, 1, { clusterVersion: 13 });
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
  const world = await StoreWorld.withShard(3, 1, { clusterVersion: 13 });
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
  const world = await StoreWorld.withShard(3, 1, { clusterVersion: 13 });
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
