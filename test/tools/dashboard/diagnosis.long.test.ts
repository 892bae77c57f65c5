import { spawn, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { connect } from '../../../src/client/index.js';
import { ended, runSkerry } from '../cli/support/run_skerry.js';
import { clusterFor, eventually, shardsOf } from '../../cluster/support.js';
import { assertMatch } from '../../support/assertions.js';
import { findBrowser, startBrowser } from './support/browser.js';
import { slowDiskEnvironment, toggleSlowDisk } from './support/slow_disk.js';

// test/placement/activity.test.ts checks the delay in simulated time.

const browserPath = findBrowser();
const skipBrowser = browserPath === null && 'NOT TESTED: there is no Chromium on the PATH, nor in SKERRY_BROWSER';
const skipTerminal = spawnSync('script', ['--version']).error !== undefined && 'there is no script on the PATH';

const hotKey = '["product", 42]';

t.test('a hot key and a slow disk are found on real processes', async (t) => {
  // Without balancing, the slow store keeps its shard.
  const cluster = await clusterFor(t, {
    storeEnvironment: slowDiskEnvironment(400),
    placementFlags: ['--balance=false'],
  });
  // With more replicas, a fast majority would hide the slow disk from the requests.
  await cluster.createKeyspace('default', { splitKeys: ['b', 'c'], replicas: 1 });
  const kv = await connect({ ...cluster.connection, timeoutMs: 60_000 });
  await kv.set(['product', 42], { price: 5 });
  const env = cluster.environment;
  const skerry = async (...args: readonly string[]): Promise<string> => {
    const { code, stdout, stderr } = await runSkerry(args, { env });
    if (code !== 0) throw new Error(`skerry ${args.join(' ')} failed: ${stderr}`);
    return stdout.toString();
  };
  const slowId = await eventually('the first shard has a leader', async () => {
    const [first] = await cluster.withAdmin((admin) => shardsOf(admin, 'default'));
    const storeId = first?.route?.leaderStoreId ?? 0;
    return storeId === 0 ? null : storeId;
  });
  const slowStore = must(cluster.stores[slowId - 1], 'a store');

  let isRunning = true;
  const repeat = async (step: (n: number) => Promise<unknown>): Promise<void> => {
    for (let n = 0; isRunning; n++) await Promise.all([step(n), sleep(200)]);
  };
  const load = Promise.all([
    repeat(() => Promise.all(Array.from({ length: 100 }, () => kv.get(['product', 42])))),
    ...['a', 'b', 'c'].map((prefix) => repeat((n) => kv.set(`${prefix}/${n}`, n))),
  ]);
  toggleSlowDisk(slowStore);
  const slowDisk = new RegExp(`store ${slowId} has a slow disk: a sync takes [\\d,]+ ms`);
  const isHot = `the key ${hotKey} in keyspace default is hot`;
  const cause = `slow disk on store ${slowId}`;
  await eventually('placement knows both causes', () =>
    cluster.withAdmin(async (admin) => {
      const activity = await admin.getActivity();
      // The sync time is a mean over a window, which still holds fast syncs when the finding first appears.
      if ((activity.stores.find(({ storeId }) => storeId === slowId)?.syncMs ?? 0) < 250) return null;
      const findings = activity.findings.join('\n');
      const { requests } = await admin.listSlowRequests();
      return (slowDisk.test(findings) && findings.includes(isHot) && requests.some((r) => r.cause === cause)) || null;
    }),
  );

  await t.test('skerry top names both, and skerry kv accepts the key', async (t) => {
    const report = await skerry('top');
    assertMatch(t, report, slowDisk);
    t.ok(report.includes(isHot), report);
    const { keys, stores } = JSON.parse(await skerry('top', '--output', 'json', '--sort', 'reads')) as {
      keys: { key: string }[];
      stores: { storeId: number; syncMs: number; residentBytes: number }[];
    };
    t.equal(keys[0]?.key, hotKey);
    t.match(await skerry('kv', 'get', keys[0]?.key ?? ''), /"price"/);
    const { syncMs, residentBytes } = must(stores[slowId - 1], 'the slow store');
    t.ok(syncMs >= 200 && residentBytes > 0);
  });

  await t.test('skerry top updates on a terminal until q is pressed', { skip: skipTerminal }, async (t) => {
    const command = `stty rows 24 cols 100; '${process.execPath}' '${packageRoot}/bin/skerry.js' top --interval 0.2`;
    const child = spawn('script', ['-qec', command, '/dev/null'], { env: { ...process.env, ...env } });
    t.teardown(() => void child.kill());
    const result = ended(child);
    let screen = '';
    child.stdout.on('data', (chunk: Buffer) => (screen += chunk.toString()));
    await eventually('the screen is redrawn', () => screen.split('\u001b[H').length > 3 || null);
    child.stdin.write('q');
    t.equal((await result).code, 0);
    const frame = must(screen.split('\u001b[H')[1], 'a frame');
    t.ok(frame.split('\n').length <= 24, 'it fits the terminal');
    t.match(frame, /KEY +KEYSPACE.*\s.*\["product", 42\] +default/s);
    t.ok(screen.includes('\u001b[?1049l'), 'the terminal is restored');
  });

  await t.test('skerry slow and the server log show the time in the commit phase', async (t) => {
    const listed = await skerry('slow', '--store', String(slowId), '--limit', '100', '--output', 'json');
    const requests = JSON.parse(listed) as { cause: string; key: string; commitMs: number; syncMs: number }[];
    const request = must(
      requests.find((one) => one.cause === cause && one.key.startsWith('a/')),
      'a write that waited for the disk',
    );
    t.ok(request.commitMs >= 390 && request.syncMs >= 390);
    t.match(await skerry('slow'), new RegExp(cause));
    const line = await eventually('a log line', () =>
      /.*"slow request".*/.exec(readFileSync(slowStore.logFile, 'utf8')),
    );
    assertMatch(t, JSON.parse(line[0]), { totalMs: Number, commitMs: Number, key: undefined });
  });

  await t.test('the dashboard leads from the overview to both', { skip: skipBrowser }, async (t) => {
    const browser = await startBrowser(must(browserPath, 'a browser'));
    t.teardown(() => browser.close());
    const page = await browser.newPage();
    page.setDefaultTimeout(90_000);
    page.on('pageerror', (error) => t.fail(String(error)));
    await page.goto(cluster.dashboard);
    const findings = page.getByRole('region', { name: 'Likely causes of slow requests' }).getByRole('listitem');
    await findings
      .filter({ hasText: slowDisk })
      .getByRole('link', { name: `store ${slowId}` })
      .click();
    await page.getByText('its disk is slow').waitFor();
    t.match(await page.locator('.figures').innerText(), /Version\s+\d.*Uptime\s+\d.*CPU\s+\d+%.*Memory\s+\d/s);
    await page.getByRole('link', { name: 'Its slow requests' }).click();
    await page.getByRole('region', { name: 'Slow requests' }).getByText(cause).first().waitFor();
    await page.getByRole('link', { name: 'Overview' }).click();
    await findings.filter({ hasText: isHot }).getByRole('link', { name: 'hot keys' }).click();
    await page.getByRole('region', { name: 'Hot keys' }).getByRole('row').nth(1).getByText(hotKey).click();
    await page.getByRole('region', { name: 'Entries' }).getByText(hotKey).waitFor();
  });

  toggleSlowDisk(slowStore);
  isRunning = false;
  await load;
  await kv.close();
});
