import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import { Prng } from '../../../src/base/prng.js';
import { firstSeed, isSeedChosen, listSeeds } from '../../support/seeds.js';
import { FaultCluster } from './fault_cluster.js';
import { type Fault, type FaultyNetwork, outageMs, pick } from './network.js';
import type { TestProcess } from './test_process.js';
import { createRandom } from '../../support/random.js';

/*
 * The simulator replaces the code that owns sockets, so this test runs that code in real processes. The faults
 * come from a TCP proxy in front of every port (proxy_network.ts, relay.ts) or from nftables rules
 * (namespace_network.ts). A member, a store and a client process are also paused.
 *
 * Each seed starts three placement members, three stores, an application for each `storeProtocol`, and a
 * process that calls the other ports. The load is light, and no check depends on speed. After the faults:
 *
 * - No process has exited, so no exception or rejection was left unhandled.
 * - Every kind of operation succeeds again, at every port.
 * - No socket is leaked: each is listening or established, no server holds more connections than its clients
 *   do, and no process holds more connections to one address than it needs.
 * - The clients exit by themselves after close(), and the servers exit with code 0 on SIGTERM.
 *
 * A failure may take several runs to repeat. Add a test for its cause to test/net/rpc/grpc_channel_lifecycle.test.ts,
 * or to the connection_faults.test.ts of test/net/transport or test/frontends/redis.
 */

/**
 * Runs the fault test with the seeds that the environment selects. Even seeds use TLS. A seed determines the
 * schedule of the faults, but not the timing of the processes.
 *
 * - By default, the given seeds run.
 * - SEED runs one seed, or the first of SEED_COUNT.
 * - MINUTES runs consecutive seeds for that time, starting at SEED or at a random seed.
 * - CHECKOUT names another built checkout, whose servers and client library are then tested.
 */
export async function runSeeds(t: Test, seeds: readonly number[], create: () => Promise<FaultyNetwork>): Promise<void> {
  const minutes = readNumber('MINUTES');
  const timeout = 20 * 60_000;
  const run = (seed: number): Promise<unknown> =>
    t.test(`seed ${seed}, ${seed % 2 === 0 ? 'with' : 'without'} TLS`, { timeout }, async (t) => {
      await runFaults(t, await create(), seed);
    });
  if (minutes === null) {
    for (const seed of isSeedChosen ? listSeeds(1) : seeds) await run(seed);
    return;
  }
  t.setTimeout(minutes * 60_000 + timeout);
  const endMs = performance.now() + minutes * 60_000;
  const first = isSeedChosen ? firstSeed : createRandom().int(0, 2 ** 30);
  for (let seed = first; performance.now() < endMs; seed++) await run(seed);
}

function readNumber(variable: string): number | null {
  const text = process.env[variable] ?? '';
  if (text === '') return null;
  if (!(Number(text) > 0)) throw new Error(`${variable} must be a positive number, not "${text}"`);
  return Number(text);
}

async function runFaults(t: Test, network: FaultyNetwork, seed: number): Promise<void> {
  const random = new Prng(seed);
  const cluster = new FaultCluster(network, seed % 2 === 0);
  t.teardown(() => cluster.close());
  const beginMs = performance.now();
  const log = (text: string): void => t.comment(`${((performance.now() - beginMs) / 1_000).toFixed(1)} s: ${text}`);
  await cluster.start(3);
  for (const storeProtocol of ['tcp', 'grpc'] as const) {
    await cluster.startClient('application', {
      name: `${storeProtocol}-client`,
      seed: random.nextU32(),
      storeProtocol,
      movesReplicas: storeProtocol === 'tcp',
    });
  }
  await cluster.startClient('port_clients', { name: 'port-clients', seed: random.nextU32(), storeProtocol: 'tcp' });
  await cluster.command('check', 'available');

  const paused = [cluster.members, cluster.stores, cluster.clients].map((group) => pick(random, group));
  const faults = [...network.begin(random), ...paused.map((one) => pause(one, outageMs(random)))];
  const running: Promise<void>[] = [];
  while (faults.length > 0) {
    for (const { name, run } of faults.splice(random.int(0, faults.length - 1), 1)) {
      log(name);
      running.push(run());
    }
    await sleep(random.int(1_000, 5_000));
    if (cluster.processes.some(({ exit }) => exit !== null)) break;
  }
  await Promise.all(running);
  log(`healed after ${await network.heal()}`);

  await cluster.command('check', 'available');
  t.pass('every operation succeeds again, at every port');
  log('available');
  await cluster.command('pause', 'paused');
  t.strictSame(await cluster.lastingLeaks(), [], 'no socket is leaked');
  log('sockets checked');
  cluster.assertRunning();
  for (const client of cluster.clients) client.endInput();
  for (const client of cluster.clients) await expectCleanExit(t, client, 'after close()');
  for (const group of [cluster.stores, cluster.members]) {
    for (const server of group) server.assertRunning();
    for (const server of group) server.signal('SIGTERM');
    for (const server of group) await expectCleanExit(t, server, 'on SIGTERM');
  }
}

async function expectCleanExit(t: Test, one: TestProcess, when: string): Promise<void> {
  t.equal(await one.exited(), 0, `${one.name} exits ${when}`, { output: one.output });
}

function pause(one: TestProcess, durationMs: number): Fault {
  const run = async (): Promise<void> => {
    one.signal('SIGSTOP');
    await sleep(durationMs);
    one.signal('SIGCONT');
  };
  return { name: `pause ${one.name} for ${durationMs} ms`, run };
}
