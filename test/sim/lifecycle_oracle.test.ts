import t from 'tap';
import { Shard } from '../../src/gen/skerry/v1/meta.js';
import { LifecycleOracle } from './lifecycle_oracle.js';

const boundary = Buffer.from('m');

function source(version: number, expected?: { version: number; confVer: number }): Shard {
  const merge = expected && { into: { shardId: 1, epoch: expected } };
  return Shard.fromPartial({ shardId: 2, startKey: boundary, epoch: { version, confVer: 1 }, merge });
}

function target(version: number, confVer: number, endKey: Buffer = Buffer.alloc(0)): Shard {
  return Shard.fromPartial({ shardId: 1, endKey, epoch: { version, confVer } });
}

function listViolations(...shards: Shard[]): string[] {
  const oracle = new LifecycleOracle(new Set());
  return shards.flatMap(
    (shard) => oracle.observe({ name: 'changed', storeId: 1, shardId: shard.shardId, shard })?.message ?? [],
  );
}

const prepared = source(2, { version: 9, confVer: 1 });

t.test('a merge that is committed and rolled back is a violation, in either order', async (t) => {
  const violations = ['the merge of shard 2 into 1 is committed and rolled back'];
  t.strictSame(listViolations(prepared, target(10, 1), source(3)), violations);
  t.strictSame(listViolations(prepared, source(3), target(10, 1)), violations);
});

t.test('a forbidden merge, a second attempt and a lagging replica are allowed', async (t) => {
  t.strictSame(listViolations(prepared, target(10, 1, boundary), source(3)), []);
  const again = source(4, { version: 9, confVer: 2 });
  t.strictSame(listViolations(prepared, source(3), again, target(10, 2), prepared, source(3)), []);
});

t.test('only a store with a disk fault may quarantine a replica', async (t) => {
  const oracle = new LifecycleOracle(new Set([1]));
  const event = { name: 'quarantined', shardId: 2, quarantine: { replicaId: 3, reason: 'no source' } } as const;
  t.equal(oracle.observe({ ...event, storeId: 1 }), null);
  t.match(oracle.observe({ ...event, storeId: 2 })?.message, /store 2 quarantines shard 2 without a disk fault/);
});
