import t from 'tap';
import { sleep } from '../../../src/base/runtime.js';
import { SkerryError } from '../../../src/client/index.js';
import { startCluster } from '../../../src/testing/index.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { errorOf } from '../support/set_up.js';

const cluster = await startCluster({ stores: 1 });
t.teardown(() => cluster.stop());
const kv = await cluster.connect();
await kv.set('secret', 1);

t.test('close() can wait for calls of every kind, but not for watches or abandoned lists', async (t) => {
  const closing = await cluster.connect();
  const { runtime } = closing;
  const lock = await closing.lock('lock');
  await closing.list({}).keys().next();
  await closing.watch('a').next();
  await errorOf(closing.get('a', { signal: AbortSignal.abort() }));
  const calls = Promise.allSettled([
    ...[1, 2, 3].map((value) => closing.set('a', value)),
    closing.get('a'),
    closing.list({}).keys().next(),
    closing.transaction(async (tx) => {
      await sleep(runtime, 500);
      tx.holding(lock).set('b', (await closing.get('a')).value);
    }),
  ]);
  const beganMs = runtime.nowMs();
  await closing.close({ drain: true, timeoutMs: 20_000 });
  t.ok(runtime.nowMs() - beganMs < 5_000);
  t.strictSame(
    (await calls).filter(({ status }) => status === 'rejected'),
    [],
  );
  t.equal((await kv.get('b')).value, 3);
});

t.test('the wait of close() is bounded, and its options are checked', async (t) => {
  const closing = await cluster.connect();
  const stuck = errorOf(closing.transaction(() => new Promise(() => undefined)));
  // @ts-expect-error -- the option is misspelled
  await assertRejects(t, closing.close({ drian: true }), { details: { reason: 'UNKNOWN_OPTION' } });
  await closing.close({ drain: true, timeoutMs: 50 });
  t.equal((await stuck).code, 'CLIENT_CLOSED');
  const listener: (signal: string) => Promise<void> = closing.close.bind(closing);
  await listener('SIGTERM');
});

t.test('a timeout names its operation and shard, and has the frames of its caller', async (t) => {
  await cluster.stores[0]?.stall();
  const options = { timeoutMs: 200 };
  const calls: [string | null, () => Promise<unknown>][] = [
    ['get', () => kv.get('secret', options)],
    ['get', () => kv.raw.get('secret', options)],
    ['exists', () => kv.raw.exists('secret', options)],
    ['getMany', () => kv.getMany(['secret', 'b'], options)],
    ['set', () => kv.set('secret', 1, options)],
    ['delete', () => kv.delete('secret', options)],
    ['sum', () => kv.increment('secret', 1, options)],
    ['scan', () => kv.list({}, options).keys().next()],
    [null, () => kv.update('secret', () => 1, options)],
    [null, () => kv.transaction(() => new Promise(() => undefined), options)],
  ];
  async function handleRequest(call: () => Promise<unknown>): Promise<void> {
    await call();
  }
  for (const [operation, call] of calls) {
    const [error] = await Promise.all([errorOf(handleRequest(call)), cluster.advance(250)]);
    t.match(error.stack, /at async handleRequest/, String(call));
    t.notMatch(error.message, /secret/);
    if (operation === null) continue;
    const message = new RegExp(`^${operation} on shard ${Number(error.details['shardId'])}: `);
    assertMatch(t, error, { message, details: { operation } });
  }
  const errors = await Promise.all(Array.from({ length: 300 }, () => errorOf(kv.get('secret', options))));
  t.ok(errors.filter(({ stack }) => stack?.includes('\n') === true).length <= 100, 'a mass timeout takes few stacks');
});

t.test('the code narrows the details, and other uses of the class still compile', async (t) => {
  class Marked extends SkerryError {}
  class Extended extends SkerryError {
    readonly extra = 'extra';
  }
  const readReason = (error: unknown): string | undefined =>
    error instanceof SkerryError && error.code === 'INVALID_ARGUMENT' ? error.details.reason : undefined;
  const readDelay = (error: Error): number | undefined =>
    error instanceof SkerryError && error.code === 'SERVER_BUSY' ? error.details.retryAfterMs : undefined;
  const toText = (error: SkerryError | string): string => (error instanceof SkerryError ? error.code : error);
  const readExtra = (error: unknown): string => (error instanceof Extended ? error.extra : '');
  const keepExtra = (error: Extended | string): string => (error instanceof SkerryError ? error.extra : error);
  const readCode = (error: SkerryError): string => (error instanceof Marked ? '' : error.code);
  let error = new SkerryError('SERVER_BUSY', 'busy', { details: { retryAfterMs: 5, anything: 1 } });
  t.strictSame([readDelay(error), error.details['anything'], toText(error)], [5, 1, readCode(error)]);
  error = await errorOf(kv.get([]));
  t.equal(readReason(error), 'KEY_EMPTY');
  t.strictSame([readExtra(error), keepExtra(new Extended('INTERNAL', ''))], ['', 'extra']);
});
