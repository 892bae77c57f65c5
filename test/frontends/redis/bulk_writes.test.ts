import t, { type Test } from 'tap';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import type { TransactionAttempt } from '../../../src/client/core/transactions/raw_transaction.js';
import { SkerryError } from '../../../src/client/index.js';
import { createRandom } from '../../support/random.js';
import { redisFor } from './support.js';

/** Connects eight clients, and calls `inspect` with the keys of each transaction before it commits. */
async function start(t: Test, inspect: (keys: string[]) => void = () => undefined) {
  const { connect } = await redisFor(t);
  const clients = Array.from({ length: 8 }, () => connect());
  await Promise.all(clients.map((redis) => redis.get('ready')));
  const transaction = Reflect.get(KeyspaceClient.prototype, 'transaction');
  t.teardown(() => void (KeyspaceClient.prototype.transaction = transaction));
  Reflect.set(
    KeyspaceClient.prototype,
    'transaction',
    function (this: KeyspaceClient, ...[body, options]: Parameters<typeof transaction>) {
      const inspected: typeof body = async (attempt) => {
        const result = await body(attempt);
        inspect((await (attempt as TransactionAttempt).mutations()).map(({ key }) => String(key)));
        return result;
      };
      return transaction.call(this, inspected, options);
    },
  );
  const sendAll = (toCommand: (client: number, at: number) => string[]) =>
    Promise.all(
      clients.map((redis, client) =>
        redis.pipeline(Array.from({ length: 32 }, (_, at) => toCommand(client, at))).exec(),
      ),
    );
  return { sendAll, reader: connect() };
}

t.test('only pipelines of plain SETs for many shards share their commits', async (t) => {
  let largest = 0;
  const { sendAll } = await start(t, (keys) => (largest = Math.max(largest, keys.length)));
  await sendAll((client, at) => ['set', `{${client}}${at}`, 'one shard']);
  await sendAll((client, at) => ['set', `${client}:${at}`, 'expires', 'EX', '100']);
  t.equal(largest, 32);
  await sendAll((client, at) => ['set', `${client}:${at}`, 'plain']);
  t.ok(largest > 32, `a commit had ${largest} keys`);
});

t.test('a connection does not get the error of another', async (t) => {
  let largest = 0;
  const { sendAll } = await start(t, (keys) => {
    if (!keys.some((key) => key.endsWith('5:7'))) return;
    largest = Math.max(largest, keys.length);
    throw new SkerryError('DEADLINE_EXCEEDED', 'the key is locked');
  });
  const replies = await sendAll((client, at) => ['set', `${client}:${at}`, 'v']);
  t.ok(largest > 32, 'the commit was shared');
  t.strictSame(
    replies.flatMap((all, client) => (all?.some(([error]) => error !== null) ? [client] : [])),
    [5],
  );
});

t.test('overlapping pipelines all finish, and a key ends with the last write of some connection', async (t) => {
  const random = createRandom();
  const { sendAll, reader } = await start(t);
  for (let round = 0; round < 5; round++) {
    const last = new Map<string, string[]>();
    const replies = await sendAll((client, at) => {
      const [key, value] = [`key${random.int(0, 99)}`, `${round}:${client}:${at}`];
      last.set(key, Object.assign(last.get(key) ?? [], { [client]: value }));
      return [client < round ? 'getset' : 'set', key, value];
    });
    t.strictSame(
      replies.flat().filter((reply) => reply?.[0] !== null),
      [],
    );
    const values = await reader.mget([...last.keys()]);
    t.ok([...last.values()].every((allowed, at) => allowed.includes(values[at] ?? '')));
  }
});
