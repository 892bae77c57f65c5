import t from 'tap';
import { Partitioning, Shard } from '../../../src/gen/skerry/v1/meta.js';
import { encodeRowsResult } from '../../../src/net/wire/kv_codec.js';
import { KeySampler } from '../../../store/activity/key_sampler.js';
import { loadSplitSamplesMin } from '../../../store/limits.js';
import { findLoadSplitKey } from '../../../store/shard/load_split_key.js';
import { ShardKeys } from '../../../store/shard/shard_keys.js';
import { createRandom } from '../../support/random.js';

const bounds = { startKey: Buffer.from('b'), endKey: Buffer.from('y') };
const ordered = Shard.create({ shardId: 1, keyspaceId: 2, partitioning: Partitioning.RANGE, ...bounds });
const noKey = Buffer.alloc(0);

/** A page of a scan. Without `next`, it reaches the end of its range. */
interface Page {
  readonly start?: string;
  readonly end?: string;
  readonly next?: string;
  readonly reverse?: boolean;
}

/** Returns the split key after these requests, of which the first half is in an earlier interval. */
function split(count: number, requestAt: (at: number) => string | string[] | Page, shard = ordered): Buffer | null {
  const sampler = new KeySampler();
  const machine = { shardId: 1, shard, shardKeys: new ShardKeys(shard) };
  for (let at = 0; at < count; at++) {
    if (at === count / 2) sampler.take();
    const request = requestAt(at);
    if (typeof request === 'string') {
      sampler.read(machine, [machine.shardKeys.engineKey(Buffer.from(request))], [null]);
      continue;
    }
    if (Array.isArray(request)) {
      const keys = request.map((key) => machine.shardKeys.engineKey(Buffer.from(key)));
      sampler.write(machine, { keys, checkKeys: [] }, 1, 0);
      continue;
    }
    const { start = '', end = '', next = '', reverse = false } = request;
    const scan = { startKey: Buffer.from(start), endKey: Buffer.from(end), prefix: noKey, reverse };
    sampler.scan(machine, scan, encodeRowsResult({ rows: [], more: next !== '', nextKey: Buffer.from(next) }));
  }
  return findLoadSplitKey(shard, sampler.recentSamples());
}

t.test('splits at the median of the requests', async (t) => {
  t.equal(split(200, (at) => `c${at % 10}`)?.toString(), 'c5');
  const forward = (at: number): Page => ({ start: `c${at % 10}`, next: `c${at % 10}z` });
  t.equal(split(200, forward)?.toString(), 'c5', 'scans count');
  const reverse = (at: number): Page => ({ end: `c${at % 10}z`, next: `c${at % 10}`, reverse: true });
  t.equal(split(200, reverse)?.toString(), 'c5', 'reverse scans count where they read');
  t.equal(split(400, (at) => (at % 2 === 0 ? 'z' : `c${(at >> 1) % 10}`))?.toString(), 'c5', 'other shards do not');
});

t.test('separates a hot key from other load', async (t) => {
  t.equal(split(200, (at) => (at % 4 === 0 ? 'd' : 'c'))?.toString(), 'd');
  t.equal(split(200, (at) => (at % 4 === 0 ? 'c' : 'd'))?.toString(), 'd');
});

t.test('separates streams of ascending or descending keys', async (t) => {
  const streams = (count: number, step: number) => (at: number) => `${'cdef'[at % count]}${5_000 + step * at}`;
  t.equal(split(200, streams(2, 1))?.toString()[0], 'd');
  t.equal(split(200, streams(2, -1))?.toString()[0], 'd');
  const uneven = (at: number): string => `${at % 3 === 0 ? 'd' : 'c'}${5_000 + at}`;
  for (const keyAt of [streams(2, 1), streams(2, -1), uneven]) {
    const key = split(200, keyAt)?.toString() ?? '';
    const future = [3_000, 3_001, 3_002, 3_003].map(keyAt);
    t.ok(
      future.every((one) => one < key === one.startsWith('c')),
      `each stream stays on its side of ${key}`,
    );
  }
});

t.test('finds no key if a split would not spread the load', async (t) => {
  const cases: Record<string, (at: number) => string | Page> = {
    'one key': () => 'c',
    'the first key': () => 'b',
    'one key and little else': (at) => (at % 10 === 0 ? `d${at}` : 'c'),
    'scans to the end of the shard': (at) => ({ start: `c${at % 10}` }),
    'scans of the whole shard beside other load': (at) => (at % 5 < 3 ? {} : `c${at % 97}`),
    'ascending keys': (at) => `c${1_000 + at}`,
    'descending keys': (at) => `c${9_000 - at}`,
  };
  for (const [name, keyAt] of Object.entries(cases)) t.equal(split(200, keyAt), null, name);
  const few = split(loadSplitSamplesMin - 2, (at) => `c${at % 4}`);
  t.equal(few, null, 'too few samples');
});

t.test('a shard of a hash keyspace is split between slots', async (t) => {
  const hashed = Shard.create({ shardId: 1, keyspaceId: 2, partitioning: Partitioning.HASH });
  const key = split(200, (at) => `key${at % 20}`, hashed);
  t.strictSame([key?.length, (key?.readUInt16BE(0) ?? 1) % 4], [2, 0]);
  const tagged = split(200, (at) => `{tag}${at % 20}`, hashed);
  t.equal(tagged, null, 'one hash tag');
});

t.test('keeps the keys of small writes together', async (t) => {
  const random = createRandom();
  const account = (): string => `c${random.int(1_000, 9_999)}`;
  const transfers = (at: number): string | string[] => (at % 3 === 0 ? [account(), account()] : account());
  t.equal(split(600, transfers), null, 'transfers between any two accounts');
  const withinTenants = (at: number): string[] => ['a', 'z'].map((field) => `c${at % 10}/${field}`);
  t.match(split(200, withinTenants)?.toString(), /^c[4-6]\/a$/, 'writes within tenants');
  t.ok(
    split(20, () => Array.from({ length: 40 }, account)),
    'bulk writes',
  );
  t.ok(
    split(600, (at) => (at % 100 === 0 ? [account(), account()] : account())),
    'rare transfers',
  );
});
