import t from 'tap';
import { codecs } from '../../../src/client/index.js';
import { applyMutation, type DenoRow, type SumBounds } from '../../../src/frontends/deno_kv/data/mutations.js';
import { decodeU64, encodeU64, type StoredValue } from '../../../src/frontends/deno_kv/data/values.js';
import { assertThrows } from '../../support/assertions.js';

/** Newer versions of Deno also sum numbers and bigints, with optional bounds. */
const v8 = (value: unknown): StoredValue => ({ tag: codecs.v8.tag, value: Buffer.from(codecs.v8.encode(value)) });
const key = Buffer.from('k');

function sum(present: StoredValue, by: unknown, bounds: SumBounds | null = null): unknown {
  const row = applyMutation({ ...present, expiresAtMs: 7 }, { type: 'sum', key, value: v8(by), bounds }) as DenoRow;
  t.equal(row.expiresAtMs, 7, 'an entry keeps its expiry');
  return decodeU64(row) ?? codecs.v8.decode(row.value);
}

t.test('numbers and bigints can be added only to a matching type', async (t) => {
  t.equal(sum(v8(1.5), 2), 3.5);
  t.equal(sum(v8(2n ** 70n), -1n), 2n ** 70n - 1n);
  t.equal(sum(encodeU64(5n), 2n), 7n, 'a bigint may be added to a KvU64');
  t.throws(() => sum(v8(1), 2n), /Cannot sum Number with BigInt/);
  t.throws(() => sum(v8('1'), 2), /unsupported value type/);
});

t.test('a sum outside its bounds is rejected or clamped', async (t) => {
  const bounds = { min: v8(0), max: v8(10), clamp: false };
  t.equal(sum(v8(4), 6, bounds), 10);
  t.throws(() => sum(v8(4), 7, bounds), /exceed its range limit/);
  t.equal(sum(v8(4), 7, { ...bounds, clamp: true }), 10);
  t.equal(sum(v8(4), -5, { ...bounds, clamp: true }), 0);
  assertThrows(t, () => sum(v8(4), 1, { ...bounds, max: v8(10n) }), { name: 'TypeError' });
});
