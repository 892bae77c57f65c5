import t from 'tap';
import { AdminClient, connect, MetaClient, SkerryClient } from '../../../src/client/index.js';
import { startCluster } from '../../../src/testing/index.js';

/**
 * A method that returns a promise reports every failure through it, so that `.catch()` is enough. An
 * unhandled rejection fails this file.
 */

const values = [undefined, null, 'key', 1, NaN, ['key'], { timeoutMs: -1 }, { signal: 1 }];
const argumentLists = values.flatMap((a) => values.flatMap((b) => values.map((c) => [a, b, c])));

/** Calls each method with each argument list. Returns the methods that both return promises and throw. */
async function methodsThatThrow(target: object, holder: object): Promise<{ checked: number; throwing: string[] }> {
  const result = { checked: 0, throwing: [] as string[] };
  for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(holder))) {
    if (typeof value !== 'function' || name === 'constructor') continue;
    const promises: Promise<unknown>[] = [];
    const errors: unknown[] = [];
    for (const list of argumentLists) {
      try {
        const returned: unknown = Reflect.apply(value as () => unknown, target, list);
        if (returned instanceof Promise) promises.push(returned);
      } catch (error) {
        errors.push(error);
      }
    }
    await Promise.allSettled(promises);
    if (promises.length === 0) continue;
    result.checked++;
    if (errors.length > 0) result.throwing.push(`${name}: ${String(errors[0])}`);
  }
  return result;
}

t.test('no method that returns a promise throws, whatever its arguments are', async (t) => {
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  const kv = await cluster.connect();
  const admin = await AdminClient.connect(cluster.connection);
  const meta = await MetaClient.connect(cluster.connection);
  const objects = [kv, kv.raw, kv.atomic(), await kv.lock('lock'), await kv.lease({ ttl: 60_000 }), admin, meta];
  // Closed clients check their arguments too, but the calls that are valid change nothing and do not wait.
  admin.close();
  meta.close();
  await kv.close();
  for (const object of objects) {
    const { checked, throwing } = await methodsThatThrow(object, Object.getPrototypeOf(object) as object);
    t.ok(checked > 0, `${object.constructor.name} has methods that return promises`);
    t.strictSame(throwing, [], object.constructor.name);
  }
});

t.test('connecting with invalid options rejects', async (t) => {
  for (const holder of [{ connect }, SkerryClient, AdminClient, MetaClient]) {
    t.strictSame(await methodsThatThrow(holder, holder), { checked: 1, throwing: [] });
  }
});
