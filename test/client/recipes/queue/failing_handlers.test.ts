import t from 'tap';
import { connect, type Consumer, type Queue } from '../../../../src/client/index.js';
import { ownHandlerWaitMs } from '../../../../src/client/recipes/queue/limits.js';
import { assertMatch } from '../../../support/assertions.js';
import { SimWorld } from '../../support/sim_world.js';
import { collect } from '../../core/transactions/support.js';

const world = await SimWorld.start({});
const quiet = { onError: (): void => undefined };

async function untilEmpty(queue: Queue): Promise<void> {
  while ((await queue.count()) > 0) await world.pass(100);
}

await world.test(t, 'a message that crashes its consumer takes no other to the dead letters', async (t, kv) => {
  const queue = kv.queue<number>('crash');
  for (let value = 0; value < 12; value++) await queue.enqueue(value);
  const attempts = new Map<number, number>();
  while ((await queue.count()) > 0) {
    const worker = await connect(world.options());
    const handle = async ({ value, attempt, signal }: { value: number; attempt: number; signal: AbortSignal }) => {
      await world.pass(value === 3 ? 5 : 20);
      if (value === 3) await worker.close();
      else if (!signal.aborted) attempts.set(value, attempt);
    };
    worker
      .queue<number>('crash')
      .consume(handle, { ...quiet, concurrency: 10, visibilityTimeout: 1_000, maxAttempts: 3 });
    await world.pass(600);
    await worker.close();
    await world.pass(1_000);
  }
  assertMatch(t, await collect(queue.deadLetters.list()), [{ value: 3, lastError: /visibility timeout/ }]);
  t.strictSame([attempts.size, Math.max(...attempts.values())], [11, 2]);
});

await world.test(t, 'messages whose claim expired run one at a time, and hold up no others', async (t, kv) => {
  const queue = kv.queue<string>('suspects');
  const options = { ...quiet, concurrency: 4, visibilityTimeout: 1_000 };
  await Promise.all(Array.from({ length: 8 }, () => queue.enqueue('suspect')));
  const crashed = await connect(world.options());
  crashed.queue('suspects').consume(() => new Promise(() => undefined), { ...options, concurrency: 8 });
  await world.pass(200);
  await crashed.close();
  await world.pass(1_100);
  await Promise.all(Array.from({ length: 6 }, () => queue.enqueue('new')));
  const events: string[] = [];
  queue.consume(async ({ value }) => {
    events.push(value);
    if (value === 'new') return;
    await world.pass(400);
    events.push('end');
  }, options);
  await untilEmpty(queue);
  const later = Array.from({ length: 7 }, () => ['suspect', 'end']).flat();
  t.strictSame(events, ['suspect', ...Array<string>(6).fill('new'), 'end', ...later]);
});

await world.test(t, 'a handler may throw any value', async (t, kv) => {
  const cycle: Record<string, unknown> = {};
  cycle['self'] = cycle;
  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  const thrown: [unknown, string][] = [
    [Object.assign(new Error(), { message: { field: 'is invalid' } }), '{"field":"is invalid"}'],
    [Object.assign(new TypeError(), { message: undefined }), 'TypeError'],
    [Object.assign(Object.create(null) as object, { id: 1n }), '{"id":"1"}'],
    [{ status: 503, message: 'try later' }, 'try later'],
    [new Error(), 'an error without a message'],
    [Symbol('stop'), 'Symbol(stop)'],
    [undefined, 'undefined'],
    [cycle, 'a value that cannot be shown as text'],
    [proxy, 'a value that cannot be shown as text'],
  ];
  const warnings = t.capture(process, 'emitWarning', () => undefined);
  const queue = kv.queue<number>('thrown');
  for (const at of thrown.keys()) await queue.enqueue(at);
  const handle = ({ value }: { value: number }): never => {
    throw thrown[value]?.[0];
  };
  const consumer = queue.consume(handle, { maxAttempts: 1 });
  await Promise.race([untilEmpty(queue), consumer.done]);
  const dead = await collect(queue.deadLetters.list());
  t.strictSame(
    dead.map(({ lastError }) => lastError),
    thrown.map(([, text]) => text),
  );
  t.equal(warnings().length, thrown.length);
});

await world.test(t, 'a handler that awaits stop() waits for the other handlers, not for itself', async (t, kv) => {
  const queue = kv.queue<string>('stop');
  for (const value of ['slow', 'stops', 'stops']) await queue.enqueue(value);
  const events: string[] = [];
  const consumer: Consumer = queue.consume(
    async ({ value }) => {
      await world.pass(value === 'slow' ? 2 * ownHandlerWaitMs : 10);
      if (value === 'stops') await consumer.stop();
      events.push(value);
    },
    { concurrency: 3 },
  );
  await consumer.done;
  t.strictSame([events, await queue.count()], [['slow', 'stops', 'stops'], 0]);
});

await world.test(t, 'a stop() that a handler does not await still waits for that handler', async (t, kv) => {
  const queue = kv.queue('unawaited');
  await queue.enqueue(1);
  await new Promise<void>((resolve) => {
    const consumer: Consumer = queue.consume(async () => {
      resolve(consumer.stop());
      await world.pass(1_000);
    });
  });
  t.equal(await queue.count(), 0);
});
