import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import type { WorkerResponse } from '../../clients/workers.js';
import { Cast, hangMs } from '../cast.js';
import type { EntryPointName } from '../entry_points.js';
import type { Venue } from '../stage.js';

/** Each transaction holds the key for `pauseMs`, so they arrive three times too fast for any machine. */
const pauseMs = 45;
const gapMs = pauseMs / 3;
const timeoutMs = 4_000;
/** By then the backlog has exceeded the timeout, and has been shed. */
const steadyFromMs = 2 * timeoutMs;
/** The load continues beyond this time until the steady state has shown both outcomes. */
const durationMsMin = steadyFromMs + 3_000;
const ttlMs = 5_000;
const typedErrors = ['CLIENT_OVERLOADED', 'SERVER_BUSY', 'DEADLINE_EXCEEDED', 'UNDETERMINED'];

export async function checkOverload(t: Test, stage: Venue, names: readonly EntryPointName[]): Promise<void> {
  await new Cast(t, stage, names).inTurn('keeps working and keeps its lock', async ({ client, observer, key }) => {
    const lock = await client.run({ op: 'lock', key: key('lock'), ttlMs });
    const lease = await client.run({ op: 'lease', key: key('leased'), value: 'v', ttlMs });
    const calls: Promise<WorkerResponse>[] = [];
    const outcomes = new Set<string>();
    const hasBothOutcomes = (): boolean => outcomes.has('success') && outcomes.has('CLIENT_OVERLOADED');
    const append = async (isSteady: boolean): Promise<WorkerResponse> => {
      const response = await client.attempt({ op: 'append', key: key('hot'), value: 'x', pauseMs, timeoutMs });
      if (isSteady) outcomes.add(response.error ?? 'success');
      return response;
    };
    const beganMs = performance.now();
    while (calls.length * gapMs < (hasBothOutcomes() ? durationMsMin : hangMs)) {
      await sleep(gapMs);
      while (calls.length * gapMs <= performance.now() - beganMs) {
        calls.push(append(calls.length * gapMs >= steadyFromMs));
      }
    }
    await client.run({ op: 'append', key: key('other'), value: 'x' });
    const responses = await Promise.all(calls);
    const failures = responses.filter(({ error }) => error !== undefined);
    assert.deepEqual(
      failures.filter(({ error = '' }) => !typedErrors.includes(error)),
      [],
    );
    assert.ok(hasBothOutcomes(), `the last calls got ${[...outcomes].join()}`);

    const applied = String((await observer.run({ op: 'get', key: key('hot') })).value).length;
    const unreported = applied - (responses.length - failures.length);
    const uncertain = failures.filter(({ mayBeApplied }) => mayBeApplied === true).length;
    assert.ok(unreported >= 0 && unreported <= uncertain, `${unreported} failed calls were applied`);
    for (const [name, { id: handle }] of Object.entries({ lock, lease })) {
      assert.equal((await client.run({ op: 'held', handle })).held, true, `the ${name} was lost`);
    }
  });
}
