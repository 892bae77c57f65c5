import { AsyncLocalStorage } from 'node:async_hooks';
import { subscribe, tracingChannel, unsubscribe } from 'node:diagnostics_channel';
import {
  type Attributes,
  type MeterProvider,
  type SpanOptions,
  SpanKind,
  SpanStatusCode,
  type TracerProvider,
} from '@opentelemetry/api';
import t, { type Test } from 'tap';
import { SkerryInstrumentation, type SkerryInstrumentationConfig } from '../../../src/client/adapters/opentelemetry.js';
import { type TracedOperation, tracingChannelName } from '../../../src/client/index.js';
import { startCluster } from '../../../src/testing/index.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const kv = await cluster.connect();
const channel = tracingChannel<TracedOperation, unknown>(tracingChannelName);

/** Subscribes to one event of the channel, and returns the list of its messages. */
function listen(t: Test, event: 'start' | 'asyncEnd' | 'error', see = (): void => undefined): TracedOperation[] {
  const messages: TracedOperation[] = [];
  const subscriber = (message: unknown): void => {
    messages.push(message as TracedOperation);
    see();
  };
  subscribe(channel[event].name, subscriber);
  t.teardown(() => void unsubscribe(channel[event].name, subscriber));
  return messages;
}

t.test('each call publishes exactly one operation', async (t) => {
  const ended = listen(t, 'asyncEnd');
  await kv.set('a', 1);
  t.equal((await kv.get('a')).value, 1);
  await kv.getMany(['a', 'b']);
  await kv.increment('n');
  await kv.touch('a', 60_000);
  await kv.atomic().set('b', 1).set('c', 1).commit();
  await kv.update<number>('a', (old) => (old ?? 0) + 1);
  for await (const { key } of kv.list({ prefix: 'b' })) await kv.delete(key);
  await kv.count({});
  await kv.deleteRange({ prefix: 'c' });
  await kv.raw.exists('a');
  await kv.raw.compareAndSwap('x', null, 'v');
  await kv.raw.batchWrite([{ type: 'delete', key: 'x' }]);
  const names =
    'set get getMany sum touch atomic transaction scan delete count deleteRange exists compareAndSwap batchWrite';
  t.equal(ended.map(({ operation }) => operation).join(' '), names);
  assertMatch(t, ended[2], {
    keyspace: 'default',
    address: 'placement-1:1',
    keys: [Buffer.from('a'), Buffer.from('b')],
  });
});

t.test('tracing keeps the order of writes and the context of each caller', async (t) => {
  const callers = new AsyncLocalStorage<number>();
  // Its hooks would slow down every promise of the later files in this process.
  t.teardown(() => callers.disable());
  const seen: (number | undefined)[] = [];
  listen(t, 'start', () => void seen.push(callers.getStore()));
  const numbers = Array.from({ length: 200 }, (_, i) => i);
  await Promise.all(numbers.map((i) => callers.run(i, () => (i % 2 === 0 ? kv.delete('hot') : kv.set('hot', i)))));
  t.strictSame(seen, numbers);
  t.equal((await kv.get('hot')).value, 199);
});

t.test('a subscriber of errors alone gets them, and the caller gets the same error', async (t) => {
  const failed = listen(t, 'error');
  await assertRejects(t, kv.raw.get(''), { code: 'INVALID_ARGUMENT' });
  assertMatch(t, failed, [{ operation: 'get', error: { code: 'INVALID_ARGUMENT' } }]);
});

interface RecordedSpan {
  readonly name: string;
  readonly kind: SpanKind | undefined;
  readonly attributes: Attributes;
  status?: unknown;
}

/** Enables an instrumentation whose providers record the ended spans and the measurements. */
function instrument(t: Test, config: SkerryInstrumentationConfig = {}) {
  const spans: RecordedSpan[] = [];
  const durations: { readonly name: string; readonly seconds: number; readonly attributes: Attributes }[] = [];
  const startSpan = (name: string, { kind, attributes }: SpanOptions) => {
    const span: RecordedSpan = { name, kind, attributes: { ...attributes } };
    return {
      isRecording: () => true,
      setAttribute: (key: string, value: string) => (span.attributes[key] = value),
      setAttributes: (more: Attributes) => Object.assign(span.attributes, more),
      setStatus: (status: unknown) => (span.status = status),
      end: () => spans.push(span),
    };
  };
  const createHistogram = (name: string) => ({
    record: (seconds: number, attributes: Attributes) => durations.push({ name, seconds, attributes }),
  });
  const instrumentation = new SkerryInstrumentation(config);
  instrumentation.setTracerProvider({ getTracer: () => ({ startSpan }) } as unknown as TracerProvider);
  instrumentation.setMeterProvider({ getMeter: () => ({ createHistogram }) } as unknown as MeterProvider);
  t.teardown(() => instrumentation.disable());
  return { instrumentation, spans, durations };
}

t.test('spans and durations follow the database conventions, without keys or values', async (t) => {
  const { instrumentation, spans, durations } = instrument(t);
  instrumentation.enable();
  await kv.set(['secret', 7], 'secret');
  await kv.getMany(['secret1', 'secret2']);
  await t.rejects(kv.increment(['secret', 7]), /not a counter/);
  await assertRejects(
    t,
    kv.transaction(() => Promise.reject(new RangeError('secret'))),
    RangeError,
  );
  const attributes = {
    'db.system.name': 'skerry',
    'db.namespace': 'default',
    'db.operation.name': 'set',
    'server.address': 'placement-1',
    'server.port': 1,
  };
  const status = { code: SpanStatusCode.ERROR };
  const failure = { 'error.type': 'FAILED_PRECONDITION', 'db.response.status_code': 'FAILED_PRECONDITION' };
  t.equal(spans.length, 4);
  t.strictSame(spans[0], { name: 'set default', kind: SpanKind.CLIENT, attributes });
  assertMatch(t, spans.slice(1), [
    { attributes: { 'db.operation.batch.size': 2 } },
    { name: 'sum default', status, attributes: failure },
    { name: 'transaction default', status, attributes: { 'error.type': 'RangeError' } },
  ]);
  assertMatch(t, durations, [
    { name: 'db.client.operation.duration', attributes },
    Object,
    { attributes: failure },
    Object,
  ]);
  t.ok(durations.every(({ seconds }) => seconds > 0));
  t.notMatch(JSON.stringify([spans, durations]), /secret/);
  instrumentation.disable();
  t.equal(channel.start.hasSubscribers, false);
});

t.test('keys are recorded on request, in their text form', async (t) => {
  const { spans } = instrument(t, { recordKeys: true });
  await kv.set(['user', 7], 'value');
  await kv.getMany(Array.from({ length: 11 }, (_, i) => String(i)));
  await assertRejects(t, kv.raw.get(7 as never), { code: 'INVALID_ARGUMENT' });
  assertMatch(
    t,
    spans.map(({ attributes }) => attributes['db.query.text']),
    [/^set \["user", ?7\]$/, /^getMany 0 1 2 3 4 5 6 7 8 9 \.\.\.$/, /^get \?$/],
  );
});

t.test('with requireParentSpan, an operation outside a span is only measured', async (t) => {
  const { spans, durations } = instrument(t, { requireParentSpan: true });
  await kv.get('a');
  t.strictSame([spans.length, durations.length], [0, 1]);
});
