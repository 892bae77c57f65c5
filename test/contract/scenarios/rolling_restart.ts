import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { connect } from '../../../src/client/index.js';
import { Cast, hangMs, type Role } from '../cast.js';
import type { EntryPointName } from '../entry_points.js';
import type { Stage } from '../stage.js';

const ttlMs = 12_000;
const resetGapMsMin = 1_500;
const shortJobMs = 100;
/** The short jobs outlast the faults. A message that is delivered again goes behind them. */
const shortJobs = Array.from({ length: 1_000 }, (_, at) => String(at));

interface Holdings {
  readonly lock: number;
  readonly lease: number;
  readonly long: number;
  readonly short: number;
  readonly received: unknown[];
}

export async function checkRollingRestart(t: Test, stage: Stage, names: readonly EntryPointName[]): Promise<void> {
  stage.setNetwork({ proxy: 'goaway' });
  await using kv = await connect({ ...stage.cluster.connection, storeProtocol: 'grpc', timeoutMs: hangMs });
  const cast = new Cast(t, stage, names);
  const holdings = new Map<Role, Holdings>();
  await cast.each('takes a lock, a lease and messages', async (role) => {
    const { client, key } = role;
    const write = kv.atomic().enqueue(key('long'), 'job').enqueue(key('long'), 'end');
    for (const job of shortJobs) write.enqueue(key('short'), job);
    await write.commit();
    const { id: lock } = await client.run({ op: 'lock', key: key('lock'), ttlMs });
    const { id: lease } = await client.run({ op: 'lease', key: key('leased'), value: 'v', ttlMs });
    const { id: long } = await client.run({ op: 'consume', key: key('long'), ttlMs });
    const { id: short, value } = await client.run({ op: 'consume', key: key('short'), ttlMs });
    holdings.set(role, { lock, lease, long, short, received: [value] });
  });

  const faults = { areOver: false };
  /** For each role that is still handling short jobs, how many it has received since the last reset. */
  const jobsSinceReset = new Map<Role, number>();
  const resetRepeatedly = async (): Promise<void> => {
    while (!faults.areOver) {
      stage.resetClients();
      for (const role of jobsSinceReset.keys()) jobsSinceReset.set(role, 0);
      await sleep(resetGapMsMin);
      // On a busy machine, resets at a fixed rate would leave no time to reconnect. The first job may have been
      // on its way before the reset. A role that hangs fails by itself, which ends this wait.
      while ([...jobsSinceReset.values()].some((jobs) => jobs < 2)) await sleep(shortJobMs);
    }
  };
  const restartAll = async (): Promise<void> => {
    // Whatever is not renewed during the faults expires before their end.
    const outlasted = sleep(1.25 * ttlMs);
    for (const server of [...stage.cluster.placements, ...stage.cluster.stores]) {
      await server.restart();
      // This waits until the cluster accepts writes, and leaves no key for the other scenarios to find.
      await kv.delete('restarted');
    }
    await outlasted;
  };
  await Promise.all([
    restartAll().finally(() => (faults.areOver = true)),
    resetRepeatedly(),
    cast.each('handles short jobs meanwhile', async (role) => {
      const { short: handle, received } = must(holdings.get(role), 'the holdings');
      jobsSinceReset.set(role, 0);
      try {
        while (!faults.areOver && received.length < shortJobs.length) {
          await sleep(shortJobMs);
          received.push((await role.client.run({ op: 'next', handle })).value);
          jobsSinceReset.set(role, (jobsSinceReset.get(role) ?? 0) + 1);
        }
      } finally {
        jobsSinceReset.delete(role);
      }
    }),
  ]);

  await cast.each('has lost nothing, and has received each message once', async (role) => {
    const { client, key } = role;
    const { lock, lease, long, received } = must(holdings.get(role), 'the holdings');
    for (const handle of [lock, lease]) assert.equal((await client.run({ op: 'held', handle })).held, true);
    assert.notEqual((await kv.locks.get(key('lock'))).revision, null, 'the lock has expired');
    assert.equal((await kv.get(key('leased'))).value, 'v');
    assert.equal((await client.run({ op: 'next', handle: long })).value, 'end');
    assert.equal(await kv.queue(key('long')).count(), 1, 'the long job was not acknowledged');
    // The handler of the last message that was received is still running.
    const accounted = received.slice(0, -1);
    for await (const { value, attempt, isLeased } of kv.queue(key('short')).list()) {
      assert.deepEqual({ value, attempt, isLeased }, { value, attempt: 1, isLeased: value === received.at(-1) });
      accounted.push(value);
    }
    assert.deepEqual(accounted.sort(), [...shortJobs].sort());
  });
}
