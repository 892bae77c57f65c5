import t from 'tap';
import { checkLoad } from '../../bench/support/load/load_check.js';
import { Prng } from '../../src/base/prng.js';
import { assertRejects } from '../support/assertions.js';

const [keys, valueBytes] = [10_000, 16];
const invalid = { message: /^a system: the comparison is invalid/ };

/** A system in memory. `check()` runs `calls` times `write` as the named operation. */
class System {
  readonly data = new Map<string, Buffer>();
  readonly #prng = new Prng(1);
  #loads = 0;

  check(operation: string, calls: number, write: (call: number) => void, failed = 0): Promise<unknown> {
    const reader = { bytes: (key: readonly unknown[]) => Promise.resolve(this.data.get(key.join('')) ?? null) };
    const load = { operation, callers: 4, keys: operation === 'transfer' ? 2 : keys, valueBytes };
    return checkLoad('a system', reader, load, () => {
      this.#loads++;
      for (let call = 0; call < calls; call++) write(call);
      return Promise.resolve({ succeeded: calls - failed, failed });
    });
  }

  put(key: string, bytes = valueBytes): void {
    this.data.set(key, Buffer.alloc(bytes, this.#loads));
  }

  putRandom(among = keys, first = 0): void {
    this.put(`user${first + this.#prng.int(0, among - 1)}`);
  }

  add(key: string, amount: number): void {
    this.data.set(key, Buffer.from(String(Number(this.data.get(key)?.toString() ?? 0) + amount)));
  }
}

t.test('accepts random puts at any load, on an empty and on a filled system', async (t) => {
  const system = new System();
  for (const calls of [1, 30, 1_000, 8_000, 70_000, 200_000]) {
    await t.resolves(
      system.check('put', calls, () => system.putRandom()),
      `${calls} puts`,
    );
  }
  await t.resolves(
    system.check('put', 8_000, () => system.putRandom(), 6_000),
    'failed puts may have been applied',
  );
});

t.test('rejects 8,000 puts that went to three keys, also after a complete fill', async (t) => {
  const system = new System();
  const message = /8000 writes to 10000 keys changed 1 of 1000 sampled keys, instead of \d+ to \d+$/;
  await assertRejects(
    t,
    system.check('put', 8_000, () => system.putRandom(3)),
    { message },
  );
  await t.resolves(system.check('fill', keys, (call) => system.put(`user${call}`)));
  await assertRejects(
    t,
    system.check('put', 8_000, () => system.putRandom(3)),
    { message },
  );
});

t.test('rejects other keys, half of the keys, smaller values, and a load without a success', async (t) => {
  const system = new System();
  await assertRejects(
    t,
    system.check('put', 8_000, () => system.putRandom(keys, keys)),
    invalid,
  );
  await assertRejects(
    t,
    system.check('put', 50_000, () => system.putRandom(keys / 2)),
    invalid,
  );
  await assertRejects(
    t,
    system.check('fill', keys, (call) => system.put(`user${call % 9_000}`)),
    invalid,
  );
  await assertRejects(
    t,
    system.check('fill', keys, (call) => system.put(`user${call}`, 3)),
    {
      message: /a value has 3 bytes instead of 16/,
    },
  );
  await assertRejects(
    t,
    system.check('put', 10, () => undefined, 10),
    invalid,
  );
});

t.test('checks the puts among gets, counters and transfers', async (t) => {
  const system = new System();
  await t.resolves(system.check('put or get', 8_000, (call) => call % 2 === 0 && system.putRandom(keys, keys)));
  await assertRejects(
    t,
    system.check('put or get', 8_000, () => undefined),
    invalid,
  );
  await t.resolves(system.check('update', 50, () => system.add('updated', 1)));
  await assertRejects(
    t,
    system.check('update', 50, (call) => system.add('updated', call % 2)),
    invalid,
  );
  await assertRejects(
    t,
    system.check('transfer', 5, () => undefined),
    invalid,
  );
  await t.resolves(system.check('transfer', 2, (call) => system.add(`account${call}`, call === 0 ? -1 : 1)));
  await assertRejects(
    t,
    system.check('transfer', 1, () => system.add('account0', 1)),
    invalid,
  );
});

t.test('an operation without a check cannot be compared', async (t) => {
  await assertRejects(t, async () => new System().check('append', 1, () => undefined), { message: /has no check/ });
});
