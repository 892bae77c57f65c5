import * as fc from 'fast-check';
import type { Redis } from 'ioredis';
import type { Test } from 'tap';

/** The expected collections, by key. */
export type Model<C> = Map<string, C>;

/** A command, and a function that applies it to the model and returns the expected reply. */
export interface Step<C> {
  readonly command: readonly [string, ...string[]];
  /** The reply is an array in any order. */
  readonly isUnordered?: boolean;
  readonly run: (model: Model<C>) => unknown;
}

/** The keys are in two slots, because multi-slot commands take a different code path. */
export const anyKey = fc.constantFrom('one', 'two');

/** Generates the commands that work on every type. */
export function genericSteps<C>(copyOf: (collection: C) => C): fc.Arbitrary<Step<C>> {
  const del = anyKey.map((key): Step<C> => ({ command: ['del', key], run: (model) => (model.delete(key) ? 1 : 0) }));
  const copy = fc.tuple(anyKey, anyKey).map(([from, to]): Step<C> => ({
    command: ['copy', from, to, 'replace'],
    run: (model) => {
      if (from === to) return 'ERR source and destination objects are the same';
      const found = model.get(from);
      if (found !== undefined) model.set(to, copyOf(found));
      return found === undefined ? 0 : 1;
    },
  }));
  const rename = fc.tuple(anyKey, anyKey).map(([from, to]): Step<C> => ({
    command: ['rename', from, to],
    run: (model) => {
      const found = model.get(from);
      if (found === undefined) return 'ERR no such key';
      model.delete(from);
      model.set(to, found);
      return 'OK';
    },
  }));
  return fc.oneof(del, copy, rename);
}

/**
 * Sends groups of commands as pipelines and compares every reply with the model. Commands that arrive
 * together are batched.
 */
export async function compareWithModel<C>(t: Test, redis: Redis, anyStep: fc.Arbitrary<Step<C>>): Promise<void> {
  const anyGroups = fc.array(fc.array(anyStep, { minLength: 1, maxLength: 12 }), { minLength: 1, maxLength: 8 });
  await fc.assert(
    fc.property(anyGroups, async (groups) => {
      await redis.del('one', 'two');
      const model: Model<C> = new Map();
      for (const steps of groups) {
        const replies = await redis.pipeline(steps.map(({ command }) => [...command])).exec();
        for (const [at, { command, run, isUnordered = false }] of steps.entries()) {
          const [error, value] = replies?.[at] ?? [];
          const found = error?.message ?? value;
          const sorted = (reply: unknown): unknown => (isUnordered && Array.isArray(reply) ? reply.sort() : reply);
          const expected = run(model);
          if (!isSame(sorted(found), sorted(expected))) {
            throw new Error(`${command.join(' ')}: ${JSON.stringify(found)} in place of ${JSON.stringify(expected)}`);
          }
        }
      }
    }),
    { numRuns: 40 },
  );
  t.pass('all replies were those of the model');
}

function isSame(one: unknown, other: unknown): boolean {
  return JSON.stringify(one) === JSON.stringify(other);
}
