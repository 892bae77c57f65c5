import t from 'tap';
import { recentRetryMsMax } from '../../../src/base/limits.js';
import { WriteAges } from '../../../src/client/core/router/write_ages.js';
import { SessionRecord } from '../../../src/gen/skerry/v1/kv.js';
import { sessionIdleMs, sessionSweepMs } from '../../../store/limits.js';
import { encodeSessionRecord } from '../../../store/shard/replica_records.js';
import { mergeSessions } from '../../../store/shard/session_merge.js';
import { SessionTable } from '../../../store/shard/session_table.js';
import { ShardState } from '../../../store/shard/shard_state.js';
import { assertMatch } from '../../support/assertions.js';
import { idle } from '../support/idle_stores.js';
import { set } from '../support/machine_driver.js';
import { first, recent, retry, sessionsIn, took } from '../support/session_writes.js';
import { StoreWorld } from '../support/store_world.js';
import { CrashableCluster } from '../../tools/salvage/support/crashed_cluster.js';
import { knownLeader } from '../../support/known_leader.js';

const boundary = { key: Buffer.of(1), isSourceLeft: false };

/** A table in which session 5 has expired and session 3 has not. */
function afterExpiry(table = new SessionTable()): SessionTable {
  table.record(first(5, 1), 10, took);
  table.record(first(3, 1), 11, took);
  table.expire(10);
  return table;
}

function reloaded(state: ShardState): ShardState {
  return new ShardState([...state.rows()].map(([id, row]) => [id, SessionRecord.decode(encodeSessionRecord(row))]));
}

function countSessions(world: StoreWorld): number[] {
  return [1, 2, 3].map((id) =>
    sessionsIn(world.store(id).store.replicas.machine(1)?.state.sessions ?? new SessionTable()),
  );
}

t.test('a late retry in an expired session is never applied, even after the session is used again', async (t) => {
  const expired = new ShardState();
  afterExpiry(expired.sessions);
  for (const state of [reloaded(expired), expired.split(1, Buffer.from('m')).right, expired]) {
    const table = state.sessions;
    t.equal(sessionsIn(table), 1);
    t.strictSame([table.deduplicate(retry(5, 1)), table.deduplicate(retry(3, 1))], ['expired', 'duplicate']);
    t.strictSame(
      [table.deduplicate(retry(3, 2)), table.deduplicate(retry(6, 1))],
      ['apply', 'apply'],
      'other sessions are unaffected',
    );
    table.record(first(5, 2), 12, took);
    t.strictSame(
      [reloaded(state).sessions.deduplicate(retry(5, 1)), table.deduplicate(retry(5, 2))],
      ['expired', 'duplicate'],
    );
    t.equal(table.deduplicate({ ...retry(5, 3), partOf: [1] }), 'expired');
  }
});

t.test('a recent retry is applied once, although its session has expired', async (t) => {
  const table = afterExpiry();
  t.equal(table.deduplicate(recent(5, 2)), 'apply');
  table.record(recent(5, 2), 12, took);
  t.strictSame([table.deduplicate(recent(5, 2)), table.deduplicate(recent(5, 3))], ['duplicate', 'apply']);
});

t.test('a merge keeps what either shard has expired', async (t) => {
  const other = new SessionTable();
  other.record(first(5, 2), 7, took);
  const alone = mergeSessions(new SessionTable(), afterExpiry(), 20, boundary);
  t.equal(alone.deduplicate(retry(5, 1)), 'expired');
  for (const [target, source] of [
    [other, afterExpiry()],
    [afterExpiry(), other],
  ] as const) {
    const merged = mergeSessions(target, source, 20, boundary);
    t.strictSame(
      [retry(5, 1), retry(5, 2)].map((write) => merged.deduplicate(write)),
      ['expired', 'duplicate'],
    );
  }
});

t.test('a client calls a write recent only while both of its clocks agree', async (t) => {
  const time = { nowMs: 0, wallMs: 0 };
  const ages = new WriteAges({ nowMs: () => time.nowMs, wallMs: () => time.wallMs });
  ages.recordSequence(1);
  time.nowMs = recentRetryMsMax;
  ages.recordSequence(2);
  t.strictSame([ages.isRecent(1), ages.isRecent(2)], [true, true]);
  time.nowMs++;
  t.strictSame([ages.isRecent(1), ages.isRecent(2)], [false, true]);
  time.wallMs = recentRetryMsMax + 1;
  t.equal(ages.isRecent(2), false, 'the machine was suspended');
});

t.test('all replicas of an idle shard drop the same sessions, and then log nothing more', async (t) => {
  const world = await StoreWorld.withShard();
  const write = async (value: string, session: object) =>
    world.write(await world.leaderOf(1), [set('a', value)], session);
  for (let id = 1; id <= 20; id++) await write('first', first(id, 1));
  await idle(world, sessionIdleMs / 2);
  await idle(world, sessionIdleMs / 2);
  await write('second', first(1, 2));
  t.strictSame(countSessions(world), [20, 20, 20], 'none expires early');
  await idle(world, sessionIdleMs / 2);
  t.strictSame(countSessions(world), [1, 1, 1]);
  t.strictSame(await write('first', retry(2, 1)), { error: 'sessionExpired' });
  t.strictSame(await world.get(await world.leaderOf(1), 'a'), { value: 'second' });
  await idle(world, sessionIdleMs);
  t.strictSame(countSessions(world), [0, 0, 0]);
  const lastIndex = (): number | undefined => world.store(1).store.multi.group(1)?.status().lastIndex;
  const before = lastIndex();
  await world.clock.advance(3 * sessionSweepMs);
  t.equal(lastIndex(), before);
  await world.stopStore(1);
  await world.startStore(1);
  t.strictSame(countSessions(world), [0, 0, 0], 'their rows are deleted');
  assertMatch(t, await write('third', recent(2, 2)), { applied: true });
  await world.close();
});

t.test('a client whose session has expired still retries a write through a failover', async (t) => {
  const cluster = await CrashableCluster.start(1);
  await cluster.createKeyspace('orders', { replicas: 3 });
  const { clock } = cluster;
  const client = await cluster.client('orders');
  await clock.resolve(client.set('a', '1'));
  await clock.advance(sessionSweepMs);
  const runtimes = [cluster.net, ...cluster.stores, ...cluster.placements].flatMap(({ runtime }) => runtime ?? []);
  for (const runtime of runtimes) runtime.pause();
  await clock.advance(sessionIdleMs);
  for (const runtime of runtimes) runtime.resume();
  await clock.advance(2 * sessionSweepMs);
  await clock.resolve(client.get('a'));
  const leader = cluster.running().find(({ machine }) => machine.storeId === knownLeader(client, 'a'));
  t.strictSame(
    [...(leader?.store.replicas.machines() ?? [])].map(({ state }) => sessionsIn(state.sessions)),
    [0],
  );
  leader?.machine.pause();
  const written = client.set('a', '2');
  await clock.advance(200);
  leader?.machine.kill();
  await t.resolves(clock.resolve(written));
  client.close();
});
