import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { Partitioning, Shard } from '../../../src/gen/skerry/v1/meta.js';
import { KeySampler, type MeasuredShard } from '../../../store/activity/key_sampler.js';
import { contendedKeysMax } from '../../../store/activity/limits.js';
import { ShardKeys } from '../../../store/shard/shard_keys.js';
import { assertMatch } from '../../support/assertions.js';

const shard = Shard.create({ shardId: 7, keyspaceId: 3, partitioning: Partitioning.HASH });
const machine: MeasuredShard = { shardId: 7, shard, shardKeys: new ShardKeys(shard) };
const engineKey = (key: string): Buffer => machine.shardKeys.engineKey(Buffer.from(key));
const row = Buffer.alloc(100);

t.test('counts a light load exactly', async (t) => {
  const sampler = new KeySampler();
  sampler.read(machine, [engineKey('a'), engineKey('b')], [row, null]);
  sampler.write(machine, { keys: [engineKey('a')], checkKeys: [] }, 5, 50);
  assertMatch(t, sampler.take(), [
    {
      keyspaceId: 3,
      shardId: 7,
      key: Buffer.from('a'),
      counts: { reads: 1, readBytes: 100, writes: 5, writtenBytes: 50 },
    },
    { key: Buffer.from('b'), counts: { reads: 1, readBytes: 0, writes: 0 } },
  ]);
  t.strictSame(sampler.take(), []);
});

t.test('estimates a hot key in a heavy load, even if the accesses are periodic', async (t) => {
  const sampler = new KeySampler();
  const hot = engineKey('hot');
  const cold = Array.from({ length: 50_000 }, (_, n) => engineKey(`cold/${n}`));
  for (const interval of ['a sudden load', 'a steady load']) {
    for (let n = 0; n < 400_000; n++)
      sampler.read(machine, [n % 8 === 0 ? hot : must(cold[n % 49_999], 'a key')], [row]);
    const found = sampler.take().sort((a, b) => (b.counts?.reads ?? 0) - (a.counts?.reads ?? 0));
    const { key, counts } = must(found[0], 'a key');
    t.equal(key.toString(), 'hot', interval);
    t.ok(Math.abs((counts?.reads ?? 0) / 50_000 - 1) < 0.25, `${counts?.reads} of 50,000 reads`);
    if (interval === 'a steady load') t.equal(found.length, 1, 'evenly spread keys are not reported');
  }
});

t.test('the number of contended keys is bounded', async (t) => {
  const sampler = new KeySampler();
  for (let n = 0; n < contendedKeysMax; n++) must(sampler.contended(machine, engineKey(`${n}`)), 'counts').conflicts++;
  t.equal(sampler.contended(machine, engineKey('one more')), null);
  assertMatch(t, sampler.contended(machine, engineKey('0')), { conflicts: 1 }, 'a known key is still counted');
});
