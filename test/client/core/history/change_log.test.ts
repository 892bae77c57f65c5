import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import type { Kv, LoggedChange } from '../../../../src/client/index.js';
import { revisionText } from '../../../../src/net/wire/row_codec.js';
import { streamRange } from '../../../../store/history/log_rows.js';
import { holdsMax } from '../../../../store/history/limits.js';
import { keyspaceName } from '../../../sim/workload.js';
import { assertMatch } from '../../../support/assertions.js';
import { errorOf } from '../../support/set_up.js';
import { SimWorld } from '../../support/sim_world.js';
import { cursorNow, dayMs, describe, logRows, mergeFirstTwo, split, take, until, withAdmin } from './support.js';
import { hasAllRounds } from '../../../support/rounds.js';
import { KeyspaceClient } from '../../../../src/client/core/keyspace_client.js';

const expired = { code: 'FAILED_PRECONDITION', details: { reason: 'CURSOR_EXPIRED' } };

async function readLog(kv: Kv, after: number): Promise<LoggedChange[]> {
  const { history } = kv.raw;
  const changes: LoggedChange[] = [];
  for await (const batch of history.changes({ after, upTo: await history.closeRevision() }))
    changes.push(...batch.changes);
  return changes;
}

function isEmpty(world: SimWorld): boolean {
  return logRows(world).every((rows) => rows === 0);
}

const world = await SimWorld.start({ splitKeys: ['m'] });

await world.test(t, 'a hold logs changes without a retention, until it is released or expires', async (t, kv) => {
  const { history } = kv.raw;
  await kv.set('before', 0);
  t.ok(isEmpty(world), 'nothing is logged while history is off');
  const after = await history.hold({ id: 'backup', ttlMs: 10_000 });
  await kv.atomic().set('a', 1).set('z', 1).commit();
  const copier = await KeyspaceClient.connect(world.options());
  const page = await copier.copyPage({
    startKey: Buffer.alloc(0),
    endKey: Buffer.alloc(0),
    view: 0,
    sha256: Buffer.alloc(0),
  });
  copier.close();
  t.ok(after <= page.resolved && page.resolved <= page.revision);
  t.equal((await readLog(kv, after)).length, 2);
  assertMatch(t, await history.status(), { retainMs: 0, holds: 1, loggingShards: 2 });
  const keepAfter = await history.closeRevision();
  await history.hold({ id: 'backup', ttlMs: 10_000, keepAfter });
  assertMatch(t, await errorOf(readLog(kv, after)), expired, 'an advanced hold drops the earlier changes');
  await history.release('backup');
  await until(world, () => isEmpty(world));
  for (let i = 0; i < holdsMax; i++) await history.hold({ id: `${i}`, ttlMs: 5_000 });
  assertMatch(t, await errorOf(history.hold({ id: 'more', ttlMs: 5_000 })), { details: { reason: 'TOO_MANY_HOLDS' } });
  await kv.set('a', 2);
  await world.pass(8_000);
  assertMatch(t, await history.status(), { holds: 0, loggingShards: 0, availableAfter: null });
  t.ok(isEmpty(world));
});

await world.test(t, 'changes are kept for the retention, and then deleted from every store', async (t, kv) => {
  await kv.raw.history.setRetention(10_000);
  const after = await cursorNow(kv);
  await kv.set('a', 3);
  await world.pass(9_000);
  const feed = kv.changes({}, { after });
  t.strictSame((await take(feed, 1)).changes.map(describe), ['a=3']);
  await feed.return?.();
  t.ok(
    world.cluster.running().every(({ store }) => store.logRetention.bytes > 0),
    'the size is reported',
  );
  await until(world, () => isEmpty(world), 10_000);
  assertMatch(t, await errorOf(take(kv.changes({}, { after }), 1)), expired);
});

await world.test(t, 'idle shards hibernate with history on, also under a waiting feed', async (t, kv) => {
  await kv.raw.history.setRetention(dayMs);
  const feed = kv.changes({}, { transactions: true });
  await take(feed, 0);
  await kv.set('a', 4);
  await take(feed, 1);
  const next = take(feed, 1);
  const stats = () => world.cluster.running().map(({ store }) => store.multi.stats());
  // Each shard marks its revision once after the last write.
  await world.pass(3_000);
  await until(world, () => stats().every(({ hibernating, groups }) => hibernating === groups));
  const wakes = stats().map((one) => one.wakes);
  await world.pass(20_000);
  t.strictSame(
    stats().map((one) => one.wakes),
    wakes,
  );
  await kv.set('z', 5);
  t.strictSame((await next).changes.map(describe), ['z=5']);
  await feed.return?.();
});

if (hasAllRounds) {
  await world.test(
    t,
    'a Raft snapshot carries the log through splits and merges, and checksums cover it',
    async (t, kv) => {
      const after = await kv.raw.history.closeRevision();
      // The right half of the split inherits a log with a long run of other keys.
      await kv.raw.batchWrite(Array.from({ length: 9_000 }, (_, i) => ({ type: 'set', key: `a/${i}`, value: '' })));
      await kv.set('g', 1);
      await split(world, 'f');
      await kv.set('g', 2);
      await world.pass(500);
      const shardId = must(world.shardIds()[1], 'a shard');
      const follower = must(
        world.cluster.stores.find((one) => one !== world.leaderOf(shardId)),
        'a follower',
      );
      const { storeId } = follower;
      await withAdmin(world, async (admin) => {
        // A replica that is quarantined is rebuilt from a Raft snapshot.
        const { replicas } = must(follower.store, 'a store');
        const { replicaId } = must(replicas.machine(shardId), 'a replica');
        const batch = replicas.engine.newBatch();
        const own = streamRange(kv.raw.keyspaceId, { shardId, after: 0, upTo: 2 ** 52 });
        batch.deleteRange(own.start, own.end);
        await replicas.engine.write(batch);
        t.not((await admin.verifyShard(shardId)).outcome, 'consistent', 'a missing log row is detected');
        replicas.reportCorruption(shardId, replicaId);
        const isRebuilt = (): boolean =>
          replicas.machine(shardId)?.phase === 'normal' && replicas.machine(shardId)?.replicaId !== replicaId;
        await until(world, () => isRebuilt() && world.cluster.convergenceProblem() === null, 120_000);
        t.equal((await admin.verifyShard(shardId)).outcome, 'consistent');
        await admin.transferLeader({ shardId, storeId, wait: true });
        const feed = kv.changes({ prefix: 'g' }, { after: revisionText(after) });
        t.strictSame((await take(feed, 2)).changes.map(describe), ['g=1', 'g=2']);
        await feed.return?.();
        await mergeFirstTwo(world);
        t.equal((await admin.verifyShard(must(world.shardIds()[0], 'a shard'))).outcome, 'consistent');
      });
      t.equal((await readLog(kv, after)).length, 9_002);
    },
  );
}

await world.test(t, 'the log of a dropped keyspace is deleted, and its feeds end', async (t, kv) => {
  const feed = kv.changes({});
  await take(feed, 0);
  const ended = errorOf(take(feed, 1));
  await withAdmin(world, (admin) => admin.dropKeyspace(keyspaceName));
  t.equal((await ended).code, 'KEYSPACE_NOT_FOUND');
  await until(world, () => isEmpty(world));
});
