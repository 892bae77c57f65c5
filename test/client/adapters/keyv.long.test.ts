import * as suites from '@keyv/test-suite';
import { Keyv } from 'keyv5';
import t, { type Test } from 'tap';
import { KeyvSkerry } from '../../../src/client/adapters/keyv.js';
import { assertRejects } from '../../support/assertions.js';
import { kvFor } from './support.js';

/**
 * Runs the conformance suite of Keyv against real servers. The suite depends on large packages that it does not
 * use, so the `overrides` in package.json replace them with a tiny placeholder package. The suite exists
 * only for Keyv 5, which is installed as `keyv5`. keyv6.test.ts covers Keyv 6.
 */

const kv = await kvFor(t);

type Expect = Record<`to${string}`, (wanted?: unknown) => unknown>;
type Run = (t: { expect: (value: unknown) => Expect }) => unknown;

/** Emulates the parts of vitest that the suite uses. */
function vitestFor(t: Test): object {
  const before: (() => Promise<void>)[] = [];
  const after: (() => Promise<void>)[] = [];
  const expectIn = (t: Test): ((value: unknown) => Expect) =>
    Object.assign(
      (found: unknown): Expect => ({
        toBe: (wanted) => t.equal(found, wanted),
        toEqual: (wanted) => t.strictSame(found, wanted),
        toBeTruthy: () => t.ok(found),
        toBeFalsy: () => t.notOk(found),
        toBeNull: () => t.equal(found, null),
        toBeUndefined: () => t.equal(found, undefined),
      }),
      { assertions: (n: number) => t.plan(n) },
    );
  return {
    beforeEach: (run: () => Promise<void>) => before.push(run),
    afterEach: (run: () => Promise<void>) => after.push(run),
    it: (name: string, run: Run) =>
      void t.test(name, async (t) => {
        for (const prepare of before) await prepare();
        await run({ expect: expectIn(t) });
        for (const clean of after) await clean();
      }),
  };
}

const store = (): KeyvSkerry => new KeyvSkerry(kv.at('keyv'));

for (const [name, suite] of Object.entries({
  api: suites.keyvApiTests,
  values: suites.keyvValueTests,
  namespaces: suites.keyvNamespaceTest,
  iterator: suites.keyvIteratorTests,
})) {
  t.test(name, async (t) => {
    // The suite's types resolve to the installed `keyv`, which is version 6.
    suite(vitestFor(t) as Parameters<typeof suite>[0], Keyv as unknown as Parameters<typeof suite>[1], store);
  });
}

t.test('with throwOnErrors, an error is not reported as a miss', async (t) => {
  const cache = new Keyv({ store: store(), throwOnErrors: true });
  await assertRejects(t, cache.set('x'.repeat(5_000), 1), { code: 'INVALID_ARGUMENT' });
  await assertRejects(t, cache.get('x'.repeat(5_000)), { code: 'INVALID_ARGUMENT' });
});
