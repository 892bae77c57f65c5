import type { ChildProcess } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { startDelayProxy } from '../../../bench/support/faults/delay_proxy.js';
import { must } from '../../../src/base/assert.js';
import { connect, type Kv, SkerryError } from '../../../src/client/index.js';
import { freePorts } from '../../../src/tools/local_cluster/free_ports.js';
import type { LocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { clusterFor, eventually } from '../../cluster/support.js';
import { assertMatch } from '../../support/assertions.js';
import { type Ended, ended, runSkerry, startSkerry } from '../cli/support/run_skerry.js';
import { createRandom } from '../../support/random.js';

const random = createRandom();

const accounts = 60;
const balance = 100;
const writers = 4;
const auditPauseMs = 50;
const account = (number: number): string => `account/${String(number).padStart(2, '0')}`;

/** Starts three stores, each in a zone that is this far from the others and from all clients. */
async function startSite(t: Test, roundTripMs: number): Promise<LocalCluster> {
  const flags: string[][] = [];
  const proxies: AsyncDisposable[] = [];
  for (const port of await freePorts(3)) {
    const proxy = await startDelayProxy(port, roundTripMs);
    proxies.push(proxy);
    flags.push(['--address', `127.0.0.1:${port}`, '--advertise-address', proxy.address]);
  }
  t.teardown(() => Promise.all(proxies.map((proxy) => proxy[Symbol.asyncDispose]())));
  return clusterFor(t, { storeFlags: (number) => flags[number - 1] ?? [] });
}

/** Moves money, and counts the writer's transfers in the same transaction. Returns that count. */
function transfer(kv: Kv<number>, writer: number, signal?: AbortSignal): Promise<number> {
  const from = Math.floor(random.random() * accounts);
  const keys = [
    account(from),
    account((from + 1 + Math.floor(random.random() * (accounts - 1))) % accounts),
    `count/${writer}`,
  ];
  return kv.transaction(
    async (tx) => {
      const values = (await tx.getMany(keys)).map(({ value }) => value ?? 0);
      for (const [at, key] of keys.entries()) tx.set(key, (values[at] ?? 0) + (at === 0 ? -1 : 1));
      return (values[2] ?? 0) + 1;
    },
    { signal },
  );
}

async function readSnapshot(kv: Kv<number>): Promise<{ total: number; counts: number[] }> {
  await using snapshot = await kv.snapshot();
  const state = { total: 0, counts: Array.from({ length: writers }, () => 0) };
  for await (const { key, value } of snapshot.list({})) {
    if (String(key).startsWith('count/')) state.counts[Number(String(key).slice('count/'.length))] = value;
    else state.total += value;
  }
  return state;
}

t.test('every snapshot of the standby has the right total while everything is killed', async (t) => {
  const [source, standby] = [await startSite(t, 30), await startSite(t, 6)];
  await source.createKeyspace('bank', { splitKeys: [account(20), account(40)] });
  const bank = await connect<number>({ ...source.connection, keyspace: 'bank' });
  t.teardown(() => bank.close());
  await bank.raw.history.setRetention(3_600_000);
  await Promise.all(Array.from({ length: accounts }, (_, number) => bank.set(account(number), balance)));

  const disaster = new AbortController();
  const acknowledged: { readonly writer: number; readonly count: number; readonly atMs: number }[] = [];
  const transfers = Array.from({ length: writers }, async (_, writer) => {
    while (!disaster.signal.aborted) {
      await transfer(bank, writer, disaster.signal).then(
        (count) => acknowledged.push({ writer, count, atMs: Date.now() }),
        (error: unknown) => {
          // A transfer may fail while a store is down. The totals show whether it was atomic.
          if (!(error instanceof SkerryError)) throw error;
        },
      );
    }
  });
  t.teardown(() => disaster.abort());

  const atStandby = ['--placement', standby.placement, '--keyspace', 'bank'];
  const startMirror = (): { child: ChildProcess; exit: Promise<Ended> } => {
    const child = startSkerry(['mirror', 'run', ...atStandby, '--source', source.placement]);
    t.teardown(() => void child.kill('SIGKILL'));
    return { child, exit: ended(child) };
  };
  let mirror = startMirror();
  await eventually('the copy is complete', async () => {
    const { stdout } = await runSkerry(['mirror', 'status', ...atStandby, '--output', 'json']);
    return stdout.includes('"role": "standby"') && stdout.includes('"roleChanging": false') ? true : null;
  });

  const copy = await connect<number>({ ...standby.connection, keyspace: 'bank', timeoutMs: 60_000 });
  t.teardown(() => copy.close());
  const wrong: unknown[] = [];
  let latest = await readSnapshot(copy);
  let snapshots = 0;
  const finished = new AbortController();
  const auditing = (async (): Promise<void> => {
    for (; !finished.signal.aborted; snapshots++) {
      const next = await readSnapshot(copy);
      const wentBack = next.counts.some((count, writer) => count < (latest.counts[writer] ?? 0));
      if (next.total !== accounts * balance || wentBack) wrong.push({ latest, next });
      latest = next;
      await sleep(auditPauseMs);
    }
  })();
  const mirrored = async (what: string): Promise<void> => {
    const at = acknowledged.length + 20;
    const { writer, count } = await eventually(`transfers continue ${what}`, () => acknowledged[at] ?? null);
    const arrived = eventually(`they arrive ${what}`, () => ((latest.counts[writer] ?? 0) >= count ? true : null));
    await Promise.race([arrived, auditing]);
  };

  await mirrored('at the start');
  mirror.child.kill('SIGKILL');
  mirror = startMirror();
  await mirrored('after the mirror was killed');
  const paused = mirror;
  paused.child.kill('SIGSTOP');
  mirror = startMirror();
  await mirrored('after a second mirror has taken over');
  paused.child.kill('SIGCONT');
  await mirrored('beside the mirror that was paused');
  for (const site of [standby, source]) {
    const store = must(site.stores[0], 'a store');
    await store.kill();
    await mirrored('without a store');
    await store.start();
  }
  await mirrored('with all stores');

  const lastToken = await bank.set('token', 0);
  source.killNow();
  disaster.abort();
  await Promise.all(transfers);
  const planned = await runSkerry([
    'mirror',
    'promote',
    ...atStandby,
    '--source',
    source.placement,
    '--timeout',
    '1000',
  ]);
  assertMatch(t, planned, { code: 4, stderr: /--force/ }, 'a switchover needs the source');
  const promoted = await runSkerry(['mirror', 'promote', '--force', ...atStandby, '--output', 'json']);
  t.equal(promoted.code, 0, promoted.stderr);
  const completeAtMs = Date.parse((JSON.parse(promoted.stdout.toString()) as { completeUpTo: string }).completeUpTo);
  const { counts } = await readSnapshot(copy);
  const promised = acknowledged.filter(({ atMs }) => atMs < completeAtMs);
  t.ok(promised.length > 100, `${promised.length} of ${acknowledged.length} transfers were before the reported time`);
  t.strictSame(
    promised.filter(({ writer, count }) => count > (counts[writer] ?? 0)),
    [],
    'none of them is missing',
  );
  t.ok((await copy.set('token', 0)) > lastToken);

  for (let round = 0; round < 5; round++) await Promise.all(counts.map((_, writer) => transfer(copy, writer)));
  for (const { exit } of [mirror, paused]) assertMatch(t, await exit, { code: 0, stderr: /was promoted/ });
  finished.abort();
  await auditing;
  t.strictSame(wrong, [], `all ${snapshots} snapshots are right`);
  t.strictSame(await readSnapshot(copy), { total: accounts * balance, counts: counts.map((count) => count + 5) });
});
