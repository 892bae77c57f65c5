import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { partitioningHash } from '../../../src/model/encoded_key.js';
import { keyBytesMax } from '../../../src/base/limits.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { Shard } from '../../../src/gen/skerry/v1/meta.js';
import { encodeCopyOp, encodeScanOp, OpKind } from '../../../src/net/wire/kv_codec.js';
import { scanStepRowsMax } from '../../../store/limits.js';
import { ExpiryFilter } from '../../../store/kv/expiry_filter.js';
import { scanShard } from '../../../store/kv/scan_shard.js';
import { ShardKeys } from '../../../store/shard/shard_keys.js';
import { LockTable } from '../../../store/transactions/lock_table.js';
import { assertMatch } from '../../support/assertions.js';
import { StoreWorld } from '../support/store_world.js';

const none = Buffer.alloc(0);
const shard: Shard = { ...Shard.create(), shardId: 1, keyspaceId: 1, partitioning: partitioningHash };

/** Counts what scans read. */
class CountingEngine extends MemoryEngine {
  steps = 0;
  rows = 0;

  override async scan(options: Parameters<MemoryEngine['scan']>[0]): ReturnType<MemoryEngine['scan']> {
    const page = await super.scan(options);
    this.steps++;
    this.rows += page.rows.length;
    return page;
  }
}

t.test('a prefix scan in a hash keyspace takes few steps, even with a small limit', async (t) => {
  const engine = new CountingEngine();
  const keys = new ShardKeys(shard);
  const batch = engine.newBatch();
  const count = 15_000;
  for (let i = 0; i < count; i++) batch.put(keys.engineKey(Buffer.from(`many/${i}`)), none);
  batch.put(keys.engineKey(Buffer.from('rare')), none);
  await engine.write(batch);

  const scan = async (prefix: string, limit: number): Promise<number> => {
    engine.steps = engine.rows = 0;
    const bounds = { startKey: none, endKey: none, reverse: false, keysOnly: false };
    const request = { ...bounds, limit, prefix: Buffer.from(prefix) };
    const page = await scanShard(engine, { shard, expiry: new ExpiryFilter(0, null), scan: request, locks: null });
    return page !== 'overtaken' && 'rows' in page ? page.rows.length : -1;
  };
  t.equal(await scan('rare', 1), 1);
  t.ok(engine.steps < 12 + count / scanStepRowsMax, `${engine.steps} steps`);
  t.equal(await scan('many', 10), 10);
  t.ok(engine.rows <= 40, `${engine.rows} rows were read to find 10 nearby ones`);
});

/** Returns rows for the first scan and none for the next, as when many deleted rows follow. */
class SlowEngine extends MemoryEngine {
  #wasAsked = false;

  override async scan(options: Parameters<MemoryEngine['scan']>[0]): ReturnType<MemoryEngine['scan']> {
    if (this.#wasAsked) return { rows: [], more: false };
    this.#wasAsked = true;
    return { ...(await super.scan(options)), more: true };
  }
}

t.test('a multi-step scan waits for a locked key after its last row', async (t) => {
  const engine = new SlowEngine();
  const keys = new ShardKeys(shard);
  const [first, second] = ['p/1', 'p/2'].map((key) => keys.engineKey(Buffer.from(key))).sort((a, b) => a.compare(b));
  const batch = engine.newBatch();
  batch.put(must(first, 'a key'), none);
  await engine.write(batch);
  const locks = new LockTable();
  const id = { sessionId: 7, number: 1 };
  const write = { value: none, tag: 0, revision: 0, expireInMs: 0, expiresAtMs: 0 };
  locks.lock(must(second, 'a key'), { id, primaryKey: Buffer.from('a'), revision: 5, write, timeMs: 0 });
  const bounds = { startKey: none, endKey: none, reverse: false, keysOnly: false };
  const request = { ...bounds, limit: 10, prefix: Buffer.from('p/') };
  assertMatch(t, await scanShard(engine, { shard, expiry: new ExpiryFilter(0, null), scan: request, locks }), {
    lock: { id },
  });
});

const refused = { error: 'invalidArgument KEY_TOO_LARGE' };

t.test('a bound or prefix longer than any key is rejected without stopping the store', async (t) => {
  const world = await StoreWorld.start(1);
  await world.create(world.shard(1, [1]));
  const long = Buffer.alloc(keyBytesMax + 8);
  const scan = { startKey: none, endKey: none, limit: 0, reverse: false, keysOnly: false, prefix: none };
  const copy = encodeCopyOp({ startKey: long, endKey: none, view: 0, sha256: none });
  const scans = [{ startKey: long }, { endKey: long, reverse: true }, { prefix: long }];
  for (const change of scans)
    t.strictSame(await world.op(1, OpKind.scan, encodeScanOp({ ...scan, ...change })), refused);
  t.strictSame(await world.op(1, OpKind.copy, copy), refused);
  // After a row with the longest key, the next page starts at a bound that is one byte longer.
  const longest = Buffer.alloc(keyBytesMax);
  const startKey = Buffer.concat([longest, Buffer.from([0])]);
  assertMatch(t, await world.op(1, OpKind.scan, encodeScanOp({ ...scan, startKey })), { rows: [] });
  t.strictSame(world.store(1).fatals, []);
  await world.close();
});
