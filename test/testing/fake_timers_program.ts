import assert from 'node:assert/strict';
import timers from 'node:timers';
import promised from 'node:timers/promises';
import { promisify } from 'node:util';

/**
 * Uses a cluster, a client and an adapter under fake timers that never advance. The arguments say when the
 * fakes are installed (`before` or `after` the import) and which cluster runs (`memory` or `processes`).
 */
const [when, kind] = process.argv.slice(2);
const startedMs = Date.now();

/** Replaces what Vitest replaces. */
function installFakes(): void {
  for (const name of ['Timeout', 'Interval', 'Immediate'].flatMap((one) => [`set${one}`, `clear${one}`])) {
    for (const target of [globalThis, timers, promised]) Reflect.set(target, name, () => ({}));
  }
  Reflect.set(globalThis, 'performance', { now: () => 0 });
  Reflect.set(globalThis, 'queueMicrotask', () => undefined);
  Reflect.set(
    process,
    'hrtime',
    Object.assign(() => [0, 0], { bigint: () => 0n }),
  );
  Date.now = () => 0;
}

if (when === 'before') installFakes();
const { startCluster } = await import('../../src/testing/index.js');
const { SkerryStore } = await import('../../src/client/adapters/express_session.js');
if (when === 'after') installFakes();

const cluster = await (kind === 'processes' ? startCluster({ processes: true, stores: 1 }) : startCluster());
const kv = await cluster.connect();
const changes = kv.watch('key');
await changes.next();
const next = changes.next();
await kv.set('key', 1, { expireIn: 60_000 });
assert.equal((await next).value?.[0]?.type, 'set');
await changes.return?.();
assert.ok(((await kv.get('key')).expiresAt ?? 0) > startedMs);
await assert.rejects(kv.get('key', { deadline: new Date(startedMs - 1_000) }), { code: 'DEADLINE_EXCEEDED' });

const lock = await kv.lock('lock');
await assert.rejects(kv.lock('lock', { timeoutMs: 300 }), { code: 'DEADLINE_EXCEEDED' });
Date.now = () => startedMs + 86_400_000;
assert.equal(lock.signal.aborted, false);

const store = new SkerryStore(kv.at('sessions'));
assert.equal(await promisify(store.get.bind(store))('id'), null);
await cluster.stop();
process.stdout.write('done');
