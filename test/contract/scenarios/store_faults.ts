import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import type { WorkerResponse } from '../../clients/workers.js';
import { awaitWithAllowance, Cast, type Role } from '../cast.js';
import type { EntryPointName } from '../entry_points.js';
import type { Stage } from '../stage.js';

/** The guarantee, and as much again for a busy machine. The test prints the time that each stream has needed. */
const reactionTime = { limitMs: 10_000, allowanceMs: 10_000 };
const ttlMs = 8_000;
const proxies = { cutOff: undefined, stopping: 'tcp', frozen: 'http2' } as const;

interface Streams {
  /** Each resolves when its stream has delivered the change that follows the fault, or has failed. */
  readonly outcomes: Map<string, Promise<WorkerResponse>>;
  /** The handles of the lock that the observer holds, and of the one that the client holds. */
  awaited: number | null;
  held: number | null;
  /** The handle of the client's lease. */
  lease: number | null;
}

export async function checkStoreFault(
  t: Test,
  stage: Stage,
  names: readonly EntryPointName[],
  fault: keyof typeof proxies,
): Promise<void> {
  const proxy = proxies[fault];
  const store = must(stage.cluster.stores[0], 'a store');
  await stage.leadAtFirstStore();
  stage.setNetwork({ proxy, onlyFirst: true });
  let stopped = null as Promise<void> | null;
  try {
    await playStoreFault(t, new Cast(t, stage, names), async () => {
      stage.setNetwork({ proxy, isCutOff: fault === 'cutOff' });
      if (fault === 'stopping') stopped = store.stop();
      if (fault === 'frozen') await store.kill('SIGSTOP');
    });
  } finally {
    if (fault === 'frozen') await store.kill('SIGCONT');
    await stopped?.then(() => store.start());
  }
}

export async function playStoreFault(t: Test, cast: Cast, beginFault: () => Promise<void>): Promise<void> {
  const opened = new Map<Role, Streams>();
  await cast.each('opens its streams', async (role) => opened.set(role, await openStreams(role)));
  // The waiters need a moment to join their queues.
  await sleep(500);

  const faultAtMs = performance.now();
  await beginFault();
  await cast.each('each stream moves or fails', async (role) => {
    const { name, client, observer, key } = role;
    const { outcomes, awaited, held, lease } = must(opened.get(role), 'the streams');
    const guarantee = { ...reactionTime, probe: () => observer.attempt({ op: 'get', key: key('watched') }) };
    const reactions = [...outcomes].map(async ([kind, outcome]) => {
      const response = await awaitWithAllowance(outcome, guarantee);
      const seconds = ((performance.now() - faultAtMs) / 1000).toFixed(1);
      if (response !== null)
        t.comment(`${name}: the ${kind} ${response.error === undefined ? 'moved' : 'failed'} after ${seconds} s`);
      return response === null ? [kind] : [];
    });
    await observer.insist({ op: 'put', key: key('watched'), value: 'after' });
    if (awaited !== null) await observer.insist({ op: 'unlock', handle: awaited });
    if (role.hasRecipes) {
      await observer.insist({ op: 'enqueue', key: key('queue'), value: 'after' });
      await observer.insist({ op: 'lock', key: key('observed'), ttlMs: 60_000 });
    }
    const silent = (await Promise.all(reactions)).flat();
    assert.ok(silent.length === 0, `these stayed silent: ${silent.join(', ')}`);
    await checkAppendedOnce(role, outcomes.get('transaction'));
    if (held === null) return;
    // A lock that is still held after its TTL must have been renewed at another store.
    await sleep(faultAtMs + ttlMs - performance.now());
    const rival = await observer.attempt({ op: 'lock', key: key('held'), ttlMs, timeoutMs: 500 });
    const isHeld = (await client.run({ op: 'held', handle: held })).held === true;
    t.comment(`${name}: the lock ${isHeld ? 'moved' : 'failed'}`);
    assert.ok(!isHeld || rival.error !== undefined, 'the client has not noticed that it lost its lock');
    if (lease === null) return;
    const { value } = await observer.insist({ op: 'get', key: key('leased') });
    const isKept = (await client.run({ op: 'held', handle: lease })).held === true;
    t.comment(`${name}: the lease ${isKept ? 'moved' : 'failed'}`);
    assert.ok(!isKept || value === 'v', 'the client has not noticed that it lost its lease');
  });
}

async function checkAppendedOnce({ observer, key }: Role, outcome: Promise<WorkerResponse> | undefined): Promise<void> {
  if (outcome === undefined) return;
  const { error, mayBeApplied } = await outcome;
  const possible = error === undefined ? ['x'] : mayBeApplied === true ? ['x', null] : [null];
  const { value } = await observer.insist({ op: 'get', key: key('appended') });
  assert.ok(
    possible.some((one) => one === value),
    `the transaction ended with ${error}, and its key has ${value}`,
  );
}

async function openStreams({ client, observer, model, hasRecipes, key }: Role): Promise<Streams> {
  const streams: Streams = { outcomes: new Map(), awaited: null, held: null, lease: null };
  const add = (kind: string, outcome: Promise<WorkerResponse>): void => {
    // A stream that stays silent is rejected when the scenario kills its worker.
    outcome.catch(() => undefined);
    streams.outcomes.set(kind, outcome);
  };
  add('watch', client.readUntil((await client.run({ op: 'watch', keys: [key('watched')] })).id, 'after'));
  if (model === 'deno') return streams;
  if (model === 'native') {
    add('feed', client.readUntil((await client.run({ op: 'feed', key: key('watched') })).id, 'after'));
    streams.held = (await client.run({ op: 'lock', key: key('held'), ttlMs })).id;
  }
  if (hasRecipes) {
    await observer.run({ op: 'enqueue', key: key('queue'), value: 'before' });
    add('consumer', client.readUntil((await client.run({ op: 'consume', key: key('queue'), ttlMs })).id, 'after'));
    add('watch of a lock', client.readUntil((await client.run({ op: 'watchLock', key: key('observed') })).id, 'held'));
    streams.lease = (await client.run({ op: 'lease', key: key('leased'), value: 'v', ttlMs })).id;
    // The pause makes it likely that the commit is sent after the fault.
    add('transaction', client.attempt({ op: 'append', key: key('appended'), value: 'x', pauseMs: 2_000 }));
  }
  // A waiter keeps its place in the queue for its TTL, also at a store that has failed.
  streams.awaited = (await observer.run({ op: 'lock', key: key('awaited'), ttlMs: 60_000 })).id;
  add('waiter', client.attempt({ op: 'lock', key: key('awaited'), ttlMs }));
  return streams;
}
