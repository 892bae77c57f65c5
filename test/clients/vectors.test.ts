import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { z } from 'zod';
import { keyBytesMax } from '../../src/base/limits.js';
import { packageRoot } from '../../src/base/package_root.js';
import { validateKey } from '../../src/client/core/arguments.js';
import { LoadShedder } from '../../src/client/core/load/load_shedder.js';
import { StoreWindow } from '../../src/client/core/load/store_window.js';
import { classifyFailure, retryTable } from '../../src/client/core/router/retry_table.js';
import { codecs } from '../../src/client/kv/codecs.js';
import type { Scope } from '../../src/client/kv/entry.js';
import { ValueCodec } from '../../src/client/kv/value_codec.js';
import { inFlightOpsInitial, inFlightOpsMax } from '../../src/client/limits.js';
import { Queue } from '../../src/client/recipes/queue/queue.js';
import { type Key, KeyCodec } from '../../src/client/kv/key_codec.js';
import { computeHashToken } from '../../src/model/slot.js';
import { Error as ErrorReply } from '../../src/gen/skerry/v1/error.js';
import { sessionResultsMax, sessionSequencesMax } from '../../store/limits.js';
import { assertThrows } from '../support/assertions.js';
import { replayTrace, sheddingTrace } from './shedding_traces.js';

/* Checks the JavaScript client against the vectors that the Go and Python clients also have to pass. */

const keyVector = z.object({
  type: z.enum(['string', 'malformed_string', 'bytes', 'number', 'bigint', 'boolean', 'tuple']),
  value: z.string().default(''),
  repeat: z.number().default(1),
  get parts() {
    return z.array(keyVector).optional();
  },
});
const encoding = z.object({ key: keyVector, encoded: z.string() });
const decision = z.object({ retry: z.boolean(), may_be_applied: z.boolean() });
const text = z.string();
const windowStep = z.object({
  calls: z.number(),
  ms: z.number(),
  served: z.boolean(),
  waiters: z.boolean(),
  store_size: z.number(),
});
const vectors = z
  .object({
    keys: z.array(encoding).nonempty(),
    aliases: z.array(encoding).nonempty(),
    prefixes: z.array(encoding).nonempty(),
    invalid_keys: z.array(z.object({ key: keyVector, reason: text })).nonempty(),
    longest_keys: z.array(z.object({ key: keyVector })).nonempty(),
    unreadable_keys: z.array(z.object({ encoded: text })).nonempty(),
    hashes: z.array(encoding.extend({ hash: z.number() })).nonempty(),
    names: z.array(z.object({ key: keyVector, rows: z.array(text), ttl: z.number() })).nonempty(),
    spans: z.array(z.object({ results: z.number(), writes: z.number() })).nonempty(),
    windows: z.array(z.object({ steps: z.array(windowStep).nonempty() })).nonempty(),
    shedding: z.array(sheddingTrace).nonempty(),
    retries: z.array(
      z.object({ failure: text, error: text, action: text, code: text, read: decision, write: decision }),
    ),
  })
  .parse(JSON.parse(readFileSync(join(packageRoot, 'clients', 'vectors.json'), 'utf8')));

function toValue({ type, value, repeat, parts = [] }: z.infer<typeof keyVector>): unknown {
  switch (type) {
    case 'string':
      return value.repeat(repeat);
    case 'malformed_string':
      return '\ud800';
    case 'bytes':
      return Buffer.from(value.repeat(repeat), 'hex');
    case 'number':
      return Number(value);
    case 'bigint':
      return BigInt(value);
    case 'boolean':
      return value === 'true';
    case 'tuple':
      return parts.map(toValue);
  }
}

const { whole } = KeyCodec;
const encode = (key: z.infer<typeof keyVector>): Buffer => validateKey(whole.encode(toValue(key) as Key));
const toSnakeCase = (name: string): string => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);

t.test('keys are encoded and decoded as in the vectors, which are in ascending order', async (t) => {
  for (const { key, encoded } of [...vectors.keys, ...vectors.aliases]) t.equal(encode(key).toString('hex'), encoded);
  for (const { key, encoded } of vectors.keys) t.strictSame(whole.decode(Buffer.from(encoded, 'hex')), toValue(key));
  const order = vectors.keys.map(({ encoded }) => encoded);
  t.strictSame(order, [...new Set(order)].sort());
  for (const { key, encoded } of vectors.prefixes) {
    t.equal(whole.encodeRange({ prefix: toValue(key) as Key }).prefix.toString('hex'), encoded);
  }
});

t.test('invalid keys are rejected for the reasons in the vectors', async (t) => {
  for (const { key, reason } of vectors.invalid_keys) {
    assertThrows(t, () => encode(key), { code: 'INVALID_ARGUMENT', details: { reason } });
  }
  for (const { key } of vectors.longest_keys) t.equal(encode(key).length, keyBytesMax);
  for (const { encoded } of vectors.unreadable_keys) {
    assertThrows(t, () => whole.decode(Buffer.from(encoded, 'hex')), { code: 'UNREADABLE' }, encoded);
  }
});

t.test('keys have the hashes in the vectors', async (t) => {
  for (const { key, encoded, hash } of vectors.hashes) {
    t.equal(encode(key).toString('hex'), encoded);
    t.equal(computeHashToken(encode(key)), hash, encoded);
  }
});

t.test('locks and messages have the rows in the vectors', async (t) => {
  const scope = {
    keys: whole,
    values: new ValueCodec(codecs.text, null),
    client: { clusterTimeMs: () => 1_700_000_000_000 },
  };
  for (const { key, rows, ttl } of vectors.names) {
    const name = toValue(key) as Key;
    const [message, notification] = new Queue(scope as Scope, name).prepareMessage(
      'v',
      { delay: 5 },
      Buffer.from('0123456789abcdef'),
    )();
    const found = [whole.locks.encode(name), message?.key, message?.value, notification?.key];
    t.strictSame([found.map((one) => one?.toString('hex')), notification?.expireInMs], [rows, ttl]);
  }
});

t.test('the vectors have every row of the retry table', async (t) => {
  const rows = Object.entries(retryTable).map(([kind, { action, certain, code }]) => ({
    failure: toSnakeCase(kind),
    action: toSnakeCase(action),
    code,
    read: { retry: action !== 'fail', may_be_applied: false },
    write: { retry: action !== 'fail', may_be_applied: !certain },
  }));
  t.strictSame(
    vectors.retries.map(({ failure, action, code, read, write }) => ({ failure, action, code, read, write })),
    rows,
  );
  for (const { failure, error } of vectors.retries.filter(({ error }) => error !== '')) {
    t.equal(toSnakeCase(classifyFailure(ErrorReply.decode(Buffer.from(error, 'hex')))), failure);
  }
});

t.test('a shard remembers the spans of the clients, and the results of two after a merge', async (t) => {
  for (const { results, writes } of vectors.spans)
    t.ok(writes <= sessionSequencesMax && 2 * writes * results <= sessionResultsMax, `${results} results`);
});

t.test('a queue sheds the calls of each trace as in the vectors', async (t) => {
  for (const trace of vectors.shedding) {
    const expected = trace.phases.map(({ verdicts }) => verdicts);
    t.strictSame(replayTrace(LoadShedder, trace), expected, trace.name);
  }
});

t.test('the window of a store follows the latencies as in the vectors', async (t) => {
  for (const { steps } of vectors.windows) {
    const { window } = new StoreWindow(inFlightOpsInitial, inFlightOpsMax, null);
    let nowMs = 0;
    const sizes = steps.map(({ calls, ms, served, waiters }) => {
      for (let call = 0; call < calls; call++) {
        // While calls wait, the window is full. Otherwise one call runs at a time.
        const running = waiters ? window.opsMax : 1;
        window.enter(running);
        nowMs += ms / running;
        if (served) window.observe(nowMs - ms, nowMs);
        else window.observeTimeout(nowMs - ms, nowMs);
        window.leave(running);
      }
      return window.opsMax;
    });
    t.strictSame(
      sizes,
      steps.map((step) => step.store_size),
    );
  }
});
