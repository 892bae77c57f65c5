import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { AdminClient, codecs, connect, type Kv } from '../../../src/client/index.js';
import { spacePromise } from '../../../src/storage/space/limits.js';
import type { LocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import type { ServerProcess } from '../../../src/tools/local_cluster/server_process.js';
import { listSeeds } from '../../support/seeds.js';
import { testDirectory } from '../../support/test_directory.js';
import { clusterFor, eventually, metric, readKnob } from '../support.js';
import { findMountObstacle, SmallDisk } from './small_disk.js';
import { shardCount, Workload } from './workload.js';

/*
 * Tests the two promises about disk space (docs/planning.md) on real stores with small file systems.
 *
 * 1. A store never runs out of space through its own work. It must not exit or log ENOSPC, even if clients
 *    fill its disk, and it must start on that disk.
 * 2. A store whose disk holds a factor times its live data, what snapshots pin and a constant rejects no write.
 *    The disks have exactly the size that this requires for the most live data of the run, with nothing
 *    extra for the Raft log.
 *
 * The first store has nearly all shards, and the second is the other end of the moves. The seed determines the
 * steps, but not the timing of RocksDB's background work. For a longer run:
 *
 *     SEED=7 STEPS=100 LIVE_MIB=2000 node dist/test/cluster/disk_space/accelerator.long.test.js
 */
const mib = 1024 * 1024;
const steps = readKnob('STEPS', 12, 1);
const liveBytesMax = readKnob('LIVE_MIB', 400, 100) * mib;
/** The dead bytes that an idle store may keep regardless of its live data. */
const idleSlackBytes = 96 * mib;
const idleFactor = 1.5;
const timeout = 300_000 + steps * (liveBytesMax / mib) * 50;

export interface Configuration {
  readonly name: string;
  readonly storeFlags: readonly string[];
  /** The factor of docs/planning.md. */
  readonly factor: number;
  readonly skip?: string | false;
}

export function testDiskSpace(t: Test, configuration: Configuration): void {
  const obstacle = findMountObstacle();
  const skip = obstacle === null ? (configuration.skip ?? false) : `NO TEST ON A SMALL FILE SYSTEM: ${obstacle}`;
  const seeds = listSeeds(1);
  t.setTimeout(seeds.length * timeout);
  for (const seed of seeds) {
    void t.test(`${configuration.name}, seed ${seed}`, { skip, timeout }, async (t) => {
      const run = await startRun(t, configuration, new Prng(seed));
      try {
        await run.run();
      } finally {
        run.checkSurvival();
      }
    });
  }
}

async function startRun(t: Test, { storeFlags, factor }: Configuration, prng: Prng): Promise<Run> {
  const dataDir = testDirectory(t);
  const diskBytes = factor * liveBytesMax + spacePromise.constantBytes;
  const disks = [1, 2].map((number) => new SmallDisk(join(dataDir, `store-${number}`), diskBytes));
  t.teardown(() => disks.forEach((disk) => disk.unmount()));
  // With this capacity, placement leaves a full store alone for a minute.
  const flags = ['--raft-segment-bytes', String(8 * mib), '--capacity-bytes', String(1024 ** 4), ...storeFlags];
  const cluster = await clusterFor(t, {
    stores: 1,
    dataDir,
    storeFlags: flags,
    placementFlags: ['--balance', 'false'],
  });
  const admin = await AdminClient.connect({ ...cluster.connection, timeoutMs: 120_000 });
  t.teardown(() => admin.close());
  await admin.setSettings({ 'pause.splits': true, 'pause.merges': true });
  const splitKeys = Array.from({ length: shardCount - 1 }, (_, at) => `${at + 1}/`);
  await cluster.createKeyspace('default', { splitKeys, replicas: 1 });
  await cluster.addStore();
  const kv = await connect({ ...cluster.connection, codec: codecs.bytes, timeoutMs: 120_000 });
  t.teardown(() => kv.close());
  const workload = new Workload({ kv, admin, stores: cluster.stores, prng, liveBytesMax });
  return new Run(t, { cluster, disks, kv, workload, prng });
}

interface RunParts {
  readonly cluster: LocalCluster;
  readonly disks: readonly SmallDisk[];
  readonly kv: Kv<Uint8Array>;
  readonly workload: Workload;
  readonly prng: Prng;
}

const toMib = (bytes: number): number => Math.round(bytes / mib);

async function countRejections({ ready }: ServerProcess): Promise<number> {
  const errors = await metric(must(ready.metrics, 'a metrics address'), 'skerry_request_errors_total');
  return [...errors].find(([labels]) => labels.includes('diskFull'))?.[1] ?? 0;
}

class Run {
  readonly #t: Test;
  readonly #parts: RunParts;
  readonly #store: ServerProcess;
  readonly #disk: SmallDisk;

  constructor(t: Test, parts: RunParts) {
    this.#t = t;
    this.#parts = parts;
    this.#store = must(parts.cluster.stores[0], 'a store');
    this.#disk = must(parts.disks[0], 'a disk');
  }

  async run(): Promise<void> {
    const { workload, prng, kv } = this.#parts;
    const kinds: (() => Promise<void>)[] = [
      () => this.#write(() => workload.overwrite(true)),
      () => this.#write(() => workload.overwrite(true)),
      () => this.#write(() => workload.overwrite(false)),
      () => this.#write(() => workload.insert()),
      () => this.#write(() => workload.delete()),
      () => this.#write(() => workload.deleteRange()),
      () => this.#write(() => workload.expire()),
      () => this.#step(() => workload.moveReplica()),
      () => this.#step(() => workload.moveReplica()),
      () => this.#step(() => workload.restart()),
      () => this.#writeUnderSnapshot(),
      () => this.#fillDisk(),
    ];
    // Every kind has its turn before one is repeated, so that a short run has them all.
    let waiting: typeof kinds = [];
    for (let step = 0; step < steps && this.#t.passing(); step++) {
      while (workload.rows.bytes < 0.7 * liveBytesMax) await this.#write(() => workload.insert([32_768, mib, 4 * mib]));
      if (waiting.length === 0) waiting = [...kinds];
      await must(waiting.splice(prng.int(0, waiting.length - 1), 1)[0], 'a step')();
    }
    if (!this.#t.passing()) return;
    await this.#write(() => workload.overwrite(false));
    await this.#awaitIdleBound();
    this.#t.strictSame(await workload.rows.findDifferences(kv.list({})), [], 'all rows match the model');
  }

  /** The first promise. */
  checkSurvival(): void {
    const { cluster, disks } = this.#parts;
    const logs = [
      ...cluster.stores.map(({ logFile }) => logFile),
      ...disks.map(({ path }) => join(path, 'engine/LOG')),
    ];
    const lines = logs.filter(existsSync).flatMap((path) => readFileSync(path, 'utf8').split('\n'));
    const complaints = lines.filter((line) => /ENOSPC|No space left/.test(line)).slice(0, 3);
    const exited = cluster.stores.filter(({ running }) => !running).map(({ name }) => name);
    if (complaints.length + exited.length > 0) this.#t.fail('a store ran out of space', { complaints, exited });
  }

  /** Runs a step, and checks the first promise and some of the rows that it changed. */
  async #step(action: () => Promise<string>): Promise<void> {
    const { workload, kv } = this.#parts;
    const startMs = performance.now();
    this.#disk.lowestFreeBytes = this.#disk.freeBytes;
    const description = await action();
    this.checkSurvival();
    const stride = Math.ceil(workload.changedKeys.length / 8);
    const wrong = await workload.rows.findWrong(
      kv,
      workload.changedKeys.filter((_, at) => at % stride === 0),
    );
    const { dataBytes, lowestFreeBytes } = this.#disk;
    const sizes = `live ${toMib(workload.rows.bytes)}, files ${toMib(dataBytes)}, least free ${toMib(lowestFreeBytes)}`;
    this.#t.strictSame(wrong, [], `${description} (${Math.round(performance.now() - startMs)} ms; MiB: ${sizes})`);
  }

  /** Runs a step, and checks the second promise too. The client retries a rejection, so the stores count them. */
  async #write(action: () => Promise<string>): Promise<void> {
    const count = (): Promise<number[]> => Promise.all(this.#parts.cluster.stores.map(countRejections));
    const before = await count();
    await this.#step(action);
    const after = await count();
    if (String(after) !== String(before)) this.#t.fail('writes were rejected for lack of space', { before, after });
  }

  /** A snapshot can pin all files of its time, so the disks grow by that much while it is open. */
  async #writeUnderSnapshot(): Promise<void> {
    const { workload, disks } = this.#parts;
    const restore = disks.map((disk) => disk.enlarge(disk.dataBytes));
    await this.#step(() => workload.openSnapshot());
    await this.#write(() => workload.delete());
    await this.#write(() => workload.overwrite(true));
    this.#t.strictSame(await workload.closeSnapshot(), [], 'the snapshot matches the model of its time');
    await this.#awaitIdleBound();
    for (const shrink of restore) shrink();
  }

  /** Writes until the store rejects, restarts it, and deletes rows until the second promise just applies again. */
  async #fillDisk(): Promise<void> {
    const { workload, cluster } = this.#parts;
    await this.#step(async () => {
      const before = await countRejections(this.#store);
      const isFull = new AbortController();
      const watching = (async () => {
        while ((await countRejections(this.#store)) === before) await sleep(100);
      })().finally(() => isFull.abort());
      const writing = (async () => {
        while (!isFull.signal.aborted) await workload.exceedLimit(64 * mib, isFull.signal);
      })();
      await Promise.all([watching, writing]);
      return 'fill the disk';
    });
    await this.#step(() => workload.restart());
    while (workload.rows.bytes > liveBytesMax)
      await this.#step(() => workload.delete(workload.rows.bytes - liveBytesMax));
    await this.#step(async () => {
      await eventually('the stores accept writes again', async () => {
        const addresses = cluster.stores.map(({ ready }) => must(ready.metrics, 'a metrics address'));
        const gauges = await Promise.all(addresses.map((address) => metric(address, 'skerry_disk_full')));
        return gauges.every((samples) => [...samples.values()].join() === '0') || null;
      });
      return 'wait for space';
    });
  }

  /** Dead values must give their space back without further writes. */
  async #awaitIdleBound(): Promise<void> {
    const { workload, disks } = this.#parts;
    const bytesMax = idleFactor * workload.rows.bytes + idleSlackBytes;
    await this.#step(async () => {
      const isWithin = (): true | null => disks.every((disk) => disk.dataBytes <= bytesMax) || null;
      await eventually(`the files shrink to ${toMib(bytesMax)} MiB`, isWithin, 240_000);
      return 'stay idle';
    });
  }
}
