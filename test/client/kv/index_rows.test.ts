import t from 'tap';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import type { ChangeBatch, Key, KeyPart, KeyRange, Kv, List, ListOptions } from '../../../src/client/index.js';
import { KeyCodec, toParts } from '../../../src/client/kv/key_codec.js';
import { readSnapshot, type Source } from '../../../src/frontends/deno_kv/data/snapshot_read.js';
import { revisionText } from '../../../src/net/wire/row_codec.js';
import { startCluster } from '../../../src/testing/index.js';
import { scanStepRowsMax } from '../../../store/limits.js';
import { createUnreplicatedKeyspace } from '../../support/keyspaces.js';

const encode = (key: Key): Buffer => KeyCodec.whole.encode([...toParts(key)]);
const indexRows = 60;
const cluster = await startCluster({ stores: 1, keyspace: { splitKeys: [['t', 'users#indexes', 1, 40]] } });
t.teardown(() => cluster.stop());
await createUnreplicatedKeyspace(cluster, 'hashed', { shards: 2 });

const listed: KeyPart[][] = [
  [Buffer.from('bytes#indexes'), 1],
  ['last#indexes'],
  ['users', 1],
  ['users', 2],
  ['users#indexes'],
  ['users#indexes\0', 1],
  ['zones', 1],
];
const hidden: KeyPart[][] = [
  ['users', 1, 'posts#indexes', 0],
  ['users#indexes', 2, 'value#indexes', 1],
  ...Array.from({ length: indexRows }, (_, i) => ['users#indexes', 1, i]),
];
const show = (keys: readonly Key[]): string[] => keys.map((key) => encode(key).toString('hex')).sort();

async function readInPages(list: (options: ListOptions) => List<unknown>, limit: number): Promise<Key[]> {
  const keys: Key[] = [];
  for (let after: string | undefined, hasMore = true; hasMore;) {
    const page = list({ limit, after });
    const found = await Array.fromAsync(page.keys());
    ({ cursor: after, hasMore } = page);
    if (found.length === 0 || (hasMore && found.length !== limit)) throw new Error(`a page has ${found.length} keys`);
    keys.push(...found);
  }
  return keys;
}

/** Reads a feed until it has delivered the expected changes. */
async function readFeed(feed: AsyncIterable<ChangeBatch<unknown>>, expected: readonly string[]): Promise<string[]> {
  const found: string[] = [];
  for await (const { changes } of feed) {
    found.push(...changes.map((change) => (change.type === 'deleteRange' ? change.type : String(change.key))));
    if (expected.every((one) => found.includes(one))) break;
  }
  return found.sort();
}

const keyspaces: [name: string, root: Kv, tenant: string][] = [
  ['ordered', await cluster.connect(), 't'],
  ['hashed', await cluster.connect({ keyspace: 'hashed' }), 't'],
  ['hashed with a tag', await cluster.connect({ keyspace: 'hashed' }), '{t}'],
];

for (const [name, root, tenant] of keyspaces) {
  await t.test(name, async (t) => {
    const kv = root.at(tenant);
    const all: KeyRange = { fullScan: true };
    await root.raw.history.setRetention(3_600_000);
    await Promise.all([...listed, ...hidden].map((key) => kv.set(key, 1)));

    await t.test('lists and counts omit index rows', async (t) => {
      await using snapshot = await kv.snapshot();
      for (const limit of [1, 3, listed.length, 100]) {
        for (const reverse of [false, true]) {
          t.strictSame(show(await readInPages((page) => kv.list(all, { ...page, reverse }), limit)), show(listed));
        }
        t.strictSame(show(await readInPages((page) => snapshot.list(all, page), limit)), show(listed));
      }
      t.equal((await Array.fromAsync(root.list({}))).length, listed.length);
      t.strictSame([await kv.count(all), await root.count({})], [listed.length, listed.length]);
      const limits = { time: { timeoutMs: 10_000, endMs: Infinity }, signal: undefined };
      const span = { startKey: Buffer.alloc(0), endKey: Buffer.alloc(0) };
      const source = await root.raw.history.openSnapshot(span, {});
      const selection = { ...span, prefix: Buffer.alloc(0), hidesIndexRows: true };
      t.equal(await source.count(selection, Buffer.alloc(0), limits), listed.length, 'the fallback of a count');
      await source.close();
    });

    await t.test('a prefix, a view or the byte-level client asks for them', async (t) => {
      const named = { prefix: ['users#indexes'], fullScan: true };
      t.equal((await Array.fromAsync(kv.list(named))).length, indexRows + 1);
      t.strictSame([await kv.count(named), await kv.at('users#indexes').count(all)], [indexRows + 1, indexRows + 1]);
      t.equal(await root.raw.count(), listed.length + hidden.length);
      t.equal((await Array.fromAsync(root.raw.scan())).length, listed.length + hidden.length);
    });

    await t.test('a transaction omits them, including those that it writes', async (t) => {
      await kv.transaction(async (tx) => {
        tx.set(['own#indexes', 1], 1).delete(['users#indexes', 1, 0]);
        t.strictSame(show(await Array.fromAsync(tx.list(all).keys())), show(listed));
        t.strictSame(show(await readInPages((page) => tx.list(all, { ...page, reverse: true }), 2)), show(listed));
        t.equal(await tx.count(all), listed.length);
      });
    });

    await t.test('a range watch omits them, unlike a watch of their keys', async (t) => {
      const keys: Key[] = [];
      for await (const changes of kv.watch(all)) {
        if (changes.length === 0) break;
        keys.push(...changes.map((change) => (change.type === 'set' ? change.entry.key : change.key)));
      }
      t.strictSame(show(keys), show(listed));
      await using watch = kv.watch(['users#indexes', 1, 1]);
      t.equal((await watch.next()).value?.length, 1);
    });

    await t.test('a feed omits them, and the deletions that cover nothing else', async (t) => {
      const after = revisionText(await root.raw.history.closeRevision());
      const initial: unknown[] = [];
      for await (const batch of kv.changes(all, { snapshot: true })) {
        if (!batch.initial) break;
        initial.push(...batch.changes);
      }
      t.equal(initial.length, listed.length);
      await kv.atomic().set(['users', 1], 2).set(['users#indexes', 1, 1], 2).commit();
      await kv.deleteRange({ prefix: ['users#indexes', 2], fullScan: true });
      if (name === 'ordered') await kv.deleteRange({ start: ['users#indexes', 3], end: ['zones'] });
      // Shards assign their revisions independently, and this write must have the highest.
      await root.raw.history.closeRevision();
      await kv.set(['end'], 2);
      const expected = ['users,1', ...(name === 'ordered' ? ['deleteRange'] : []), 'end'];
      for (const transactions of [true, false]) {
        t.strictSame(await readFeed(kv.changes(all, { after, transactions }), expected), expected.toSorted());
      }
    });

    await kv.clear();
    t.equal(await root.raw.count(), 0, 'clear() deletes them');
  });
}

await t.test('a scan reads at most one page of a run of index rows', async (t) => {
  const kv = await cluster.connect();
  const run = Array.from({ length: scanStepRowsMax + 100 }, (_, i) => ['users#indexes', 1, i]);
  await kv.raw.batchWrite([...listed, ...run].map((key) => ({ type: 'set', key: encode(['a', ...key]), value: '' })));
  t.equal(await kv.count({}), listed.length);
  for (const reverse of [false, true]) {
    const { value: pages } = await kv.raw.transaction(async (tx) => {
      await Array.fromAsync(tx.scan({ reverse, pageSize: 10, hidesIndexRows: true }));
      return tx.roundTrips;
    });
    t.ok(pages <= 4, `${pages} pages`);
  }
});

await t.test('a Deno KV list omits index rows', async (t) => {
  await cluster.clear();
  const kv = await cluster.connect();
  await kv.set(['users#indexes', 0], 1);
  const source = { client: kv.raw, runtime: nodeRuntime, latest: 0 } as unknown as Source;
  const range = { start: Buffer.of(0), end: Buffer.of(0xff), limit: 10, reverse: false };
  t.strictSame(await readSnapshot(source, [range]), [[]]);
});
