import { createInterface } from 'node:readline';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { type KeyChange, SkerryClient } from '../../src/client/index.js';
import type { ShardStatus } from '../../src/gen/skerry/v1/admin.js';
import { ended, startSkerry } from '../cli/support/run_skerry.js';
import { Pacer } from './pacer.js';
import { clusterFor, eventually, retryUntilDone, shardId, shardsOf, storesOf, wholeOne } from './support.js';

// The timeout only detects hangs. It is generous because the machine may be busy.
t.setTimeout(300_000);

const keys = Array.from({ length: 60 }, (_, at) => `key-${String(at).padStart(2, '0')}`);

/** The state that a watcher has received, and any events that arrived out of order. */
class Follower {
  readonly state = new Map<string, string>();
  readonly problems: string[] = [];
  readonly #revisions = new Map<string, number>();

  async run(changes: AsyncIterable<readonly KeyChange[]>): Promise<void> {
    for await (const list of changes) for (const change of list) this.#learn(change);
  }

  #learn(change: KeyChange): void {
    const key = change.key.toString();
    if (change.revision <= (this.#revisions.get(key) ?? -1)) this.problems.push(`${key} went back`);
    this.#revisions.set(key, change.revision);
    if (change.type === 'set') this.state.set(key, change.value.toString());
    else this.state.delete(key);
  }
}

const cluster = await clusterFor(t, { stores: 4 });
await cluster.createKeyspace('default', { splitKeys: [must(keys[30], 'a key')] });

t.test('watchers receive the latest values across kills, splits, moves and leader changes', async (t) => {
  const client = await SkerryClient.connect({ placement: cluster.placement });
  const writer = await SkerryClient.connect({ placement: cluster.placement });
  const all = new Follower();
  const some = new Follower();
  const done = Promise.allSettled([all.run(client.watch({ prefix: 'key-' })), some.run(client.watch(keys))]);
  const pacer = new Pacer(250);
  let stopped = false;
  let written = 0;
  const writing = (async () => {
    while (!stopped) {
      const key = must(keys[written % keys.length], 'a key');
      await (written % 7 === 0 ? writer.delete(key) : writer.set(key, `${written}`));
      written++;
      await pacer.pause();
    }
  })();
  /** Waits until every key has been written again. */
  const more = (): Promise<true> => {
    const goal = written + keys.length;
    return pacer.burst(eventually('writes continue', () => (written >= goal ? true : null)));
  };

  await more();
  await cluster.withAdmin(async (admin) => {
    /** Retries on conflicts with the balancer, which is moving replicas to the new store. */
    const change = (what: string, act: (shard: ShardStatus) => Promise<unknown>): Promise<true> =>
      retryUntilDone(what, async () => {
        const shard = wholeOne(await shardsOf(admin, 'default'));
        if (shard === undefined) return null;
        await act(shard);
        return true;
      });
    await retryUntilDone('the first shard is split', async () => {
      const shard = must((await shardsOf(admin, 'default'))[0], 'a shard');
      return admin.splitShard({ shardId: shardId(shard), splitKey: Buffer.from('key-10'), wait: true });
    });
    await more();
    await change('a leader is handed over', (shard) => {
      const storeId = storesOf(shard).find((id) => id !== shard.route?.leaderStoreId) ?? 0;
      return admin.transferLeader({ shardId: shardId(shard), storeId, wait: true });
    });
    await more();
    await change('a replica is moved', (shard) => {
      const toStoreId = [1, 2, 3, 4].find((id) => !storesOf(shard).includes(id)) ?? 0;
      return admin.moveReplica({
        shardId: shardId(shard),
        fromStoreId: storesOf(shard)[0] ?? 0,
        toStoreId,
        wait: true,
      });
    });
    await more();
  });
  for (const victim of cluster.stores.slice(0, 3)) {
    await victim.kill('SIGKILL');
    await more();
    await victim.start();
    await more();
  }
  stopped = true;
  await writing;

  const rows = new Map<string, string>();
  for await (const { key, value } of writer.scan()) rows.set(key.toString(), value.toString());
  const expected = [...rows].sort();
  for (const follower of [all, some]) {
    await eventually('it knows the last states', () =>
      JSON.stringify([...follower.state].sort()) === JSON.stringify(expected) ? true : null,
    );
    t.strictSame(follower.problems, []);
  }
  client.close();
  writer.close();
  await done;
});

t.test('skerry kv watch prints a line for each change', async (t) => {
  const client = await SkerryClient.connect({ placement: cluster.placement, timeoutMs: 60_000 });
  t.teardown(() => client.close());
  await client.set('greeting', 'hello');
  const watch = startSkerry(['kv', 'watch', 'greeting', '--limit', '3'], {
    env: { SKERRY_PLACEMENT: cluster.placement },
  });
  const end = ended(watch);
  const lines = createInterface({ input: must(watch.stdout, 'its output') })[Symbol.asyncIterator]();
  t.equal((await lines.next()).value, 'set\tgreeting\thello');
  await client.set('greeting', 'bye');
  t.equal((await lines.next()).value, 'set\tgreeting\tbye');
  await client.delete('greeting');
  t.equal((await lines.next()).value, 'delete\tgreeting');
  t.equal((await end).code, 0);
});
