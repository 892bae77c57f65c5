import { setImmediate as nextTurn } from 'node:timers/promises';
import t from 'tap';
import { Prng } from '../../../src/base/prng.js';
import { readInOrder } from '../../../src/client/core/ordered_reads.js';
import type { BatchContext } from '../../../src/client/core/router/batch.js';
import type { Operation } from '../../../src/client/core/router/operation.js';
import { SkerryError } from '../../../src/client/index.js';
import { orderedReadBytesMax } from '../../../src/client/limits.js';
import { encodeRowsResult, ResultKind } from '../../../src/net/wire/kv_codec.js';
import { encodeRowHeader } from '../../../src/net/wire/row_codec.js';

/** The letter of a key is its shard. The store of the client leads shard a. */
const names = ['a1', 'a2', 'b1', 'b2', 'c1', 'c2', 'd1'];

/** Answers the requests in a random order, between random writes. A missing key has revision 0. */
async function read(prng: Prng, keys: readonly string[], faultChance: number, value = Buffer.alloc(0)) {
  const revisions = new Map(names.map((name) => [name, Number(value.length > 0 || prng.chance(0.5))]));
  const states = [new Map(revisions)];
  const lastWrites = new Map<string, number>();
  const writeSome = (): void => {
    while (prng.chance(faultChance)) {
      const name = keys[prng.nextU32() % keys.length] ?? '';
      revisions.set(name, prng.chance(0.5) ? 0 : states.length + 1);
      lastWrites.set(name, states.push(new Map(revisions)));
    }
  };
  const findRow = (key: Buffer): Buffer | null => {
    const revision = revisions.get(String(key)) ?? 0;
    return revision === 0 ? null : Buffer.concat([encodeRowHeader(0, revision, 0), value]);
  };
  const sent: Operation[] = [];
  const core = {
    encodedKey: (key: Buffer) => key,
    findShard: (key: Buffer) => ({ shardId: key[0] }),
    getNow: (key: Buffer) => (String(key).startsWith('a') && !prng.chance(faultChance / 8) ? findRow(key) : undefined),
    submit: (operation: Operation) => sent.push(operation),
  };
  const reading = readInOrder(
    { core } as unknown as BatchContext,
    keys.map((key) => Buffer.from(key)),
  );
  await nextTurn();
  while (sent.length > 0) {
    for (const operation of sent.splice(prng.nextU32() % sent.length, 1)) {
      const asked = [operation.key, ...operation.moreKeys].map((key) => ({ key, row: findRow(key) }));
      const rows = asked.flatMap(({ key, row }) => (row === null ? [] : [{ key, row }]));
      const write = Math.max(...asked.map(({ key, row }) => (row === null ? (lastWrites.get(String(key)) ?? 0) : 0)));
      const body = encodeRowsResult(
        { rows, more: false, nextKey: Buffer.alloc(0) },
        { source: 1, read: states.length, write, change: 0 },
      );
      if (prng.chance(faultChance / 20)) operation.reject(new SkerryError('DEADLINE_EXCEEDED', 'timed out'));
      else operation.accept(ResultKind.rows, body);
    }
    writeSome();
    await nextTurn();
  }
  return { states, found: (await reading).map((row) => row?.revision ?? 0) };
}

const pickKeys = (prng: Prng): string[] =>
  Array.from({ length: prng.int(2, 9) }, () => names[prng.nextU32() % names.length] ?? '');

t.test('every result is that of reading the keys one after the other', async (t) => {
  const wrongSeeds: number[] = [];
  for (let seed = 1; seed <= 4_000; seed++) {
    const prng = new Prng(seed);
    const keys = pickKeys(prng);
    const { states, found } = await read(prng, keys, 0.7);
    let time = 0;
    for (const [at, revision] of found.entries()) {
      while (time < states.length && states[time]?.get(keys[at] ?? '') !== revision) time++;
    }
    if (time === states.length) wrongSeeds.push(seed);
  }
  t.strictSame(wrongSeeds, []);
});

t.test('without writes, one call reads all keys whose values fit into its limit', async (t) => {
  const prng = new Prng(1);
  for (let round = 0; round < 30; round++) {
    const keys = pickKeys(prng);
    t.equal((await read(prng, keys, 0)).found.length, keys.length);
  }
  for (const keys of [
    ['a1', 'a2'],
    ['b1', 'b2'],
  ]) {
    t.strictSame((await read(prng, keys, 0, Buffer.alloc(orderedReadBytesMax / 2))).found, [1]);
  }
});
