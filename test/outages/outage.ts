import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { cpuSeconds } from '../../bench/support/process_meters.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { nowMs } from './clock.js';
import { waitUntilCurrent } from './currency.js';
import type { Fault } from './faults.js';
import type { Call } from './journal.js';
import type { LoadedCluster } from './loaded_cluster.js';
import { meterStalls, type Stall } from './stall_meter.js';

/** How much longer the longest call after a return may be than the longest before it. */
const slowdownMsMax = 300;
/** The window before a return. It is at most half of the outage, so that it excludes the failover. */
const windowMs = 20_000;
/** The window after a return is at least as long, and lasts this long beyond the catch-up, while leaders move. */
const settleMs = 10_000;

export interface Measurement {
  /** The names of the servers that were away. */
  readonly servers: readonly string[];
  readonly awayMs: number;
  /** The longest calls. The departure lasts until the window before the return begins. */
  readonly departure: Call;
  readonly before: Call;
  readonly after: Call;
  /** The time from the return, including a restart, until each of the servers was current. */
  readonly currentMs: readonly number[];
  /** The bytes of the values that were written while the servers were away. */
  readonly missedBytes: number;
  /** The CPU time of the other stores until all were current, and the part that the load does not explain. */
  readonly cpuSeconds: number;
  readonly extraCpuSeconds: number;
  /** The longest stall of each event loop after the return, by the name of its process. */
  readonly stallsMs: ReadonlyMap<string, number>;
}

const clientStalls: Stall[] = [];
meterStalls((stall) => clientStalls.push(stall));

/** Servers that are away from a cluster under load. */
export class Outage {
  readonly #cluster: LoadedCluster;
  readonly #servers: readonly ServerProcess[];
  readonly #windowMs: number;
  readonly #durationMs: number;
  readonly #departedMs = nowMs();
  readonly #departedBytes: number;
  readonly #departure: ReturnType<Fault>;

  private constructor(cluster: LoadedCluster, servers: readonly ServerProcess[], fault: Fault, durationMs: number) {
    this.#cluster = cluster;
    this.#servers = servers;
    this.#durationMs = durationMs;
    this.#windowMs = Math.min(windowMs, durationMs / 2);
    this.#departedBytes = cluster.writtenBytes;
    cluster.journal.note(`departure of ${servers.map(({ name }) => name).join(', ')}`);
    this.#departure = fault(servers);
  }

  static async begin(
    cluster: LoadedCluster,
    servers: readonly ServerProcess[],
    fault: Fault,
    durationMs: number,
  ): Promise<Outage> {
    const outage = new Outage(cluster, servers, fault, durationMs);
    await outage.#departure;
    return outage;
  }

  /** Waits until only the window before the return is left of the outage. */
  async waitForWindow(): Promise<void> {
    await sleepUntil(this.#departedMs + this.#durationMs - this.#windowMs);
  }

  /** Measures the window before the return, brings the servers back, and judges what follows. */
  async end(): Promise<Measurement> {
    const { journal, admin, local } = this.#cluster;
    const bringBack = await this.#departure;
    await this.waitForWindow();
    const others = local.stores.filter((store) => store.running && !this.#servers.includes(store));
    const sample = (): { atMs: number; cpuSeconds: number } => ({
      atMs: nowMs(),
      cpuSeconds: others.reduce((sum, { pid }) => sum + cpuSeconds(pid), 0),
    });
    const opened = sample();
    await sleep(this.#windowMs);

    const returned = sample();
    const missedBytes = this.#cluster.writtenBytes - this.#departedBytes;
    journal.note('return');
    await bringBack();
    const readyMs = nowMs();
    const currentMs = await Promise.all(
      this.#servers.map(async (server) => {
        await waitUntilCurrent(admin, server);
        journal.note(`${server.name} is current`);
        return nowMs() - returned.atMs;
      }),
    );
    const current = sample();
    await sleepUntil(Math.max(returned.atMs + windowMs, current.atMs + settleMs));
    const closedMs = nowMs();
    await journal.waitForCalls();

    // A call that spans the return counts as after it, so that it cannot raise its own limit.
    const departure = journal.findLongest('at the departure', (start, end) => {
      return end >= this.#departedMs && start < opened.atMs;
    });
    const before = journal.findLongest(
      'before the return',
      (start, end) => start >= opened.atMs && end < returned.atMs,
    );
    const after = journal.findLongest('after the return', (start, end) => end >= returned.atMs && start < closedMs);
    if (after.tookMs > before.tookMs + slowdownMsMax) {
      const [afterMs, beforeMs] = [after.tookMs.toFixed(0), before.tookMs.toFixed(0)];
      journal.violate(`${after.name} took ${afterMs} ms after the return, and the longest call before ${beforeMs} ms`);
    }
    const loadCpuPerMs = (returned.cpuSeconds - opened.cpuSeconds) / (returned.atMs - opened.atMs);
    const catchUpSeconds = current.cpuSeconds - returned.cpuSeconds;
    return {
      servers: this.#servers.map(({ name }) => name),
      awayMs: returned.atMs - this.#departedMs,
      departure,
      before,
      after,
      currentMs,
      missedBytes,
      cpuSeconds: catchUpSeconds,
      extraCpuSeconds: catchUpSeconds - loadCpuPerMs * (current.atMs - returned.atMs),
      stallsMs: this.#findLongestStalls(returned.atMs, readyMs),
    };
  }

  /** For a server that was away, neither its freeze nor its start counts as a stall. */
  #findLongestStalls(returnedMs: number, readyMs: number): Map<string, number> {
    const findLongest = (stalls: readonly Stall[], sinceMs: number): number =>
      Math.max(0, ...stalls.filter(({ startMs }) => startMs >= sinceMs).map(({ stallMs }) => stallMs));
    const longest = new Map([['client', findLongest(clientStalls, returnedMs)]]);
    for (const server of this.#cluster.servers.filter(({ running }) => running)) {
      longest.set(server.name, findLongest(readStalls(server), this.#servers.includes(server) ? readyMs : returnedMs));
    }
    return longest;
  }
}

/** Returns the stalls that server_probe.ts has printed. */
function readStalls({ logFile }: ServerProcess): Stall[] {
  const lines = readFileSync(logFile, 'utf8').match(/^\{"startMs":\d+,"stallMs":\d+\}$/gm) ?? [];
  return lines.map((line) => JSON.parse(line) as Stall);
}

function sleepUntil(timeMs: number): Promise<void> {
  return sleep(Math.max(0, timeMs - nowMs()));
}
