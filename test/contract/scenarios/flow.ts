import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { requestAccountLimits } from '../../../store/memory/limits.js';
import { Cast, hangMs } from '../cast.js';
import { type EntryPoint, type EntryPointName, entryPoints } from '../entry_points.js';
import type { Venue } from '../stage.js';

const mebibyte = 1024 * 1024;
const residentMiB = (pid: number): number =>
  Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024;

export async function checkUnreadStreams(t: Test, stage: Venue, names: readonly EntryPointName[]): Promise<void> {
  const growthMiBMax = requestAccountLimits.streams.bytesMax / mebibyte;
  const value = 'x'.repeat(60_000);
  // 23 MiB in four shards, or less for the models whose keyspaces are replicated.
  const writes = { native: 40, redis: 14, deno: 14 };
  stage.setNetwork({ onlyFirst: true });
  const cast = new Cast(t, stage, names, { keyspace: 'large' });
  for (const { model, observer } of new Map(cast.roles.map((role) => [role.model, role])).values()) {
    for (let write = 0; write < writes[model]; write++) {
      const puts = Array.from({ length: 10 }, (_, at) => ({ key: `wide/${(write % 4) + 1}/${write}/${at}`, value }));
      await observer.run({ op: 'atomic', puts });
    }
  }
  await cast.each('connects', ({ client, key }) => client.run({ op: 'get', key: key('watched') }));
  const pid = stage.storePid;
  const beforeMiB = residentMiB(pid);
  // Without a bound, this many streams would take several times the permitted memory.
  const streams = 24;
  for (let round = 0; round < streams; round++) {
    // A stream may have to wait for memory, or be rejected.
    for (const { client } of cast.roles) {
      void Promise.allSettled([client.attempt({ op: 'watchPrefix', key: 'wide/' })]);
      await sleep(40);
    }
  }
  // A slow store is still filling the streams, so the scenario waits until its memory has stopped growing.
  let growthMiB = 0;
  for (let earlierMiB = -Infinity; growthMiB > earlierMiB + 8 && growthMiB < growthMiBMax;) {
    earlierMiB = growthMiB;
    await sleep(4_000);
    growthMiB = Math.max(growthMiB, Math.round(residentMiB(pid) - beforeMiB));
  }
  t.ok(
    growthMiB < growthMiBMax,
    `${streams} unread streams of each entry point have added ${growthMiB} MiB to the store`,
  );
  await Promise.allSettled(cast.roles.map(({ client: { worker } }) => (worker.signal?.('SIGKILL'), worker.close())));
  await cast.each('is served afterwards', async ({ name, observer, key }) => {
    const { client } = must(new Cast(t, stage, [name], { keyspace: 'large' }).roles[0], 'a role');
    const { id } = await client.insist({ op: 'watch', keys: [key('watched')] });
    await observer.run({ op: 'put', key: key('watched'), value: 'after' });
    assert.equal((await client.readUntil(id, 'after')).value, 'after');
  });
}

export async function checkSlowLink(t: Test, stage: Venue, names: readonly EntryPointName[]): Promise<void> {
  // The transfer outlasts every keepalive timeout.
  const transferSeconds = 8;
  const lengthOf = (model: EntryPoint['model']): number =>
    model === 'deno' ? entryPoints['Deno KV'].limits.valueLength : 3 * mebibyte;
  stage.setNetwork({ reroute: (model, { port }) => ({ port, bytesPerSecond: lengthOf(model) / transferSeconds }) });
  await new Cast(t, stage, names, { keyspace: 'large' }).each(
    'reads a large value',
    async ({ client, observer, model, key }) => {
      const value = 'x'.repeat(lengthOf(model));
      await observer.run({ op: 'put', key: key('large'), value });
      const response = await client.run({ op: 'get', key: key('large'), timeoutMs: hangMs / 2 });
      assert.ok(response.value === value);
    },
  );
}

export async function checkCancellations(t: Test, stage: Venue, names: readonly EntryPointName[]): Promise<void> {
  stage.setNetwork({ onlyFirst: true });
  await new Cast(t, stage, names, { keyspace: 'large' }).each(
    'keeps its other streams',
    async ({ client, observer, model, key }) => {
      const lock = model === 'native' ? await client.run({ op: 'lock', key: key('held'), ttlMs: hangMs }) : null;
      const watch = await client.run({ op: 'watch', keys: [key('watched')] });
      // More than the 1,000 resets that HTTP/2 servers usually allow in a burst.
      for (let burst = 0; burst < (model === 'deno' ? 8 : 1); burst++) {
        const count = model === 'deno' ? 200 : 1_200;
        const watches = await client.runAll(
          Array.from({ length: count }, () => ({ op: 'watch', keys: [key('other')] })),
        );
        await client.runAll(watches.map(({ id: handle }) => ({ op: 'cancel', handle })));
      }
      await client.insist({ op: 'get', key: key('other') });
      await observer.run({ op: 'put', key: key('watched'), value: 'after' });
      assert.equal((await client.readUntil(watch.id, 'after')).message, undefined);
      if (lock !== null) assert.equal((await client.run({ op: 'held', handle: lock.id })).held, true);
    },
  );
}
