import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { type ClientMutation, toWireMutation } from '../../../../src/client/core/mutations.js';
import {
  type BufferedKey,
  type BufferedMutation,
  rowAfter,
  WriteBuffer,
} from '../../../../src/client/core/transactions/write_buffer.js';
import { codecs } from '../../../../src/client/kv/codecs.js';
import { counterTag } from '../../../../src/net/wire/kv_codec.js';

const key = Buffer.from('k');
const counter = (value: bigint) => ({ value: Buffer.from(codecs.counter.encode(value)), tag: counterTag });
const writes = [{}, { keepExpiry: true }]
  .flatMap((keep) => [0, 1_000, 2_000].map((expireInMs) => ({ key, expireInMs, ...keep })))
  .flatMap((fields, at): ClientMutation[] => [
    { type: 'set', ...counter(BigInt(at)), ...fields },
    { type: 'fold', by: 'sum', operand: BigInt(at + 1), ...fields },
  ])
  .concat({ type: 'delete', key }, { type: 'touch', key, expireInMs: 3_000 })
  .map((one) => toWireMutation(one) as BufferedMutation);

function buffer(mutations: readonly BufferedMutation[]): BufferedKey {
  const buffered = new WriteBuffer();
  for (const mutation of mutations) buffered.add('k', mutation);
  return must(buffered.keys.get('k'), 'the key');
}

t.test('a write that is repeated stays one mutation, whatever its expiry', async (t) => {
  const lengths = writes.map((write) => buffer([write, write, write]).mutations.length);
  t.strictSame(lengths, Array<number>(writes.length).fill(1));
});

t.test('combined writes have the effect of the separate ones', async (t) => {
  const sequences = writes.flatMap((a) => writes.flatMap((b) => writes.map((c) => [a, b, c])));
  for (const stored of [null, { ...counter(50n), revision: 7, expiresAtMs: 9_000 }]) {
    const describe = (buffered: BufferedKey): string => {
      const row = rowAfter(buffered, stored, 100);
      return row === null ? 'missing' : `${row.value.toString('hex')} ${row.tag} ${row.expiresAtMs}`;
    };
    const differs = (mutations: BufferedMutation[]): boolean =>
      describe(buffer(mutations)) !== describe({ name: 'k', key, mutations });
    t.strictSame(sequences.filter(differs), []);
  }
});

t.test('a write that cannot be combined does not visit the earlier writes of its key', async (t) => {
  const fold = (by: 'sum' | 'max') => toWireMutation({ type: 'fold', key, by, operand: 1n }) as BufferedMutation;
  let visits = 0;
  const first = new Proxy(fold('sum'), {
    get: (target, name): unknown => {
      visits++;
      return Reflect.get(target, name);
    },
  });
  const countVisits = (rounds: number): number => {
    visits = 0;
    buffer([first, ...Array.from({ length: rounds }, () => [fold('max'), fold('sum')]).flat()]);
    return visits;
  };
  t.equal(countVisits(100), countVisits(1));
});
