import t from 'tap';
import { toStoreInfo } from '../../src/client/admin/results.js';
import { must } from '../../src/base/assert.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { DashboardService } from '../../src/gen/skerry/v1/dashboard.js';
import { DiskSpace } from '../../src/gen/skerry/v1/meta.js';
import type { StoreReport } from '../../src/gen/skerry/v1/placement.js';
import type { PageResponses } from '../../src/model/dashboard_responses.js';
import { storeListColumns, storeView } from '../../src/tools/cli/commands/store_view.js';
import { tableLines } from '../../src/tools/cli/output.js';
import { assertMatch } from '../support/assertions.js';
import { ScriptedCluster } from './support/scripted_cluster.js';
import { startWholeCluster } from './support/whole_cluster.js';

const MiB = 2 ** 20;

t.test('the account of a real store reaches the admin client', async (t) => {
  const whole = await startWholeCluster(t, { stores: 1, placements: 1 }, { splitKeys: [], replicas: 1 });
  await whole.clock.advance(5_000);
  const { usedBytes, capacityBytes, space } = must((await whole.admin((admin) => admin.listStores()))[0], 'a store');
  const { totalBytes, liveBytes, deadBytes, pinnedBytes, reservedBytes, freeBytes } = must(space, 'an account');
  t.equal(totalBytes, capacityBytes);
  t.equal(liveBytes + deadBytes + pinnedBytes, usedBytes);
  t.ok(liveBytes > 0 && reservedBytes > 0 && reservedBytes < freeBytes);
});

/** Store 1 reports these figures, in MiB. Store 2 reports no account, like a store of 0.6.0. */
async function start(live: number, dead: number, pinned: number, more: Partial<StoreReport> = {}) {
  const cluster = await ScriptedCluster.start(2);
  const used = live + dead + pinned;
  const space = DiskSpace.create({
    ...{ totalBytes: 1_000 * MiB, freeBytes: (1_000 - used) * MiB, reservedBytes: 100 * MiB },
    ...{ liveBytes: live * MiB, deadBytes: dead * MiB, pinnedBytes: pinned * MiB },
  });
  cluster.store(1).reportChanges = { capacityBytes: 1_000 * MiB, usedBytes: used * MiB, space, ...more };
  await cluster.group.clock.advance(15_000);
  return { cluster, space, status: await cluster.call(AdminService.getClusterStatus, {}) };
}

t.test('store list and the dashboard show the account, or that a store has none', async (t) => {
  const { cluster, space } = await start(400, 30, 20);
  const views = (await cluster.call(AdminService.listStores, {})).stores.map(toStoreInfo).map(storeView);
  t.strictSame(
    views.map((view) => view.space),
    [space, undefined],
  );
  t.strictSame(
    [...tableLines(views, storeListColumns)].map((line) => line.split(/ {2,}/).slice(7, 11)),
    [
      ['LIVE', 'DEAD', 'PINNED', 'RESERVED'],
      ['400.0 MiB', '30.0 MiB', '20.0 MiB', '100.0 MiB'],
      ['-', '-', '-', '-'],
    ],
  );
  const { json } = await cluster.call(DashboardService.look, { page: 'stores', about: {} });
  t.strictSame(
    (JSON.parse(json) as PageResponses['stores']).stores.map((row) => row.space),
    [space, null],
  );
});

t.test('health says what fills a disk', async (t) => {
  const diskFull = { diskFull: true };
  const cases = [
    [await start(940, 5, 5, diskFull), /^store 1 has a full disk: delete data, or add a store$/],
    [await start(500, 200, 250, diskFull), /^store 1 has a full disk, on which 200.0 MiB of dead data await/],
    [await start(500, 10, 440, diskFull), /^store 1 has a full disk, on which open snapshots pin 440.0 MiB: close/],
    [await start(500, 450, 0, { ...diskFull, space: undefined }), /^store 1 has a full disk: delete data/],
  ] as const;
  for (const [{ status }, expected] of cases) assertMatch(t, status.findings.join('\n'), expected);
});

t.test('dead bytes do not count as exceeding the capacity', async (t) => {
  const exceeds = async (dead: number, pinned: number): Promise<boolean> => {
    const { status } = await start(400, dead, pinned, { capacityBytes: 500 * MiB });
    return JSON.stringify(status.warnings).includes('more than its capacity');
  };
  t.equal(await exceeds(200, 0), false);
  t.equal(await exceeds(0, 200), true);
});
