import t from 'tap';
import { assertRejects } from '../../../support/assertions.js';
import { collect, once, times, twoClients } from './support.js';
import { furtherTest } from '../../../support/rounds.js';

/* One test for each isolation anomaly. The keys 'a…' and 'x…' are in different shards. */

const { cluster, kv, other } = await twoClients(t);
t.beforeEach(async () => {
  await cluster.clear();
  await kv.atomic().set('a', 10).set('x', 20).commit();
});
const values = async () => (await kv.getMany(['a', 'x'])).map(({ value }) => value);

t.test('G0, dirty write: the writes of two transactions do not interleave', async (t) => {
  for (let round = 0; round < 20; round++) {
    await Promise.all([
      kv.transaction((tx) => void tx.set('a', 1).set('x', 1)),
      other.transaction((tx) => void tx.set('x', 2).set('a', 2)),
    ]);
    const [a, x] = await values();
    t.equal(a, x);
  }
});

t.test('G1a, aborted read: no reader sees the writes of a transaction that rolls back', async (t) => {
  const failure = new Error('rejected');
  const aborted = kv.transaction(async (tx) => {
    tx.set('a', 99);
    t.equal((await other.get('a')).value, 10);
    throw failure;
  });
  await assertRejects(t, aborted, failure);
  t.strictSame(await values(), [10, 20]);
});

t.test('G1b, intermediate read: no reader sees a value that the transaction overwrites', async (t) => {
  await kv.transaction(async (tx) => {
    tx.set('a', 99);
    t.equal((await other.get('a')).value, 10);
    tx.set('a', 11);
  });
  t.strictSame(await values(), [11, 20]);
});

t.test('G1c, circular information flow: two transactions do not each read the other', async (t) => {
  const [first, second] = await Promise.all([
    kv.transaction(async (tx) => (await tx.set('a', 11).get('x')).value),
    other.transaction(async (tx) => (await tx.set('x', 22).get('a')).value),
  ]);
  t.ok((first === 20 && second === 11) || (first === 22 && second === 10), 'exactly one ran after the other');
});

t.test('lost update: an increment between the read and the write is not overwritten', async (t) => {
  const interfere = once(() => other.update('a', (old) => (old ?? 0) + 1));
  await kv.transaction(async (tx) => {
    const { value } = await tx.get('a');
    await interfere();
    tx.set('a', (value ?? 0) + 1);
  });
  t.strictSame(await values(), [12, 20]);
});

t.test('read skew: a transfer between two reads does not change their sum', async (t) => {
  const transfer = once(() => other.atomic().set('a', 5).set('x', 25).commit());
  const sum = await kv.transaction(
    async (tx) => {
      const a = await tx.get('a');
      await transfer();
      return (a.value ?? 0) + ((await tx.get('x')).value ?? 0);
    },
    { readOnly: true },
  );
  t.equal(sum, 30);
});

t.test('read skew: an exception that inconsistent reads caused is not propagated', async (t) => {
  const transfer = once(() => other.atomic().set('a', 5).set('x', 25).commit());
  let exceptions = 0;
  await kv.transaction(async (tx) => {
    const a = await tx.get('a');
    await transfer();
    if ((a.value ?? 0) + ((await tx.get('x')).value ?? 0) === 30) return;
    exceptions++;
    throw new Error('the invariant is broken');
  });
  t.equal(exceptions, 1);
});

t.test('write skew: two withdrawals from different keys cannot both rely on the same total', async (t) => {
  const withdraw = (client: typeof kv, key: string, meanwhile = async () => {}) =>
    client.transaction(async (tx) => {
      const [a, x] = await tx.getMany(['a', 'x']);
      await meanwhile();
      if ((a?.value ?? 0) + (x?.value ?? 0) < 30) return false;
      tx.set(key, ((await tx.get(key)).value ?? 0) - 30);
      return true;
    });
  t.equal(
    await withdraw(
      kv,
      'a',
      once(() => withdraw(other, 'x')),
    ),
    false,
  );
  t.strictSame(await values(), [10, -10]);
});

t.test('phantom: an insert into a listed range is not missed', async (t) => {
  const insert = once(() => other.set('h', 5));
  await kv.transaction(async (tx) => {
    const entries = await collect(tx.list({ start: 'a', end: 'y' }));
    await insert();
    tx.set(
      'z',
      entries.reduce((sum, { value }) => sum + value, 0),
    );
  });
  t.equal((await kv.get('z')).value, 35);
});

furtherTest(t, 'phantom: concurrent inserts that count an empty range respect its limit', async (t) => {
  const admitted = await times(40, (at) =>
    (at % 2 === 0 ? kv : other).transaction(async (tx) => {
      if ((await tx.count({ start: 'b', end: 'w' })) >= 5) return false;
      tx.set(`${'bhnu'[at % 4]}${at}`, at);
      return true;
    }),
  );
  t.equal(admitted.filter(Boolean).length, 5);
  t.equal(await kv.count({ start: 'b', end: 'w' }), 5);
});

t.test('phantom: an entry that moves to an earlier shard during a list is counted once', async (t) => {
  const move = once(() => other.atomic().delete('x').set('b', 20).commit());
  const keys = await kv.transaction(async (tx) => {
    const found = [];
    for await (const key of tx.list({}).keys()) {
      found.push(key);
      await move();
    }
    return found;
  });
  t.strictSame(keys, ['a', 'b']);
});

t.test('an entry that expires after it was read makes the transaction run again', async (t) => {
  await kv.set('h', 1, { expireIn: 500 });
  const wait = once(() => cluster.advance(600));
  await kv.transaction(async (tx) => {
    const entries = await collect(tx.list({ prefix: 'h' }));
    await wait();
    tx.set('a', entries.length);
  });
  t.strictSame(await values(), [0, 20]);
});
