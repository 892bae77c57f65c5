import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { ClientCore } from '../../../../src/client/core/client_core.js';
import type { KeyChange } from '../../../../src/client/index.js';
import { SkerryError } from '../../../../src/client/index.js';
import { watchOpensPerIterationMax } from '../../../../src/client/limits.js';
import { keyspaceName } from '../../../sim/workload.js';
import { assertThrows } from '../../../support/assertions.js';
import { SimWorld } from '../../support/sim_world.js';
import { furtherTest } from '../../../support/rounds.js';

type Changes = AsyncIterableIterator<readonly KeyChange[], undefined, undefined>;

function described(change: KeyChange): string {
  const key = change.key.toString();
  return change.type === 'set' ? `${key}=${change.value.toString()}` : `${key} ${change.type}`;
}

/** Consumes a watch and records all its events. An empty list is recorded as `-`. */
class Consumer {
  readonly received: string[] = [];
  readonly last = new Map<string, string>();
  problem: string | null = null;
  readonly done: Promise<void>;
  readonly revisions = new Map<string, number>();

  constructor(changes: Changes) {
    this.done = this.#run(changes).catch((error: unknown) => {
      this.problem = error instanceof SkerryError ? error.code : String(error);
    });
  }

  take(): string[] {
    return this.received.splice(0);
  }

  async #run(changes: Changes): Promise<void> {
    for await (const list of changes) {
      if (list.length === 0) this.received.push('-');
      for (const change of list) {
        const name = change.key.toString();
        this.received.push(described(change));
        if (change.revision <= (this.revisions.get(name) ?? -1)) this.received.push(`${name} went back`);
        this.revisions.set(name, change.revision);
        if (change.type === 'set') this.last.set(name, change.value.toString());
        else this.last.delete(name);
      }
    }
  }
}

t.test('a key watch delivers the current state, even of a missing key, and then the changes', async (t) => {
  const world = await SimWorld.start({ shards: 2 });
  const client = await world.connect();
  await world.resolve(client.set('a', '1'));
  const all = new Consumer(client.watch(['a', 'b', 'a']));
  await world.clock.advance(100);
  t.strictSame(all.take().sort(), ['a=1', 'b delete']);
  await world.resolve(client.set('a', '2'));
  await world.resolve(client.set('b', 'x'));
  await world.resolve(client.delete('a'));
  await world.resolve(client.delete('a'));
  await world.clock.advance(10);
  t.strictSame(all.take(), ['a=2', 'b=x', 'a delete']);
  client.close();
  await world.resolve(all.done);
  t.equal(all.problem, 'CLIENT_CLOSED');
});

t.test('a watch from a revision delivers only newer changes, and misses none', async (t) => {
  const world = await SimWorld.start({ shards: 1 });
  const client = await world.connect();
  const sinceRevision = await world.resolve(client.set('a', '1'));
  const same = new Consumer(client.watch('a', { sinceRevision }));
  await world.clock.advance(100);
  t.strictSame(same.take(), []);
  await world.resolve(client.set('a', '2'));
  const later = new Consumer(client.watch('a', { sinceRevision }));
  await world.clock.advance(100);
  t.strictSame(same.take(), ['a=2']);
  t.strictSame(later.take(), ['a=2']);
  await world.resolve(client.delete('a'));
  const gone = new Consumer(client.watch('a', { sinceRevision }));
  await world.clock.advance(100);
  t.strictSame(gone.take(), ['a delete']);
  assertThrows(t, () => client.watch(['a', 'b'], { sinceRevision }), { code: 'INVALID_ARGUMENT' });
  assertThrows(t, () => client.watch({ start: 'b', end: 'a' }), { code: 'INVALID_ARGUMENT' });
  client.close();
});

t.test('a watch reports an expiry exactly once', async (t) => {
  const world = await SimWorld.start({ splitKeys: ['m'] });
  const client = await world.connect();
  const all = new Consumer(client.watch({}));
  const one = new Consumer(client.watch('a'));
  await world.clock.advance(100);
  await world.resolve(client.set('a', '1', { expireInMs: 5_000 }));
  await world.clock.advance(4_000);
  t.strictSame(one.take(), ['a delete', 'a=1']);
  await world.clock.until(() => one.received.length > 0, 'the entry expires', 10_000);
  await world.clock.advance(5_000);
  t.strictSame(one.take(), ['a expire']);
  t.strictSame(all.take(), ['-', 'a=1', 'a expire']);
  client.close();
});

t.test('a watch reports an entry that had already expired when it was written', async (t) => {
  const world = await SimWorld.start({ shards: 1 });
  const client = await world.connect();
  await world.resolve(client.set('a', '1'));
  const one = new Consumer(client.watch('a'));
  await world.clock.advance(3_000);
  const [shardId = 0] = world.shardIds();
  const { runtime } = world.leaderOf(shardId);
  const expiresAtMs = Math.floor(must(runtime, 'a running store').wallMs()) - 2_000;
  await world.resolve(client.batchWrite([{ type: 'set', key: 'a', value: '2', expiresAtMs }]));
  await world.clock.advance(10_000);
  t.strictSame(one.take(), ['a=1', 'a expire']);
  client.close();
});

t.test('a range watch across shards delivers the full state, then an empty list, then the changes', async (t) => {
  const world = await SimWorld.start({ splitKeys: ['g', 'm', 't'] });
  const client = await world.connect();
  const keys = Array.from('bfgkmsvz').flatMap((letter) => [`${letter}1`, `${letter}2`]);
  for (const key of keys) await world.resolve(client.set(key, '1'));
  const all = new Consumer(client.watch({}));
  const some = new Consumer(client.watch({ start: 'f2', end: 's1' }));
  const prefix = new Consumer(client.watch({ prefix: 'g' }));
  const empty = new Consumer(client.watch({ prefix: 'x' }));
  await world.clock.advance(200);
  const first = all.take();
  t.equal(first.pop(), '-');
  t.strictSame(
    first.sort(),
    keys.map((key) => `${key}=1`),
  );
  t.strictSame(some.take().sort(), ['-', 'f2=1', 'g1=1', 'g2=1', 'k1=1', 'k2=1', 'm1=1', 'm2=1']);
  t.strictSame(prefix.take(), ['g1=1', 'g2=1', '-']);
  t.strictSame(empty.take(), ['-']);
  await world.resolve(client.set('g3', 'new'));
  await world.resolve(client.deleteRange({ start: 'f2', end: 'm2' }));
  await world.clock.advance(50);
  t.strictSame([...some.last.keys()].sort(), ['m2']);
  t.strictSame([...all.last.keys()].sort(), ['b1', 'b2', 'f1', 'm2', 's1', 's2', 'v1', 'v2', 'z1', 'z2']);
  t.strictSame(prefix.take().slice(0, 1), ['g3=new']);
  t.equal(prefix.last.size, 0);
  client.close();
});

t.test('a watch survives splits, merges, leader changes and store failures', async (t) => {
  const world = await SimWorld.start({ splitKeys: ['m'] });
  const client = await world.connect();
  const writer = await world.connect();
  const keys = Array.from({ length: 26 }, (_, at) => String.fromCharCode(97 + at));
  const all = new Consumer(client.watch({}));
  const one = new Consumer(client.watch('c'));
  let count = 0;
  const writeAll = async (): Promise<void> => {
    count++;
    for (const key of keys) await world.resolve(writer.set(key, `${key}${count}`));
    await world.resolve(writer.delete(must(keys[count], 'a key')));
  };
  const check = async (after: string): Promise<void> => {
    await writeAll();
    await world.clock.until(
      () => {
        const left = keys.filter((key) => key !== keys[count]);
        return all.last.size === left.length && left.every((key) => all.last.get(key) === `${key}${count}`);
      },
      after,
      10_000,
    );
    await world.clock.until(() => one.last.get('c') === (keys[count] === 'c' ? undefined : `c${count}`), after, 10_000);
  };
  await check('at first');
  const [left = 0] = world.shardIds();
  await world.admin((admin) => admin.splitShard({ shardId: left, splitKey: Buffer.from('e'), wait: true }));
  await check('after a split');
  const { storeId } = must(
    world.cluster.stores.find((store) => store !== world.leaderOf(left)),
    'another store',
  );
  await world.admin((admin) => admin.transferLeader({ shardId: left, storeId, wait: true }));
  await check('after another leader was chosen');
  const victim = world.leaderOf(left);
  // A key is deleted while the client is not receiving events.
  const gone = world.resolve(writer.delete('b'));
  victim.kill();
  await gone;
  await check('after a leader was lost');
  victim.boot();
  await world.clock.advance(3_000);
  await check('after it came back');
  t.equal([...all.received, ...one.received].filter((received) => received.endsWith('went back')).length, 0);
  client.close();
  writer.close();
});

/** Returns the deletions that were reported for keys that did not exist. Keys are single letters. */
function deletedTwice(received: readonly string[]): string[] {
  const there = new Set<string>();
  return received.filter((change) => {
    const key = change.slice(0, 1);
    if (change.includes('=')) there.add(key);
    else return key !== '-' && !there.delete(key);
    return false;
  });
}

furtherTest(t, 'after merges a watch has no more parts than there are shards', async (t) => {
  const world = await SimWorld.start({});
  const client = await world.connect();
  const writer = await world.connect();
  const keys = Array.from('bcghmnst');
  const all = new Consumer(client.watch({}));
  let count = 0;
  let isOver = false;
  const write = async (): Promise<void> => {
    for (; !isOver; count++) {
      const key = must(keys[count % keys.length], 'a key');
      if (count % 3 === 0) await writer.delete(key);
      else await writer.set(key, `${count}`);
    }
  };
  const writing = write();
  for (let round = 0; round < 3; round++) {
    for (const splitKey of ['t', 'm', 'g']) {
      const [shardId = 0] = world.shardIds();
      await world.admin((admin) => admin.splitShard({ shardId, splitKey: Buffer.from(splitKey), wait: true }));
    }
    await world.clock.until(() => world.watches === 4, 'a part for each shard', 10_000);
    await world.clock.until(() => world.shardIds().length === 4, 'placement knows all four shards', 10_000);
    while (world.shardIds().length > 1) {
      const [targetShardId = 0, shardId = 0] = world.shardIds();
      await world.admin((admin) => admin.mergeShards({ shardId, targetShardId, wait: true }));
    }
    await world.clock.until(() => world.watches === 1, 'one part again', 10_000);
  }
  isOver = true;
  await world.resolve(writing);
  await world.clock.advance(1_000);
  const left = new Map<string, string>();
  for (const key of keys) {
    const value = await world.resolve(writer.get(key));
    if (value !== null) left.set(key, value.toString());
  }
  t.strictSame(new Map([...all.last].sort()), left);
  t.strictSame(deletedTwice(all.received), []);
  t.equal(all.received.filter((received) => received.endsWith('went back')).length, 0);
  t.equal(all.received.filter((received) => received === '-').length, 1);
  client.close();
  writer.close();
});

t.test('a stalled consumer gets the latest states, with bounded memory', async (t) => {
  const world = await SimWorld.start({ shards: 1 });
  const client = await world.connect();
  const writer = await world.connect();
  const changes = client.watch({ prefix: 'k', fullScan: true });
  t.strictSame(await world.resolve(changes.next()), { done: false, value: [] }, 'there is nothing');
  for (let i = 0; i < 100; i++) await world.resolve(writer.set(`k${i % 3}`, `${i}`));
  const received: string[] = [];
  while (received.at(-1) !== 'k0=99') {
    const { value = [] } = await world.resolve(changes.next());
    received.push(...value.map(described));
  }
  t.ok(received.length < 40, 'states in between were merged');
  client.close();
  writer.close();
});

t.test('ending a watch frees it on the client and on the stores', async (t) => {
  const world = await SimWorld.start({ shards: 2 });
  const client = await world.connect();
  const aborted = new AbortController();
  const changes = client.watch({ prefix: 'k', fullScan: true });
  const one = new Consumer(client.watch('a', { signal: aborted.signal }));
  await world.resolve(changes.next());
  t.equal(world.watches, 3);
  const waits = changes.next();
  await changes.return?.();
  t.strictSame(await world.resolve(waits), { done: true, value: undefined }, 'also while it waits');
  await world.clock.advance(50);
  t.equal(world.watches, 1);
  aborted.abort();
  await world.resolve(one.done);
  t.equal(one.problem, 'ABORTED');
  await world.clock.advance(50);
  t.equal(world.watches, 0);
  const late = new Consumer(client.watch('a', { signal: aborted.signal }));
  await world.resolve(late.done);
  t.equal(late.problem, 'ABORTED');
  const brief = async (): Promise<void> => {
    for await (const changes of client.watch('a')) if (changes.length > 0) break;
  };
  await world.resolve(brief());
  await world.clock.advance(50);
  t.equal(world.watches, 0);
  client.close();
});

furtherTest(t, 'a watch whose range is unreachable fails after its timeout', async (t) => {
  const world = await SimWorld.start({ shards: 1 });
  const client = await world.connect();
  const longTimeout = new Consumer(client.watch('a'));
  const shortTimeout = new Consumer(client.watch('a', { timeoutMs: 2_000 }));
  await world.clock.advance(100);
  for (const store of world.cluster.stores) store.kill();
  await world.clock.advance(20_000);
  t.equal(shortTimeout.problem, 'DEADLINE_EXCEEDED');
  for (const store of world.cluster.stores) store.boot();
  await world.clock.advance(10_000);
  const writer = await world.connect();
  await world.resolve(writer.set('a', 'again'));
  await world.clock.advance(1_000);
  t.equal(longTimeout.last.get('a'), 'again');
  client.close();
  writer.close();
});

t.test('a watch ends when its keyspace is dropped', async (t) => {
  const world = await SimWorld.start({ splitKeys: ['m'] });
  const client = await world.connect();
  const all = new Consumer(client.watch({}));
  await world.clock.advance(100);
  t.strictSame(all.take(), ['-']);
  await world.admin((admin) => admin.dropKeyspace(keyspaceName));
  await world.resolve(all.done);
  t.equal(all.problem, 'KEYSPACE_NOT_FOUND');
  client.close();
});

furtherTest(t, 'a watch of many keys opens them over several turns, and reads none after its end', async (t) => {
  const world = await SimWorld.start({ splitKeys: ['m'] });
  const client = await world.connect();
  const keys = Array.from({ length: 2 * watchOpensPerIterationMax + 1 }, (_, at) => `key ${at}`);
  const submissions = t.capture(ClientCore.prototype, 'submit', Reflect.get(ClientCore.prototype, 'submit'));
  const whole = new Consumer(client.watch(keys));
  t.equal(submissions().length, watchOpensPerIterationMax);
  await world.clock.advance(2_000);
  t.equal(whole.take().length, keys.length);

  const unread = client.watch(keys);
  await world.resolve(unread.next());
  await world.clock.advance(2_000);
  submissions();
  await unread.return?.();
  await world.clock.advance(100);
  t.equal(submissions().length, 0);
  client.close();
});
