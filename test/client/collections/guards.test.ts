import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { hasErrorCode } from '../../../src/client/errors.js';
import { codecs, connect, type Kv } from '../../../src/client/index.js';
import { KeyCodec, type KeyPart } from '../../../src/client/kv/key_codec.js';
import { findCollectionPrefix } from '../../../src/net/wire/collection_rows.js';
import { assertRejects } from '../../support/assertions.js';
import { listSeeds } from '../../support/seeds.js';
import { SimWorld } from '../support/sim_world.js';

/* The stores reject the writes that would bypass an index. */

const options = { key: 'id', indexes: { byTeam: { on: ['team'] } } } as const;
const rejected = { code: 'FAILED_PRECONDITION', details: { reason: 'INDEXED_DOCUMENT' } };

async function isRejected(write: Promise<unknown>): Promise<boolean> {
  try {
    await write;
    return false;
  } catch (error) {
    if (hasErrorCode(error, 'FAILED_PRECONDITION') && error.details['reason'] === 'INDEXED_DOCUMENT') return true;
    throw error;
  }
}

const ordered = await SimWorld.startSingle({
  splitKeys: [['far'], ['tenant', 'users', 5], ['tenant', 'users#indexes']],
});
const hashed = await SimWorld.startSingle({ hash: true, shards: 4 });

for (const [kind, world] of Object.entries({ ordered, hashed })) {
  await world.test(t, `every plain write of a document is rejected, in the ${kind} keyspace`, async (t, kv) => {
    const users = await kv.at('tenant').typed(codecs.v8).collection('users', options);
    const view = kv.at('tenant', 'users');
    await users.set({ id: 1, team: 'a' });
    await assertRejects(t, view.set([1], {}), { ...rejected, message: /collection .*"tenant".*"users"/ });
    for (const id of [1, 9, 'x\0y', 2n ** 70n, true, Buffer.of(0, 1)]) {
      const raw = KeyCodec.whole.encode(['tenant', 'users', id]);
      const writes = [
        () => view.set([id], {}),
        () => view.touch([id], 1_000),
        () => view.increment([id]),
        () => view.update([id], () => ({})),
        () => kv.raw.compareAndSwap(raw, null, 'x'),
        () =>
          view
            .in(kv.atomic().set(['a'], 1))
            .set([id], {})
            .commit(),
        () => kv.transaction((tx) => void view.in(tx.set(['a'], 1).set(['z'], 1)).set([id], {})),
        () =>
          kv.transaction((tx) =>
            users
              .in(tx)
              .set({ id })
              .then(() => void view.in(tx).touch([id], 1_000)),
          ),
      ];
      for (const write of writes) await assertRejects(t, write(), rejected);
      await view.set([id, 'draft'], 'a longer key is no document');
    }
    const run = [view.set([1], {}), view.set([1], {}), view.delete([1]), view.set([1], {})];
    t.strictSame(await Promise.all(run.map(isRejected)), [true, true, false, true]);
    t.strictSame([(await kv.get(['a'])).value, await users.count({ fullScan: true })], [null, 0]);
    t.equal(await users.index('byTeam').count({ fullScan: true }), 0);
    await kv.transaction((tx) =>
      users
        .in(tx)
        .set({ id: 1 })
        .then(() => users.in(tx).touch(1, 1_000)),
    );
  });

  await world.test(t, `a guard lasts as long as an index, in the ${kind} keyspace`, async (t, kv) => {
    const tenant = kv.at('tenant');
    const listRejections = (): Promise<boolean[]> =>
      Promise.all([0, 3, 7, 8].map((id) => isRejected(tenant.set(['users', id], { id, team: 'a' }))));
    const deletePrefix = (name: string): Promise<void> => tenant.deleteRange({ prefix: [name], fullScan: true });
    const endings = [
      () => tenant.clear(),
      () => deletePrefix('users').then(() => deletePrefix('users#indexes')),
      async () => (await tenant.collection('users', options)).dropIndex('byTeam'),
    ];
    for (const end of endings) {
      await tenant.collection('users', options);
      await deletePrefix('users');
      t.strictSame(await listRejections(), [true, true, true, true]);
      await end();
      t.strictSame(await listRejections(), [false, false, false, false]);
      t.equal(await (await tenant.collection('users', options)).index('byTeam').count({ fullScan: true }), 4);
    }
  });
}

await ordered.test(t, 'the writes that are sent together with a rejected one are applied once', async (t, kv) => {
  await kv.at('run').collection('users', options);
  const counter = ['run', 'counter'];
  const writes = Array.from({ length: 12 }, (_, at) => {
    const write = kv.atomic().sum(counter, 1);
    return isRejected((at % 3 === 1 ? write.set(['run', 'users', 1], {}) : write).commit());
  });
  t.equal((await Promise.all(writes)).filter(Boolean).length, 4);
  t.equal((await kv.get(counter)).value, 8n);
});

await ordered.test(t, 'a deleted tenant leaves no guard behind', async (t, kv) => {
  const countGuards = (): number =>
    ordered.shardIds().reduce((sum, id) => {
      const { store } = must(ordered.cluster.running()[0], 'the store');
      return sum + (store.replicas.machine(id)?.state.guards?.size ?? 0);
    }, 0);
  const before = countGuards();
  for (let id = 0; id < 5; id++) await kv.at('many', id).collection('users', options);
  await kv.at('many', 2).clear();
  t.equal(countGuards(), before + 4);
  await kv.at('many').clear();
  t.equal(countGuards(), before);
});

async function checkReshaping(t: Test, world: SimWorld, prng: Prng): Promise<void> {
  await using kv: Kv = await connect({ ...world.options(), timeoutMs: 60_000 });
  const admin = await world.cluster.admin();
  const guarded = new Set<number>();
  const pick = <T>(choices: readonly T[]): T => must(choices[prng.int(0, choices.length - 1)], 'a choice');
  for (let step = 0; step < 40; step++) {
    const tenant = prng.int(0, 3);
    const splitKey = pick<KeyPart[]>([[tenant], [tenant, 'users', prng.int(1, 9)], [tenant, 'users#indexes']]);
    const encoded = KeyCodec.whole.encode(splitKey);
    const shards = world.cluster.shards();
    const shard = must(
      shards.findLast(({ startKey }) => encoded.compare(startKey) >= 0),
      'a shard',
    );
    const neighbour = shards[shards.indexOf(shard) + 1];
    await pick<() => Promise<unknown>>([
      () =>
        kv
          .at(tenant)
          .collection('users', options)
          .then(() => guarded.add(tenant)),
      () =>
        kv
          .at(tenant)
          .collection('users', options)
          .then(() => guarded.add(tenant)),
      () =>
        kv
          .at(tenant)
          .clear()
          .then(() => guarded.delete(tenant)),
      async () => encoded.equals(shard.startKey) || admin.splitShard({ shardId: shard.shardId, splitKey, wait: true }),
      async () => encoded.equals(shard.startKey) || admin.splitShard({ shardId: shard.shardId, splitKey, wait: true }),
      async () =>
        neighbour && admin.mergeShards({ shardId: shard.shardId, targetShardId: neighbour.shardId, wait: true }),
      async () => {
        const machine = pick(world.cluster.stores);
        machine.kill();
        await world.pass(prng.int(0, 2_000));
        machine.boot();
        await world.pass(3_000);
      },
    ])();
    const tenants = [0, 1, 2, 3].flatMap((one) => [one, one]);
    const writes = tenants.map((one, at) => isRejected(kv.set([one, 'users', 10 * (at % 2)], {})));
    t.strictSame(
      await Promise.all(writes),
      tenants.map((one) => guarded.has(one)),
      `step ${step}`,
    );
  }
  await world.pass(2_000);
  for (const shardId of world.shardIds()) {
    const rows = world.cluster
      .running()
      .map(({ store }) => [...(store.replicas.machine(shardId)?.state.guards?.rows() ?? [])]);
    for (const other of rows) t.strictSame(other, rows[0], 'the replicas have the same guards');
  }
  admin.close();
}

for (const seed of listSeeds(2)) {
  await t.test(`guards follow splits, merges and restarts, seed ${seed}`, async (t) => {
    const world = await SimWorld.start({});
    await world.clock.resolve(checkReshaping(t, world, new Prng(seed)), 3_600_000);
  });
}

for (const [kind, world] of Object.entries({ ordered, hashed })) {
  await world.test(t, `a lease renews only what a collection has written, in the ${kind} keyspace`, async (t, kv) => {
    const view = kv.at('leases');
    const [plain, own] = [await kv.lease({ ttl: 10_000 }), await kv.lease({ ttl: 10_000 })];
    await view.set(['users', 1], { id: 1, team: 'a' }, { lease: plain });
    await (await view.collection('users', { key: 'id' })).set({ id: 'x\0', team: 'a' }, { lease: own });
    const users = await view.collection('users', options);
    await users.set({ id: 3, team: 'a' }, { lease: plain });
    await world.pass(20_000);
    const lists = [users.list({ fullScan: true }), users.index('byTeam').list({ fullScan: true })];
    for (const list of lists)
      t.strictSame(await Array.fromAsync(list, ({ value }) => value), [{ id: 'x\0', team: 'a' }]);
    t.strictSame([plain.signal.aborted, own.signal.aborted], [true, false]);
    await own.release();
  });
}

await t.test('a store finds the collection of any key as the client encodes it', (t) => {
  const prng = new Prng(1);
  const parts = [
    '',
    'a',
    '\0',
    '\0\x01',
    'é',
    0,
    -1.5,
    2 ** -1022,
    0n,
    -256n,
    2n ** 64n + 1n,
    true,
    false,
    Buffer.of(0, 1),
  ];
  const draw = (): KeyPart => must(parts[prng.int(0, parts.length - 1)], 'a part');
  for (let round = 0; round < 500; round++) {
    const prefix = [...Array.from({ length: prng.int(0, 2) }, draw), prng.chance(0.5) ? 'users' : 'a\0\x01'];
    const found = findCollectionPrefix(KeyCodec.whole.encode([...prefix, draw()]));
    if (found !== KeyCodec.whole.encodePrefix(prefix).toString('latin1')) t.fail(`round ${round}`);
  }
  t.equal(findCollectionPrefix(KeyCodec.whole.encode(['users'])), null);
  t.equal(findCollectionPrefix(Buffer.from('users\0\x01x')), null);
  t.end();
});
