import t from 'tap';
import { must } from '../../src/base/assert.js';
import { connect } from '../../src/client/index.js';
import { assertRejects } from '../support/assertions.js';
import { SimWorld } from './support/sim_world.js';

/* The whole cluster returns to a snapshot, which no server notices, while its clients keep running. */

const world = await SimWorld.start({ splitKeys: ['b'] });
const { cluster } = world;

/** Copies the disks of the stopped cluster. Returns a function that restores them. */
function takeSnapshot(): () => void {
  for (const machine of cluster.machines) machine.kill();
  const disks = cluster.machines.map((machine) => [machine, machine.copyStorage()] as const);
  for (const machine of cluster.machines) machine.boot();
  return () => {
    for (const machine of cluster.machines) machine.kill();
    for (const [machine, disk] of disks) machine.restoreStorage(disk);
    for (const machine of cluster.machines) machine.boot();
  };
}

async function splitLastShard(splitKey: string): Promise<void> {
  while (cluster.convergenceProblem() !== null) await world.pass(100);
  const admin = await cluster.admin();
  await admin.splitShard({ shardId: must(world.shardIds().at(-1), 'a shard'), splitKey, wait: true });
  admin.close();
}

await world.test(t, 'a client replaces routes that are newer than the cluster', async (t, kv) => {
  await kv.set('zebra', 'restored');
  const restore = takeSnapshot();
  await splitLastShard('m');
  await kv.set('zebra', 'lost');
  await kv.set('cat', 'lost');
  restore();
  t.equal((await kv.get('zebra')).value, 'restored');
  t.equal((await kv.get('cat')).value, null);
});

await world.test(t, 'a client replaces routes that have the epochs of other ranges', async (t, kv) => {
  const restore = takeSnapshot();
  await splitLastShard('m');
  await kv.getMany(['cat', 'zebra']);
  // The client hears nothing until the restored cluster has split the same shard elsewhere.
  const runtime = world.newProcess();
  await using late = await connect(world.options(runtime));
  await late.getMany(['cat', 'zebra']);
  runtime.pause();
  restore();
  await splitLastShard('t');
  runtime.resume();
  for (const client of [kv, late]) {
    for (const key of ['cat', 'owl', 'zebra']) await client.set(key, key);
    const entries = await client.getMany(['cat', 'owl', 'zebra']);
    t.strictSame(
      entries.map(({ value }) => value),
      ['cat', 'owl', 'zebra'],
    );
  }
});

await world.test(t, 'a watch delivers the restored state', async (t, kv) => {
  await kv.set('w/changed', 'restored');
  await kv.set('w/deleted', 'restored');
  const restore = takeSnapshot();
  const revision = await kv.set('w/changed', 'lost');
  await kv.set('w/created', 'lost');
  await kv.delete('w/deleted');
  const watches = [kv.watch({ prefix: 'w/' }), kv.watch('w/changed'), kv.watch('w/changed', { since: revision })];
  const copies = watches.map((watch) => {
    const copy: Record<string, unknown> = {};
    void (async () => {
      for await (const changes of watch) {
        for (const change of changes) {
          if (change.type === 'set') copy[String(change.entry.key)] = change.entry.value;
          else Reflect.deleteProperty(copy, String(change.key));
        }
      }
    })();
    return copy;
  });
  await world.pass(1_000);
  t.strictSame(copies, [{ 'w/changed': 'lost', 'w/created': 'lost' }, { 'w/changed': 'lost' }, {}]);
  restore();
  await world.pass(8_000);
  const changed = { 'w/changed': 'restored' };
  t.strictSame(copies, [{ ...changed, 'w/deleted': 'restored' }, changed, changed]);
  for (const watch of watches) await watch.return?.();
});

await world.test(t, 'the holder of a lost lock is fenced off, and the next token is higher', async (t, kv) => {
  const restore = takeSnapshot();
  const lost = await kv.lock('job', { ttl: 60_000 });
  restore();
  await using other = await connect(world.options());
  const next = await other.lock('job');
  t.ok(next.token > lost.token);
  t.equal((await kv.atomic().holding(lost).set('result', 1).commit()).ok, false);
  await world.pass(16_000);
  t.match(String(lost.signal.reason), /was revoked/);
});

await world.test(t, 'the handler of a lost claim is aborted, and the message is delivered again', async (t, kv) => {
  const queue = kv.queue<string>('jobs');
  await queue.enqueue('job');
  const restore = takeSnapshot();
  const signals: AbortSignal[] = [];
  const consumer = queue.consume(
    async ({ signal }) => {
      if (signals.push(signal) === 1) await new Promise((resolve) => signal.addEventListener('abort', resolve));
    },
    { visibilityTimeout: 60_000, onError: () => undefined },
  );
  while (signals.length === 0) await world.pass(100);
  restore();
  await world.pass(40_000);
  t.strictSame(
    signals.map(({ aborted }) => aborted),
    [true, false],
  );
  await consumer.stop();
});

await world.test(t, 'the client of a lost keyspace never uses the next keyspace with its id', async (t) => {
  const restore = takeSnapshot();
  const create = async (name: string): Promise<number> => {
    while (cluster.convergenceProblem() !== null) await world.pass(100);
    const admin = await cluster.admin();
    const { keyspaceId } = await admin.createKeyspace(name, { shards: 1 });
    admin.close();
    return keyspaceId;
  };
  const lostId = await create('lost');
  await using kv = await connect({ ...world.options(), keyspace: 'lost' });
  await kv.set('key', 1);
  restore();
  await assertRejects(t, kv.get('key'), { code: 'KEYSPACE_NOT_FOUND' });
  t.equal(await create('other'), lostId);
  await world.pass(5_000);
  await assertRejects(t, kv.set('key', 2), { code: 'KEYSPACE_NOT_FOUND' });
  await create('lost');
  t.equal((await kv.get('key')).value, null, 'it moves to a new keyspace with its name');
});
