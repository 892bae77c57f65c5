import t from 'tap';
import { SessionRecord } from '../../../src/gen/skerry/v1/kv.js';
import { findEvictionDates } from '../../../src/migration/shards/evictions.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { OpKind } from '../../../src/net/wire/kv_codec.js';
import { sessionIdleMs, sessionSweepMs, shardSessionsMax } from '../../../store/limits.js';
import { encodeSessionRecord } from '../../../store/shard/replica_records.js';
import { ShardState } from '../../../store/shard/shard_state.js';
import { judge, rulesOf } from '../../store/support/old_rules.js';
import { assertMatch } from '../../support/assertions.js';
import { idle } from '../../store/support/idle_stores.js';
import { set, write as encodeWrite } from '../../store/support/machine_driver.js';
import { first, recent, retry, took } from '../../store/support/session_writes.js';
import { StoreWorld } from '../../store/support/store_world.js';

/** The ids of one user's sessions. */
const id = (number: number): number => number * 1_024;
const rules = rulesOf(10);
const limits = { sessions: 2, sequences: 100 };

/** A shard that has evicted the sessions 1 and 2, recreated session 1, and dated all this with index 20. */
function afterEvictions(): ShardState {
  const state = new ShardState([], undefined, limits);
  for (const number of [1, 2, 3]) state.sessions.record(first(id(number), 1), 10 + number, took, rules);
  state.sessions.record(first(id(1), 2), 14, took, rules);
  state.ageEvictions(0, 20, rules);
  return state;
}

/** The verdicts on recent retries in the recreated session and in the absent one. */
function verdicts({ sessions }: Pick<ShardState, 'sessions'>): string[] {
  return [1, 2].map((number) => judge(sessions, recent(id(number), 9)));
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
  state.ageEvictions(19, 21, rules);
  t.strictSame(findEvictionDates(restart().sessions), { oldestIndex: 20, hasUndated: false });
  t.strictSame(verdicts(state), ['expired', 'expired'], 'the evictions are too young');
  state.ageEvictions(20, 22, rules);
  for (const { sessions } of [state, restart()]) {
    t.strictSame(verdicts({ sessions }), ['apply', 'apply']);
    const late = [retry(id(1), 1), retry(id(2), 1), retry(id(1), 2)].map((write) => judge(sessions, write));
    t.strictSame(late, ['expired', 'expired', 'duplicate']);
    t.equal(sessions.hasEvictions, false);
  }
});

t.test('a recreated session recovers although the shard keeps evicting, unless it is evicted again', async (t) => {
  const state = afterEvictions();
  state.sessions.record(first(id(4), 1), 21, took, rules);
  state.ageEvictions(20, 22, rules);
  t.strictSame(verdicts(state), ['apply', 'expired']);
  const again = afterEvictions();
  for (const number of [4, 5, 1]) again.sessions.record(first(id(number), 3), 21, took, rules);
  again.ageEvictions(20, 22, rules);
  t.strictSame(verdicts(again), ['expired', 'expired']);
});

t.test('the dates of one log do not count in another, after a split or a merge', async (t) => {
  const { right } = afterEvictions().split(1, Buffer.from('m'));
  const merged = rules.mergeSessions(afterEvictions().sessions, afterEvictions().sessions, 25, {
    key: Buffer.of(1),
    isSourceLeft: false,
  });
  for (const sessions of [right.sessions, merged]) {
    sessions.ageEvictions(25, 30, rules);
    t.strictSame(verdicts({ sessions }), ['expired', 'expired']);
    sessions.ageEvictions(30, 31, rules);
    t.strictSame(verdicts({ sessions }), ['apply', 'apply']);
  }
});

t.test('an old client regains its safe retries after the raise, once the eviction has aged', async (t) => {
  const world = await StoreWorld.withShard(3, 1, { clusterVersion: 11 });
  const write = async (session: object) => world.write(await world.leaderOf(1), [set('a', '1')], session);
  await write(first(id(1), 1));
  const leader = await world.leaderOf(1);
  for (let from = 0; from < shardSessionsMax; from += 256) {
    const sessions = Array.from({ length: 256 }, (_, at) => first(id(2 + from + at), 1));
    const bodies = sessions.map((session) => encodeWrite([set('b', '1')], session).bytes);
    await world.clock.resolve(Promise.all(bodies.map((body) => world.submit(leader, OpKind.write, body))));
  }
  await write(first(id(1), 2));
  for (const storeId of world.stores.keys()) world.placement.raiseVersion(storeId, supportedVersions.max);
  await world.clock.advance(2 * sessionSweepMs);
  await idle(world, sessionIdleMs / 2);
  t.strictSame(await write(recent(id(1), 3)), { error: 'sessionExpired' }, 'the eviction is too young');
  await write(first(id(1), 4));
  await idle(world, sessionIdleMs / 2);
  assertMatch(t, await write(recent(id(1), 5)), { applied: true });
  t.strictSame(await write(retry(id(1), 1)), { error: 'sessionExpired' }, 'a forgotten write is not applied again');
  await world.close();
});
