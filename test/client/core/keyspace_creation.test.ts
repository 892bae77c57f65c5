import t from 'tap';
import type { KeyspaceCalls, KeyspaceShape } from '../../../src/client/core/create_keyspace.js';
import { createKeyspace } from '../../../src/client/core/create_keyspace.js';
import { SkerryError } from '../../../src/client/errors.js';
import { keyspaceCheckMs } from '../../../src/client/limits.js';
import type { Runtime } from '../../../src/base/runtime.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import type { Keyspace } from '../../../src/gen/skerry/v1/meta.js';
import { KeyspaceState, Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import { assertRejects } from '../../support/assertions.js';

const shape: KeyspaceShape = { name: 'k', partitioning: Partitioning.HASH, replicaCount: 3, shards: 4, wait: true };
const deadlineMs = 20 * keyspaceCheckMs;

/** A clock that advances only through sleeps, which return immediately. */
function leapingClock(): Runtime {
  let nowMs = 0;
  const node = nodeRuntime();
  return {
    ...node,
    nowMs: () => nowMs,
    after: (delayMs, fn) => {
      nowMs += delayMs;
      return node.after(0, fn);
    },
  };
}

function keyspace(state: Keyspace['state'], initialShards = 4): Keyspace {
  return { keyspaceId: 1, name: 'k', partitioning: Partitioning.HASH, replicaCount: 3, state, initialShards };
}

function failure(code: ConstructorParameters<typeof SkerryError>[0]): SkerryError {
  return new SkerryError(code, code);
}

/** Returns the scripted responses in order, and repeats the last one. */
function scripted(
  create: readonly (Keyspace | SkerryError)[],
  list: readonly (Keyspace[] | SkerryError)[],
  policy: SkerryError | null = failure('KEYSPACE_NOT_FOUND'),
) {
  const asked = { create: 0, list: 0 };
  const answer = <T>(answers: readonly (T | SkerryError)[], at: number): Promise<T> => {
    const next = answers[Math.min(at, answers.length - 1)];
    if (next === undefined) throw new Error('nothing is scripted');
    return next instanceof SkerryError ? Promise.reject(next) : Promise.resolve(next);
  };
  const calls: KeyspaceCalls = {
    policy: () => (policy === null ? Promise.resolve() : Promise.reject(policy)),
    create: () => answer(create, asked.create++),
    list: () => answer(list, asked.list++),
  };
  return { asked, run: () => createKeyspace(calls, shape, leapingClock(), deadlineMs) };
}

const creating = keyspace(KeyspaceState.CREATING);
const ready = keyspace(KeyspaceState.READY);

t.test('a keyspace is created with one request if it gets a response', async (t) => {
  const { asked, run } = scripted([ready], [[]]);
  t.equal(await run(), ready);
  t.strictSame(asked, { create: 1, list: 0 });
});

t.test('the wait continues if placement responds before the keyspace is ready', async (t) => {
  t.equal(await scripted([creating], [[creating], [ready]]).run(), ready);
  await assertRejects(t, scripted([creating], [[creating]]).run(), { code: 'UNDETERMINED', message: /not ready/ });
  t.equal(await scripted([creating], [[ready]], null).run(), ready, 'also if its predecessor has just been dropped');
});

t.test('a rejection of the first attempt is returned', async (t) => {
  const { asked, run } = scripted([failure('ALREADY_EXISTS')], [[ready]]);
  await assertRejects(t, run(), { code: 'ALREADY_EXISTS' });
  t.equal(asked.list, 0);
});

t.test('after an interrupted request the client waits until every shard has a leader', async (t) => {
  const { asked, run } = scripted([failure('UNDETERMINED')], [[creating], failure('PLACEMENT_UNAVAILABLE'), [ready]]);
  t.equal(await run(), ready);
  t.strictSame(asked, { create: 1, list: 3 });
});

t.test('an interrupted request without effect is repeated', async (t) => {
  const { asked, run } = scripted([failure('UNDETERMINED'), ready], [[]]);
  t.equal(await run(), ready);
  t.strictSame(asked, { create: 2, list: 1 });
});

t.test('the client waits for a keyspace that is still being planned and is not listed', async (t) => {
  const { asked, run } = scripted([failure('UNDETERMINED'), failure('ALREADY_EXISTS')], [[], [], [creating], [ready]]);
  t.equal(await run(), ready);
  t.strictSame(asked, { create: 3, list: 4 });
});

t.test('a keyspace with different settings is not mistaken for the requested one', async (t) => {
  const { run } = scripted([failure('UNDETERMINED')], [[keyspace(KeyspaceState.READY, 16)]]);
  await assertRejects(t, run(), { code: 'ALREADY_EXISTS' });
});

t.test('a keyspace that already existed is never mistaken for the requested one', async (t) => {
  const { asked, run } = scripted([failure('UNDETERMINED')], [[ready]], null);
  await assertRejects(t, run(), { code: 'UNDETERMINED' });
  t.strictSame(asked, { create: 1, list: 0 });
});

t.test('a user without permission gets the permission error of the create call', async (t) => {
  const rejection = failure('PERMISSION_DENIED');
  const { run } = scripted([rejection], [[]], failure('PERMISSION_DENIED'));
  t.equal(await run().catch((error: unknown) => error), rejection);
});

t.test('at the deadline the outcome is undetermined', async (t) => {
  const { asked, run } = scripted([failure('UNDETERMINED')], [[creating]]);
  await assertRejects(t, run(), { code: 'UNDETERMINED' });
  t.equal(asked.list, 20);
});
