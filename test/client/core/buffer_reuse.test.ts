import t from 'tap';
import { SkerryLevel } from '../../../src/client/adapters/abstract_level.js';
import { openKv } from '../../../src/frontends/deno_kv/adapter.js';
import { writePlain } from '../../../src/client/adapters/plain_write.js';
import { codecs, type Kv, MetaClient } from '../../../src/client/index.js';
import { startCluster } from '../../../src/testing/index.js';
import { collect } from './transactions/support.js';

const cluster = await startCluster({ stores: 1 });
t.teardown(() => cluster.stop());
const kv = (await cluster.connect({ timeoutMs: 120_000 })).typed(codecs.bytes);
const { raw } = kv;
const level = new SkerryLevel<Buffer, Buffer>(kv, { keyEncoding: 'buffer', valueEncoding: 'buffer' });
await level.open();

/** A write that receives two buffers, which are overwritten as soon as `reuse` is called or it returns. */
type Write = (key: Buffer, value: Buffer, reuse: () => void) => Promise<unknown>;

function check(writes: Record<string, Write>, read: (key: Buffer) => Promise<unknown>): void {
  for (const [name, write] of Object.entries(writes)) {
    t.test(`${name} stores the bytes of its call`, async (t) => {
      const [key, value] = [Buffer.from(name), Buffer.from('value')];
      const reuse = (): void => [key, value].forEach((buffer) => buffer.fill('x'));
      const written = write(key, value, reuse);
      if (write.length < 3) reuse();
      await written;
      t.strictSame(await read(Buffer.from(name)), Buffer.from('value'));
    });
  }
}

check(
  {
    set: (key, value) => kv.set(key, value),
    create: (key, value) => kv.create(key, value),
    update: (key) => kv.update(key, () => Buffer.from('value')),
    atomic: (key, value, reuse) => {
      const write = kv.atomic().set(key, value);
      reuse();
      return write.commit();
    },
    transaction: (key, value, reuse) =>
      kv.transaction((tx) => {
        tx.set(key, value);
        reuse();
      }),
    'a custom codec': (key, value, reuse) => {
      const write = kv
        .typed({ ...codecs.bytes, encode: () => value })
        .atomic()
        .set(key, Buffer.of(0));
      reuse();
      return write.commit();
    },
    'the write of Keyv and unstorage': (key, value) => writePlain(kv, key, value),
    'put() of Level': (key, value) => level.put(key, value),
    'batch() of Level': (key, value) => level.batch([{ type: 'put', key, value }]),
  },
  async (key) => (await kv.get(key)).value,
);

check(
  {
    'raw set': (key, value) => raw.set(key, value),
    'raw compareAndSwap': (key, value) => raw.compareAndSwap(key, null, value),
    'raw batchWrite': (key, value) => raw.batchWrite([{ type: 'set', key, value }]),
    'raw write': (key, value) => raw.write({ mutations: [{ type: 'set', key, value }] }),
    'raw transaction': (key, value, reuse) =>
      raw.transaction((tx) => {
        tx.add({ type: 'set', key, value });
        reuse();
      }),
  },
  (key) => raw.get(key),
);

t.test('deletes and reads use the key of their call', async (t) => {
  await Promise.all(['k1', 'k2', 'k3'].map((key) => raw.set(key, key)));
  const key = Buffer.from('k1');
  const calls = [raw.delete(key), raw.deleteRange({ prefix: key.fill('k2') }), raw.get(key.fill('k3'))];
  key.fill('k4');
  t.strictSame((await Promise.all(calls))[2], Buffer.from('k3'));
  t.strictSame(await raw.batchGet(['k1', 'k2', 'k3']), [null, null, Buffer.from('k3')]);
});

t.test('a tuple that is reused in a loop names a different key and lock each time', async (t) => {
  const key = ['tuple', 0];
  const calls = [1, 2].flatMap((id) => ((key[1] = id), [kv.update(key, () => Buffer.of(id)), kv.lock(key)]));
  key[1] = 3;
  await Promise.all(calls);
  const ids = <V>(view: Kv<V>): Promise<unknown> => collect(view.at('tuple').list({}).keys());
  t.strictSame(
    [await ids(kv), await ids(kv.locks)],
    [
      [[1], [2]],
      [[1], [2]],
    ],
  );
});

t.test('the metadata client, queues and Deno KV store the bytes of their call', async (t) => {
  const meta = await MetaClient.connect(cluster.connection);
  t.teardown(() => meta.close());
  using deno = await openKv({ ...cluster.connection, keyspace: 'default' });
  const value = Buffer.from('value');
  const calls = [meta.set('key', value), kv.enqueue('jobs', value), deno.set(['deno'], value)];
  value.fill('x');
  await Promise.all(calls);
  const [message] = await collect(kv.queue('jobs').list());
  const stored = [(await meta.get('key'))?.value, message?.value, (await deno.get<Uint8Array>(['deno'])).value];
  t.strictSame(
    stored.map((bytes) => Buffer.from(bytes ?? []).toString()),
    ['value', 'value', 'value'],
  );
});

t.test('modifying what a transaction has read changes neither later reads nor its writes', async (t) => {
  await kv.set('read', Buffer.from('old'));
  const seen = await kv.transaction(async (tx) => {
    tx.set('read+written', Buffer.from('new'));
    const keys = ['read', 'read+written'];
    for (const { value } of [...(await tx.getMany(keys)), ...(await collect(tx.list({ prefix: 'read' })))])
      value?.fill(0);
    return (await tx.getMany(keys)).map(({ value }) => String(value));
  });
  t.strictSame(seen, ['old', 'new']);
  (await kv.get('read+written')).value?.fill(0);
  t.equal(String((await kv.get('read+written')).value), 'new');
});
