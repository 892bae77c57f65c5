import { deepStrictEqual as same } from 'node:assert/strict';
import { once } from 'node:events';
import type { ListedMessage } from '../../../src/client/index.js';
import { eventually } from '../../cluster/support.js';
import type { ClusterUser, Fixture } from './cluster_user.js';
import { collect } from './command.js';
import { yearMs } from './entry_fixtures.js';
import { assertContains } from './service_fixtures.js';

async function listMessages(user: ClusterUser, name: readonly string[]): Promise<ListedMessage<unknown>[]> {
  return collect((await user.kv()).queue(name).list());
}

/** Claims the only message of a queue, and closes the client while the handler runs. */
async function claimAndLeave(user: ClusterUser, name: readonly string[], visibilityTimeout: number): Promise<void> {
  const kv = await user.kvWithToken(user.options.token);
  let isClaimed = false;
  kv.queue(name).consume(
    async ({ signal }) => {
      isClaimed = true;
      await once(signal, 'abort');
    },
    { visibilityTimeout },
  );
  await eventually('the message is claimed', () => (isClaimed ? true : null));
  await kv.close();
}

/** Handles `count` messages, and returns the id, the value and the attempt of each. */
async function consume(user: ClusterUser, name: readonly string[], count: number): Promise<unknown[]> {
  const received: unknown[] = [];
  const queue = (await user.kv()).queue(name);
  const consumer = queue.consume(({ id, value, attempt }) => void received.push([id, value, attempt]), {
    backoff: [0],
  });
  await eventually(`${count} messages`, () => (received.length >= count ? true : null)).finally(() => consumer.stop());
  return received;
}

/** The queues of the native client. They need the keyspace `main`. */
export const queueFixtures: readonly Fixture[] = [
  {
    name: 'queues: delayed and claimed messages, and dead letters',
    async create(user) {
      const kv = await user.kv();
      const delayed = await kv.enqueue(['delayed'], { order: 1 }, { delay: yearMs });
      const claimed = await kv.enqueue(['claimed'], { order: 2 });
      await claimAndLeave(user, ['claimed'], 86_400_000);
      const failed = await kv.enqueue(['failing'], { order: 3 });
      const failing = kv.queue(['failing']);
      const errors: unknown[] = [];
      const options = { maxAttempts: 1, onError: (error: unknown) => void errors.push(error) };
      const consumer = failing.consume(() => Promise.reject(new Error('no stock')), options);
      await eventually('a dead letter', async () => ((await failing.deadLetters.count()) === 1 ? true : null));
      await consumer.stop();
      same(errors.length, 1);

      const names = [['delayed'], ['claimed'], ['failing'], ['failing', 'dead']];
      const listed = await Promise.all(names.map((name) => listMessages(user, name)));
      assertContains(listed, [
        [{ id: delayed, value: { order: 1 }, isLeased: false }],
        [{ id: claimed, value: { order: 2 }, isLeased: true }],
        [],
        [{ id: failed, value: { order: 3 }, lastError: 'no stock' }],
      ]);
      return async (user) => assertContains(await Promise.all(names.map((name) => listMessages(user, name))), listed);
    },
  },
  {
    name: 'queues: pending messages are delivered in order, and an expired claim is delivered again',
    consumed: true,
    async create(user) {
      const kv = await user.kv();
      const first = await kv.enqueue(['pending'], 'first');
      const second = await kv.enqueue(['pending'], 'second', { delay: 1_000 });
      const abandoned = await kv.enqueue(['abandoned'], 'again');
      await claimAndLeave(user, ['abandoned'], 10_000);
      return async (user) => {
        same(await consume(user, ['pending'], 2), [
          [first, 'first', 1],
          [second, 'second', 1],
        ]);
        same(await consume(user, ['abandoned'], 1), [[abandoned, 'again', 2]]);
        same([await listMessages(user, ['pending']), await listMessages(user, ['abandoned'])], [[], []]);
      };
    },
  },
];
