import assert from 'node:assert';
import { createRequire } from 'node:module';
import t, { type Test } from 'tap';
import { SkerryLevel } from '../../../src/client/adapters/abstract_level.js';
import { kvFor } from './support.js';

/** Runs the conformance suite of abstract-level against real servers. */

const kv = await kvFor(t);
let databases = 0;

type Run = (t: object) => unknown;

/** Adapts tap to the assertion names of tape, for which the suite is written. */
function asTape(t: Test): object {
  return {
    plan: (n: number) => t.plan(n),
    end: () => t.end(),
    pass: (message: string) => t.pass(message),
    fail: (message: string) => t.fail(message),
    ok: (value: unknown, message: string) => t.ok(value, message),
    is: (found: unknown, wanted: unknown, message: string) => t.equal(found, wanted, message),
    isNot: (found: unknown, unwanted: unknown, message: string) => t.not(found, unwanted, message),
    same: (found: unknown, wanted: unknown, message: string) => t.strictSame(found, wanted, message),
    throws: (run: () => unknown, wanted: RegExp) => t.doesNotThrow(() => assert.throws(run, wanted)),
    doesNotThrow: (run: () => unknown) => t.doesNotThrow(run),
    test: (name: string, run: Run) => test(t, name, run),
  };
}

function test(t: Test, name: string, run: Run): void {
  void t.test(name, (t) => run(asTape(t)) as Promise<void>);
}

const suite = createRequire(import.meta.url)('abstract-level/test') as (options: object) => void;
suite({
  test: (name: string, run: Run) => test(t, name, run),
  factory: (options?: object) => new SkerryLevel(kv.at('level', databases++), options),
});

t.test('clear() without bounds deletes every byte key, and no other key of the view', async (t) => {
  const entries = kv.at('cleared');
  await entries.set('text', 1);
  const db = new SkerryLevel(entries);
  for (const key of ['', '\0', 'a']) await db.put(key, 'x');
  await db.clear();
  t.strictSame([await db.keys().all(), (await entries.get('text')).value], [[], 1]);
});
