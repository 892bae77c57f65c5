import assert, { deepStrictEqual as same } from 'node:assert/strict';
import { must } from '../../../src/base/assert.js';
import type { Codec, KeyPart, Kv } from '../../../src/client/index.js';
import type { ClusterUser, Fixture } from './cluster_user.js';
import { collect, pollCommand } from './command.js';

export const yearMs = 365 * 86_400_000;

const tuples: KeyPart[][] = [
  ...[[Uint8Array.of(0, 255)], [''], ['a'], ['a', 1], ['a\0b'], ['é😀']],
  ...[[-Infinity], [-1.5], [0], [1e300], [-(2n ** 70n)], [5n], [false], [true]],
];

/** Makes Buffer and Uint8Array compare equal. */
function normalize(key: unknown): unknown {
  return Array.isArray(key) ? key.map(normalize) : key instanceof Uint8Array ? [...key] : key;
}

const customCodec: Codec<string> = {
  tag: 200,
  encode: (text) => Buffer.from(text, 'utf16le'),
  decode: (bytes) => bytes.toString('utf16le'),
};
const valuesByCodec = {
  json: { a: [1, 2.5, null, 'é'], b: { c: true } },
  text: 'grüße 😀',
  bytes: Buffer.from([0, 1, 254, 255]),
  v8: new Map<string, unknown>(Object.entries({ set: new Set([1n]), date: new Date(1e12), nan: NaN })),
  counter: -7n,
};
const codecNames = Object.keys(valuesByCodec) as (keyof typeof valuesByCodec)[];
const largeValue = Buffer.from(Array.from({ length: 1 << 20 }, (_, i) => (i * 31 + (i >> 9)) & 255));

const rowNumbers = Array.from({ length: 1_000 }, (_, i) => i);
const rowKey = (i: number): string => `row/${String(i).padStart(5, '0')}`;
const rowValue = (i: number): string => `value ${i} `.repeat(1 + (i % 7));

async function writeRows(kv: Kv): Promise<void> {
  await kv.raw.batchWrite(rowNumbers.map((i) => ({ type: 'set', key: rowKey(i), value: rowValue(i) })));
}

async function checkRows(kv: Kv, exists: (i: number) => boolean): Promise<void> {
  const found = (await collect(kv.raw.scan())).map(({ key, value }) => `${String(key)}=${String(value)}`);
  same(
    found.sort(),
    rowNumbers.filter(exists).map((i) => `${rowKey(i)}=${rowValue(i)}`),
  );
  // A scan would also find keys that are in the wrong shard.
  for (const i of rowNumbers.filter((i) => i % 97 === 0)) {
    same((await kv.raw.get(rowKey(i)))?.toString(), exists(i) ? rowValue(i) : undefined);
  }
}

interface ShardBounds {
  readonly shardId: number;
  readonly startKey: string;
  readonly endKey: string;
}

export async function listShards({ command }: ClusterUser, keyspace: string): Promise<ShardBounds[]> {
  const shards = await command.json<ShardBounds[]>(`shard list --keyspace ${keyspace}`);
  return shards
    .map(({ shardId, startKey, endKey }) => ({ shardId, startKey, endKey }))
    .sort((a, b) => (a.startKey < b.startKey ? -1 : 1));
}

/** A split or a merge shows in the list only after the leaders have reported it. */
function waitForShards(user: ClusterUser, keyspace: string, count: number): Promise<ShardBounds[]> {
  return pollCommand(`${keyspace} has ${count} shards`, async () => {
    const shards = await listShards(user, keyspace);
    return shards.length === count ? shards : null;
  });
}

/** A new shard may have no leader yet, or the balancer may be moving its leader. */
async function changeShard({ command }: ClusterUser, line: string): Promise<void> {
  const { code, stderr } = await pollCommand(line, async () => {
    const run = await command.run(line);
    return /no reachable store leads|is running on shard/.test(run.stderr) ? null : run;
  });
  same(code, 0, `${line}: ${stderr}`);
}

export async function splitFirstShard(user: ClusterUser, keyspace: string, at: string): Promise<ShardBounds[]> {
  const shards = await listShards(user, keyspace);
  await changeShard(user, `shard split ${must(shards[0], 'a shard').shardId} ${at}`);
  return waitForShards(user, keyspace, shards.length + 1);
}

/** Entries that the native client writes. They need the keyspace `main`. */
export const entryFixtures: readonly Fixture[] = [
  {
    name: 'keys: strings, bytes and ordered tuples',
    async create(user) {
      const kv = await user.kv();
      for (const [i, key] of tuples.entries()) await kv.set(['tuple', ...key], i);
      await kv.set('string key', 1);
      await kv.set(Uint8Array.of(255, 0, 1), 2);
      return async (user) => {
        const kv = await user.kv();
        const found = (await collect(kv.list({ prefix: ['tuple'] }))).map(({ key, value }) => [normalize(key), value]);
        same(
          found,
          tuples.map((key, i) => [normalize(['tuple', ...key]), i]),
        );
        same([(await kv.get('string key')).value, (await kv.get(Uint8Array.of(255, 0, 1))).value], [1, 2]);
      };
    },
  },
  {
    name: 'values: every codec, an empty value and a large value',
    async create(user) {
      const kv = await user.kv();
      for (const name of codecNames) {
        await kv.typed<unknown>(user.library.codecs[name]).set(['codec', name], valuesByCodec[name]);
      }
      await kv.typed(customCodec).set(['codec', 'custom'], 'custom');
      await kv.raw.set('large', largeValue);
      await kv.raw.set('empty', '');
      return async (user) => {
        const kv = await user.kv();
        for (const name of codecNames) same((await kv.get(['codec', name])).value, valuesByCodec[name]);
        same((await kv.typed(customCodec).get(['codec', 'custom'])).value, 'custom');
        assert.ok((await kv.raw.get('large'))?.equals(largeValue), 'the large value differs');
        same((await kv.raw.get('empty'))?.length, 0);
      };
    },
  },
  {
    name: 'revisions and list cursors',
    notInBackup: true,
    async create(user) {
      const kv = await user.kv();
      const list = kv.list({ prefix: ['tuple'] }, { limit: 3 });
      await collect(list);
      const { cursor } = list;
      const revision = await kv.set('revised', 1);
      return async (user) => {
        const kv = await user.kv();
        same((await kv.get('revised')).revision, revision);
        const commit = await kv.atomic().check({ key: 'revised', revision }).set('revised/next', 1).commit();
        assert.ok(commit.ok && commit.revision > revision, 'the old revision fails a check, or revisions decreased');
        same((await kv.atomic().check({ key: 'revised', revision: null }).set('revised', 2).commit()).ok, false);
        same((await collect(kv.list({ prefix: ['tuple'] }, { after: cursor, limit: 1 })))[0]?.value, 3);
      };
    },
  },
  {
    name: 'expiry',
    async create(user) {
      const kv = await user.kv();
      await kv.set('expiry/far', 1, { expireIn: 30 * yearMs });
      await kv.set('expiry/soon', 1, { expireIn: 1_000 });
      await kv.set('expiry/touched', 1, { expireIn: 20_000 });
      await kv.touch('expiry/touched', null);
      const expiresAt = Number((await kv.get('expiry/far')).expiresAt);
      return async (user) => {
        const [far, soon, touched] = await (await user.kv()).getMany(['expiry/far', 'expiry/soon', 'expiry/touched']);
        assert.ok(Math.abs(Number(far?.expiresAt) - expiresAt) < 5_000, 'the expiry time differs');
        same([far?.value, soon?.value, touched?.value, touched?.expiresAt], [1, null, 1, null]);
      };
    },
  },
  {
    name: 'counters',
    async create(user) {
      const kv = await user.kv();
      await kv.increment('counter', 2n ** 60n);
      await kv.atomic().sum('counter', 5n).max('counter/max', 9n).commit();
      return async (user) => {
        const kv = await user.kv();
        same(await kv.increment('counter', 1n), 2n ** 60n + 6n);
        same(await kv.increment('counter', -1n), 2n ** 60n + 5n);
        same((await kv.get('counter/max')).value, 9n);
      };
    },
  },
  {
    name: 'a hash keyspace with a split',
    async create(user) {
      await user.createKeyspace('hashed', '--shards', '4');
      await writeRows(await user.kv('hashed'));
      await splitFirstShard(user, 'hashed', '--at-hex 1000');
      return async (user) => checkRows(await user.kv('hashed'), () => true);
    },
  },
  {
    name: 'an ordered keyspace with splits, a merge, a deleted key and a deleted range',
    async create(user) {
      await user.createKeyspace('ordered');
      const kv = await user.kv('ordered');
      await writeRows(kv);
      await splitFirstShard(user, 'ordered', `--at ${rowKey(600)}`);
      const [, middle, last] = await splitFirstShard(user, 'ordered', `--at ${rowKey(200)}`);
      await changeShard(user, `shard merge ${must(last, 'a shard').shardId} --into ${must(middle, 'a shard').shardId}`);
      await waitForShards(user, 'ordered', 2);
      await kv.raw.deleteRange({ start: rowKey(180), end: rowKey(220) });
      await kv.raw.delete(rowKey(7));
      return async (user) => checkRows(await user.kv('ordered'), (i) => i !== 7 && (i < 180 || i >= 220));
    },
  },
];
