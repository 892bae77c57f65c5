import t from 'tap';
import { Partitioning, Shard } from '../../../src/net/gen/skerry/v1/meta.js';
import { KeySampler } from '../../../store/activity/key_sampler.js';
import { loadSplitSamplesMin } from '../../../store/limits.js';
import { findLoadSplitKey } from '../../../store/shard/load_split_key.js';
import { ShardKeys } from '../../../store/shard/shard_keys.js';

const bounds = { startKey: Buffer.from('b'), endKey: Buffer.from('y') };
const ordered = Shard.create({ shardId: 1, keyspaceId: 2, partitioning: Partitioning.RANGE, ...bounds });
const noKey = Buffer.alloc(0);

/** Returns the split key after requests for these keys, of which the first half is in an earlier interval. */
function split(count: number, keyAt: (at: number) => string, shard = ordered, isScan = false): Buffer | null {
  const sampler = new KeySampler();
  const machine = { shardId: 1, shard, shardKeys: new ShardKeys(shard) };
  for (let at = 0; at < count; at++) {
    if (at === count / 2) sampler.take();
    const key = Buffer.from(keyAt(at));
    if (isScan) sampler.scan(machine, { startKey: key, endKey: noKey });
    else sampler.read(machine, [machine.shardKeys.engineKey(key)], [null]);
  }
  return findLoadSplitKey(shard, sampler.recentSamples());
}

t.test('splits at the median of the requests', async (t) => {
  t.equal(split(200, (at) => `c${at % 10}`)?.toString(), 'c5');
  t.equal(split(200, (at) => `c${at % 10}`, ordered, true)?.toString(), 'c5', 'scans count');
  t.equal(split(400, (at) => (at % 2 === 0 ? 'z' : `c${(at >> 1) % 10}`))?.toString(), 'c5', 'other shards do not');
});

t.test('separates a hot key from other load', async (t) => {
  t.equal(split(200, (at) => (at % 4 === 0 ? 'd' : 'c'))?.toString(), 'd');
  t.equal(split(200, (at) => (at % 4 === 0 ? 'c' : 'd'))?.toString(), 'd');
});

t.test('finds no key if a split would not spread the load', async (t) => {
  const cases: Record<string, (at: number) => string> = {
    'one key': () => 'c',
    'the first key': () => 'b',
    'one key and little else': (at) => (at % 10 === 0 ? `d${at}` : 'c'),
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
