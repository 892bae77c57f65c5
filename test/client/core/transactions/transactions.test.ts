import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { silentLogger } from '../../../../src/base/logger.js';
import type { SkerryClient, WriteAnswer, WriteRequest } from '../../../../src/client/index.js';
import { KeyspaceOpener } from '../../../../src/client/core/open_keyspace.js';
import { encodeStep } from '../../../../src/client/core/transactions/steps.js';
import { encodeWriteCommand } from '../../../../src/net/wire/kv_codec.js';
import { assertRejects } from '../../../support/assertions.js';
import { SimWorld } from '../../support/sim_world.js';

/* Writes over several shards, with real clients and stores on virtual time. */

const splitKeys = ['g', 'm', 't'];
const set = (key: string, value: string) => ({ type: 'set', key, value }) as const;
const add = (key: string, operand: bigint) => ({ type: 'fold', key, by: 'sum', operand }) as const;

async function textsOf(client: SkerryClient, ...keys: string[]): Promise<(string | null)[]> {
  return (await client.batchGet(keys)).map((value) => value?.toString() ?? null);
}

/** Reads a consistent snapshot of keys in several shards. */
async function textsAtOnce(client: SkerryClient, ...keys: string[]): Promise<(string | null)[]> {
  for (;;) {
    const entries = await client.getEntries(keys);
    const checks = entries.map((entry, at) => ({ key: keys[at] ?? '', revision: entry?.revision ?? 0 }));
    if ((await client.write({ checks })).ok) return entries.map((entry) => entry?.value.toString() ?? null);
  }
}

function revisionOf(answer: WriteAnswer): number {
  if (!answer.ok) throw new Error('not written');
  return answer.revision;
}

/** Counts the locks and transaction records on the leaders of all shards. */
function leftIn(world: SimWorld): number {
  return world.shardIds().reduce((sum, shardId) => {
    const { store } = world.leaderOf(shardId);
    return sum + (store?.replicas.machine(shardId)?.locks.size ?? 0);
  }, 0);
}

t.test('a write across shards is applied in all of them, with one revision', async (t) => {
  const world = await SimWorld.start({ splitKeys });
  const client = await world.connect();
  const answer = await world.resolve(
    client.write({ mutations: [set('a', '1'), set('h', '2'), set('n', '3'), set('z', '4')] }),
  );
  t.strictSame(await world.resolve(textsOf(client, 'a', 'h', 'n', 'z')), ['1', '2', '3', '4'], 'immediately');
  const entries = await world.resolve(client.getEntries(['a', 'h', 'n', 'z']));
  t.strictSame(new Set(entries.map((entry) => entry?.revision)), new Set([revisionOf(answer)]));
  const later = await world.resolve(client.set('h', '5'));
  t.ok(later > revisionOf(answer), 'a later write has a later revision');
  await world.clock.advance(1_000);
  t.equal(leftIn(world), 0, 'no lock and no record is left');
  client.close();
});

t.test('a write across shards succeeds even if their clocks are far apart', async (t) => {
  const world = await SimWorld.start({ splitKeys });
  const client = await world.connect();
  const before = await world.resolve(client.set('z', '0'));
  const aheadUs = 60_000_000;
  const last = must(world.shardIds().at(-1), 'a shard');
  const ahead = { id: { sessionId: 1, number: 1 }, key: Buffer.from('z'), revision: before + aheadUs };
  const transaction = encodeStep({
    $case: 'settle',
    value: { settlements: [ahead] },
  });
  const command = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [], mutations: [] };
  const bytes = encodeWriteCommand({ ...command, transaction });
  const group = must(world.leaderOf(last).store?.multi.group(last), 'the group');
  await world.resolve(new Promise((resolve) => group.propose({ kind: 'write', bytes }, resolve)));
  // The shard whose clock is ahead is the primary.
  const answer = await world.resolve(client.write({ mutations: [set('a', '1'), set('y', '1'), set('z', '1')] }));
  t.ok(revisionOf(answer) > before + aheadUs);
  t.strictSame(await world.resolve(textsOf(client, 'a', 'y', 'z')), ['1', '1', '1']);
  client.close();
});

t.test('a client that closes gracefully leaves no locks or records', async (t) => {
  const world = await SimWorld.start({ splitKeys });
  const both = { mutations: [set('a', '1'), set('b', '1')] };
  const leftAfter = async (write: WriteRequest): Promise<number> => {
    const client = await world.connect();
    const closeAfter = async (): Promise<void> => {
      await client.write(write);
      await client.settled();
      client.close();
    };
    await world.resolve(closeAfter());
    return leftIn(world);
  };
  t.equal(await leftAfter({ mutations: [set('a', '1'), set('z', '1')] }), 0);
  t.equal(await leftAfter({ ...both, checks: [{ key: 'y', revision: 0 }] }), 0, 'a key that was only checked');
  const refused = [
    { key: 'n', revision: 0 },
    { key: 'z', revision: 0 },
  ];
  t.equal(await leftAfter({ ...both, checks: refused }), 0, 'a rejected write');

  const client = await world.connect();
  const begun = client.write({ mutations: [set('a', '2'), set('z', '2')] });
  await world.clock.until(() => leftIn(world) > 0, 'the write has locks');
  await world.resolve(client.settled());
  client.close();
  t.equal(leftIn(world), 0, 'a write that was in flight');
  t.ok((await begun).ok);
});

t.test('a server that shuts down leaves no locks or records in the keyspace that it serves', async (t) => {
  const world = await SimWorld.start({ splitKeys });
  const runtime = world.newProcess();
  const keyspace = new KeyspaceOpener({ ...world.options(runtime), runtime }, silentLogger);
  const client = await world.resolve(keyspace.opened);
  const closeAfter = async (): Promise<void> => {
    await client.write({ mutations: [set('a', '1'), set('z', '1')] });
    await keyspace.close();
  };
  await world.resolve(closeAfter());
  t.equal(leftIn(world), 0);
});

t.test('if a check fails in any shard, nothing is applied and the result names the keys', async (t) => {
  const world = await SimWorld.start({ splitKeys });
  const client = await world.connect();
  const revision = await world.resolve(client.set('a', 'old'));
  const attempt = (a: number, h: number, z: number): Promise<WriteAnswer> =>
    client.write({
      checks: [
        { key: 'a', revision: a },
        { key: 'h', revision: h },
        { key: 'z', revision: z },
      ],
      mutations: [set('n', 'new'), set('o', 'new'), set('z', 'new')],
    });
  const conflictsOf = async (answer: Promise<WriteAnswer>): Promise<string[]> => {
    const outcome = await world.resolve(answer);
    return outcome.ok ? [] : outcome.conflicts.map(String);
  };
  t.strictSame(await conflictsOf(attempt(revision, 7, 8)), ['h', 'z']);
  t.strictSame(await conflictsOf(attempt(0, 0, 0)), ['a']);
  t.strictSame(await world.resolve(textsOf(client, 'n', 'o', 'z')), [null, null, null]);
  t.strictSame(await conflictsOf(attempt(revision, 0, 0)), []);
  t.strictSame(await world.resolve(textsOf(client, 'n', 'o', 'z')), ['new', 'new', 'new']);
  client.close();
});

t.test('mutation results are returned in the order of the mutations', async (t) => {
  const world = await SimWorld.start({ splitKeys });
  const client = await world.connect();
  await world.resolve(client.write({ mutations: [add('a', 10n), add('z', 20n)] }));
  const mutations = [add('z', 1n), { type: 'delete', key: 'h' } as const, add('a', 2n), add('n', 3n)];
  const answer = await world.resolve(client.write({ mutations, report: true }));
  const counters = answer.ok
    ? answer.findings.map(({ counter }) => (counter.length > 0 ? counter.readBigInt64BE() : null))
    : [];
  t.strictSame(counters, [21n, null, 12n, 3n]);
  client.close();
});

t.test('transactions that lock the same keys in opposite orders all commit', async (t) => {
  const world = await SimWorld.start({ splitKeys });
  const clients = [await world.connect(), await world.connect(), await world.connect()];
  const keys = ['a', 'h', 'n', 'z'];
  const writes = clients.flatMap((client, one) =>
    Array.from({ length: 8 }, (_, round) => {
      const from = must(keys[(one + round) % 4], 'a key');
      const to = must(keys[(one * 3 + round * 2 + 1) % 4], 'a key');
      return client
        .write({ mutations: [add(from, -1n), ...(from === to ? [] : [add(to, 1n)])] })
        .then(() => from === to);
    }),
  );
  const alone = (await world.resolve(Promise.all(writes))).filter((isAlone) => isAlone).length;
  const [client] = clients;
  const values = await world.resolve(must(client, 'a client').batchGet(keys));
  const total = values.reduce((sum, value) => sum + (value?.readBigInt64BE() ?? 0n), 0n);
  t.equal(total, BigInt(-alone));
  for (const one of clients) one.close();
});

t.test('a client that crashes at any point leaves its write atomic, and its locks are soon resolved', async (t) => {
  const world = await SimWorld.start({ splitKeys });
  const reader = await world.connect();
  const seen = new Set<string>();
  for (let round = 0; round < 14; round++) {
    const client = await world.connect();
    const value = `${round}`;
    const write = client.write({ mutations: [set('a', value), set('h', value), set('n', value)] });
    write.catch(() => undefined);
    await world.clock.advance(round / 2);
    client.close();
    const found = await world.resolve(textsAtOnce(reader, 'a', 'h', 'n'));
    t.equal(new Set(found).size, 1, `${found.join()} after ${round / 2} ms`);
    seen.add(found[0] === value ? 'written' : 'not written');
    await world.resolve(reader.write({ mutations: ['a', 'h', 'n'].map((key) => set(key, '-')) }));
  }
  t.strictSame(seen, new Set(['written', 'not written']));
  // The stores resolve the remaining locks in the background.
  await world.clock.advance(12_000);
  t.equal(leftIn(world), 0);
  reader.close();
});

t.test('a commit without a response blocks later writes to its keys only until its deadline', async (t) => {
  const world = await SimWorld.start({ splitKeys });
  const client = await world.connect();
  const keys = ['a', 'h', 'n', 'z'];
  for (const key of keys) await world.resolve(client.set(key, '0'));
  const leaders = world.shardIds().map((shardId) => world.leaderOf(shardId).name);
  // The shard with the most mutations is the primary. The two shards have leaders on different stores.
  const primary = 0;
  const other = leaders.findIndex((name) => name !== leaders[primary]);
  const [key = '', otherKey = ''] = [keys[primary], keys[other]];
  const unheard = must(leaders[primary], 'a leader');
  world.cluster.net.cut(unheard, 'client-1');
  const write = { mutations: [set(key, '1'), set(`${key}a`, '1'), set(otherKey, '1')], timeoutMs: 3_000 };
  await assertRejects(t, world.resolve(client.write(write)), {
    code: 'UNDETERMINED',
    message: /may or may not take effect/,
  });
  await world.resolve(client.set(otherKey, '2'));
  world.cluster.net.healAll();
  t.strictSame(await world.resolve(textsOf(client, key, otherKey)), ['1', '2']);
  client.close();
});

t.test(
  'the locks of a crashed client are resolved in seconds, even if clocks went back and placement is down',
  async (t) => {
    const world = await SimWorld.start({ splitKeys });
    const reader = await world.connect();
    await world.resolve(textsOf(reader, 'a', 'h', 'n'));
    const writer = await world.connectSilent();
    writer.write({ mutations: ['a', 'h', 'n'].map((key) => set(key, 'x')) }).catch(() => undefined);
    await world.clock.advance(3);
    writer.close();
    await world.clock.advance(100);
    t.ok(leftIn(world) > 0, 'its keys are locked');
    for (const { runtime } of world.cluster.stores) runtime?.stepWall(-3_600_000);
    for (const machine of world.cluster.placements) machine.kill();
    const beganMs = world.clock.nowMs;
    const texts = await world.resolve(textsAtOnce(reader, 'a', 'h', 'n'));
    t.equal(new Set(texts).size, 1);
    t.ok(world.clock.nowMs - beganMs < 10_000, `after ${world.clock.nowMs - beganMs} ms`);
    reader.close();
  },
);
