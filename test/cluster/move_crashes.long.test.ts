import { execFileSync } from 'node:child_process';
import { closeSync, mkdirSync, openSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { assert, must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { SkerryClient } from '../../src/client/index.js';
import { ingestAfterBytes } from '../../src/storage/limits.js';
import type { LocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import type { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { skip } from '../storage/accelerator/availability.js';
import { firstSeed } from '../support/seeds.js';
import { testDirectory } from '../support/test_directory.js';
import { LoopDisk, NoLoopDiskError } from './loop_disk.js';
import { changeShard, clusterFor, eventually, leaderOf, readKnob, reasonOf, shardId, storesOf } from './support.js';

/*
 * The only replica of a shard moves back and forth between two stores, so no other copy can hide a loss. In
 * each move, one store crashes at one step (crash_step_preload.cc), until a move has no such step.
 *
 * By default, a sample of the steps is tested. For all of them, each with a kill and with a power cut, run:
 * STRIDE=1 node dist/test/cluster/move_crashes.long.test.js
 */
const stride = readKnob('STRIDE', 13, 1);
const timeout = 300_000 + 3_600_000 / stride;
t.setTimeout(3 * timeout);

const mib = 1024 * 1024;
const valueBytes = 64 * 1024;
const rowCount = (ingestAfterBytes + mib) / valueBytes;
const toValue = (row: number, version: number): Buffer => Buffer.alloc(valueBytes, `${row}:${version},`);

interface Store {
  readonly server: ServerProcess;
  readonly disk: LoopDisk;
  readonly stepFile: string;
  isAccelerated: boolean;
}

interface Crash {
  readonly step: number;
  readonly losesPower: boolean;
  readonly restartsAccelerated: boolean;
}

class MovingShard {
  readonly #cluster: LocalCluster;
  readonly #client: SkerryClient;
  readonly #environment: Record<string, string>;
  readonly #versions = Array<number>(rowCount).fill(0);
  #moves = 0;
  sender: Store;
  receiver: Store;

  constructor(cluster: LocalCluster, client: SkerryClient, environment: Record<string, string>, stores: Store[]) {
    this.#cluster = cluster;
    this.#client = client;
    this.#environment = environment;
    this.sender = must(stores[0], 'a store');
    this.receiver = must(stores[1], 'a store');
  }

  async start(store: Store, isAccelerated: boolean): Promise<void> {
    store.isAccelerated = isAccelerated;
    this.#environment['SKERRY_STORE_ENGINE_ACCELERATOR'] = String(isAccelerated);
    this.#environment['CRASH_STEP_FILE'] = store.stepFile;
    await store.server.start();
  }

  async restart(store: Store): Promise<void> {
    await store.server.stop();
    await this.start(store, true);
  }

  /** Changes a row, so that an earlier copy of the shard is wrong, and starts a move. */
  async beginMove(): Promise<void> {
    if (!this.receiver.isAccelerated) await this.restart(this.receiver);
    const row = ++this.#moves % rowCount;
    await this.#client.set(`row${row}`, toValue(row, this.#moves));
    this.#versions[row] = this.#moves;
  }

  /** Repeats the move until it has succeeded. A crash can end it. */
  async move(): Promise<void> {
    const toStoreId = must(this.receiver.server.ready.storeId, 'a store id');
    await this.#cluster.withAdmin((admin) =>
      changeShard(
        admin,
        'default',
        ([shard]) => shard,
        async (shard) => {
          if (storesOf(shard).join() === String(toStoreId)) return true;
          if (storesOf(shard).includes(toStoreId)) return null;
          const move = { shardId: shardId(shard), fromStoreId: leaderOf(shard), toStoreId, wait: false };
          await admin.moveReplica(move).catch((error: unknown) => {
            if (reasonOf(error) !== 'STORE_NOT_UP') throw error;
          });
          return null;
        },
      ),
    );
  }

  /** Checks the result of a move, and prepares the opposite one. */
  async endMove(t: Test, what: string): Promise<void> {
    const values = await Promise.all(this.#versions.map((_, row) => this.#client.get(`row${row}`)));
    const wrong = this.#versions.flatMap((version, row) => (values[row]?.equals(toValue(row, version)) ? [] : [row]));
    t.strictSame(wrong, [], `all rows are intact after ${what}`);
    const stores = [this.sender, this.receiver];
    await eventually(`no files remain after ${what}`, () => stores.flatMap(listLeftovers).length === 0 || null);
    const logs = stores.map(({ server }) => readFileSync(join(this.#cluster.dataDir, `${server.name}.log`), 'utf8'));
    t.notOk(/quarantin/.test(logs.join()), 'no replica was quarantined');
    [this.sender, this.receiver] = [this.receiver, this.sender];
  }
}

function listFiles({ disk }: Store, directory: string): string[] {
  return readdirSync(join(disk.path, 'store', directory));
}

function listLeftovers(store: Store): string[] {
  return [...listFiles(store, 'staging'), ...listFiles(store, 'engine').filter((name) => name.endsWith('.incoming'))];
}

/** Makes the store crash at this one of the steps whose description contains `text`. */
function arm({ stepFile }: Store, step: number, text = ':'): void {
  writeFileSync(stepFile, `${step} ${text}\n`);
}

/** Returns the description of the step at which the store has crashed, or null if it has not. */
async function disarm(store: Store, { losesPower }: Pick<Crash, 'losesPower'>): Promise<string | null> {
  // The library kills only while the file has its name, so no crash can follow the result null.
  const file = openSync(store.stepFile, 'r');
  rmSync(store.stepFile);
  const [count, description = ''] = readFileSync(file, 'utf8').split(/\s/);
  closeSync(file);
  if (count !== '0') return null;
  await store.server.kill();
  if (losesPower) {
    store.disk.cutPower([]);
    store.disk.restorePower();
  }
  return description;
}

async function startCluster(t: Test, disks: readonly LoopDisk[]): Promise<MovingShard> {
  const dataDir = testDirectory(t);
  const library = join(dataDir, 'crash_step.so');
  const [compiler = 'c++', ...flags] = (process.env['CXX'] ?? 'c++').trim().split(/\s+/);
  const source = join(packageRoot, 'test/cluster/crash_step_preload.cc');
  execFileSync(compiler, [...flags, '-std=c++23', '-shared', '-fPIC', source, '-o', library, '-ldl']);
  // The calls of io_uring would bypass the library.
  const storeEnvironment: Record<string, string> = { LD_PRELOAD: library, UV_USE_IO_URING: '0' };
  const storeFlags = ['--raft-segment-bytes', String(8 * mib), '--disk-reserve-bytes', String(64 * mib)];
  const placementFlags = ['--balance', 'false'];
  const cluster = await clusterFor(t, { stores: 0, dataDir, storeFlags, placementFlags, storeEnvironment });
  const stores: Store[] = [];
  for (const [at, disk] of disks.entries()) {
    mkdirSync(join(disk.path, 'store'));
    symlinkSync(join(disk.path, 'store'), join(dataDir, `store-${at + 1}`));
    const stepFile = join(dataDir, `step-${at + 1}`);
    storeEnvironment['CRASH_STEP_FILE'] = stepFile;
    stores.push({ server: await cluster.addStore(), disk, stepFile, isAccelerated: true });
    if (at === 0) await cluster.createKeyspace('default', { shards: 1, replicas: 1 });
  }
  const client = await SkerryClient.connect({ ...cluster.connection, timeoutMs: 60_000 });
  t.teardown(() => client.close());
  await Promise.all(Array.from({ length: rowCount }, (_, row) => client.set(`row${row}`, toValue(row, 0))));
  return new MovingShard(cluster, client, storeEnvironment, stores);
}

/** Returns the description of the step, or null if the move had no such step. */
type CrashingMove = (shard: MovingShard, crash: Crash) => Promise<string | null>;

/** Runs `work`, and restarts the store if it crashes meanwhile. */
async function crashDuring(shard: MovingShard, store: Store, crash: Crash, work: Promise<unknown>) {
  let isDone = false;
  const done = work.finally(() => (isDone = true));
  // A failure is reported below.
  done.catch(() => undefined);
  await eventually('a crash or the end of the move', () => isDone || !store.server.running || null, timeout);
  const description = await disarm(store, crash);
  if (description !== null) await shard.start(store, crash.restartsAccelerated);
  await done;
  return description;
}

const crashReceiver: CrashingMove = (shard, crash) => {
  arm(shard.receiver, crash.step);
  return crashDuring(shard, shard.receiver, crash, shard.move());
};

/** The cleanup ends with a flush, which deletes RocksDB's log. A store that has just started does not delay it. */
const crashSender: CrashingMove = async (shard, crash) => {
  const { sender } = shard;
  await shard.restart(sender);
  const { pid } = sender.server;
  const log = listFiles(sender, 'engine').findLast((name) => name.endsWith('.log'));
  const isOver = (): boolean => sender.server.pid !== pid || !listFiles(sender, 'engine').includes(must(log, 'a log'));
  arm(sender, crash.step);
  const cleanedUp = shard.move().then(() => eventually('the cleanup', () => isOver() || null));
  return crashDuring(shard, sender, crash, cleanedUp);
};

/** The receiver crashes when it has ingested a table file, and again while it restarts without the accelerator. */
const crashRestart: CrashingMove = async (shard, crash) => {
  const { receiver } = shard;
  arm(receiver, 2, '.incoming');
  const crashTwice = async (): Promise<string | null> => {
    await eventually('the first crash', () => !receiver.server.running || null);
    assert((await disarm(receiver, crash))?.startsWith('unlink:') === true, 'the file was ingested');
    arm(receiver, crash.step, '/engine');
    const started = shard.start(receiver, false);
    await Promise.allSettled([started]);
    const description = await disarm(receiver, crash);
    await (description === null ? started : shard.start(receiver, crash.restartsAccelerated));
    return description;
  };
  const [description] = await Promise.all([crashTwice(), shard.move()]);
  return description;
};

function createDisks(): LoopDisk[] | string {
  try {
    return [LoopDisk.create(1_024 * mib), LoopDisk.create(1_024 * mib)];
  } catch (error) {
    if (!(error instanceof NoLoopDiskError)) throw error;
    return `NO POWER-CUT TEST ON A REAL FILE SYSTEM: ${error.message}`;
  }
}

const crashingMoves = { receiver: crashReceiver, sender: crashSender, 'restarting receiver': crashRestart };

for (const [victim, crashingMove] of Object.entries(crashingMoves)) {
  void t.test(
    `a crash of the ${victim} at any step loses nothing and leaves no files`,
    { skip, timeout },
    async (t) => {
      const disks = createDisks();
      if (typeof disks === 'string') {
        t.pass('crashes', { skip: disks });
        return;
      }
      t.teardown(() => disks.forEach((disk) => disk.destroy()));
      const shard = await startCluster(t, disks);
      let crashes = 0;
      // Each step has two turns, for a kill and for a power cut. Only one of them keeps the accelerator.
      for (let turn = firstSeed % stride; ; turn += stride) {
        const step = 1 + Math.floor(turn / 2);
        const losesPower = turn % 2 === 1;
        await shard.beginMove();
        const description = await crashingMove(shard, {
          step,
          losesPower,
          restartsAccelerated: turn % 4 === 1 || turn % 4 === 2,
        });
        const crash = `${losesPower ? 'a power cut' : 'a kill'} at step ${step} (${description})`;
        await shard.endMove(t, description === null ? 'a whole move' : crash);
        if (description === null) break;
        crashes++;
      }
      t.ok(crashes > 0, `the store has crashed ${crashes} times`);
    },
  );
}
