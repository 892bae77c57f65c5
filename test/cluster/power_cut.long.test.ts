import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Test } from 'tap';
import t from 'tap';
import { runSkerry } from '../tools/cli/support/run_skerry.js';
import { KillLoad } from './kill_load.js';
import { LoopDisk, NoLoopDiskError } from './loop_disk.js';
import { clusterFor, eventually, readKnob } from './support.js';

/*
 * Killing a process loses none of its written data, but a power cut loses the data that was not synced. This
 * test cuts the power of a real file system (loop_disk.ts), and needs root, loop devices, and perl or python3.
 * It does not cover disks that acknowledge a sync without flushing their cache. The simulator covers torn writes.
 */

/** For more power cuts, run: CUTS=20 node dist/test/cluster/power_cut.long.test.js */
const cuts = readKnob('CUTS', 2, 1);
const diskBytes = 1024 * 1024 * 1024;
const mib = 1024 * 1024;
const storeFlags = ['--raft-segment-bytes', String(8 * mib), '--disk-reserve-bytes', String(16 * mib)];

// The timeout only detects hangs. It is generous because the machine may be busy.
t.setTimeout(300_000 + cuts * 60_000);

/** Returns a loop disk, or the reason why this machine cannot create one. */
function diskOrReason(): LoopDisk | string {
  try {
    return LoopDisk.create(diskBytes);
  } catch (error) {
    if (!(error instanceof NoLoopDiskError)) throw error;
    const cause = error.cause instanceof Error ? `: ${error.cause.message}` : '';
    return `NO POWER-CUT TEST ON A REAL FILE SYSTEM: ${error.message}${cause}`;
  }
}

const disk = diskOrReason();
const title = 'a power cut of the disk of all stores under load loses no acknowledged write';
if (typeof disk === 'string') t.test(title, { skip: disk }, () => undefined);
else void t.test(title, (t) => powerCuts(t, disk));

/** All three stores share one disk, so only synced data survives a power cut. */
async function powerCuts(t: Test, disk: LoopDisk): Promise<void> {
  const dataDir = mkdtempSync(join(tmpdir(), 'skerry-power-'));
  const names = ['store-1', 'store-2', 'store-3'];
  for (const name of names) {
    mkdirSync(join(disk.path, name));
    symlinkSync(join(disk.path, name), join(dataDir, name));
  }
  // Teardowns run in reverse order, so the stores stop before the disk is destroyed.
  t.teardown(() => {
    disk.destroy();
    rmSync(dataDir, { recursive: true });
  });
  const cluster = await clusterFor(t, { dataDir, storeFlags });
  await cluster.createKeyspace('default', { shards: 16 });
  const load = new KillLoad(cluster.connection, 64, 32);
  const witness = join(disk.path, 'not-synced');
  for (let cut = 1; cut <= cuts; cut++) {
    await load.start();
    const target = load.acked + 2_000;
    await eventually('there are acknowledged writes', () => (load.acked >= target ? true : null));
    writeFileSync(witness, `cut ${cut}`);
    const pids = cluster.stores.map((store) => store.pid);
    // Every second time only the disk loses power. The stores must then exit when a sync fails, and any write
    // that they acknowledge until then must survive.
    if (cut % 2 === 1) disk.cutPower(pids);
    else await disk.disconnect(pids);
    await eventually('all stores end', () => (cluster.stores.some((store) => store.running) ? null : true));
    await load.stop();
    disk.restorePower();
    t.not(contentOf(witness), `cut ${cut}`, 'unsynced data is lost, so the power cut is effective');
    for (const name of names) {
      const run = await runSkerry(['store', 'inspect', join(dataDir, name)]);
      t.equal(run.code, 0, `cut ${cut}: ${name} is whole, as store inspect sees it ${run.stderr}`);
    }
    await Promise.all(cluster.stores.map((store) => store.start()));
    t.strictSame((await load.violations()).slice(0, 10), [], `cut ${cut}: every acknowledged write is there`);
  }
  t.comment(`${cuts} power cuts, ${load.acked} acknowledged writes`);
}

/** Returns the content of a file, or null if it does not exist. */
function contentOf(path: string): string | null {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return null;
    throw error;
  }
}
