import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Browser, BrowserContextOptions } from 'playwright-core';
import { startLocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { sampleCities } from '../../../src/tools/cli/playground/sample_cities.js';
import { must } from '../../../src/base/assert.js';
import { connect, type Kv, SkerryClient, SkerryError } from '../../../src/client/index.js';
import { runSkerry } from '../cli/support/run_skerry.js';
import { findBrowser, startBrowser } from './support/browser.js';
import { slowDiskEnvironment, toggleSlowDisk } from './support/slow_disk.js';
import { createRandom } from '../../support/random.js';

const random = createRandom();

/**
 * Takes the dashboard screenshots for the README and docs from a real cluster under load:
 *
 *     npm run screenshots -- [DIRECTORY] [SECONDS]
 *
 * Without a directory, it writes only the published screenshots, to docs/images. The load consists of readers
 * of a catalog keyed by country, an import that proceeds country by country, and a shop with a hot key.
 * Every page is taken three times: under this load, with a slow disk, and after a store has been killed.
 */
const published = 'docs/images';
const [, , directory = published, seconds = '135'] = process.argv;

const countries = [
  'AR',
  'AU',
  'BR',
  'CA',
  'CN',
  'DE',
  'EG',
  'ES',
  'FR',
  'GB',
  'ID',
  'IN',
  'IT',
  'JP',
  'MX',
  'NG',
  'PL',
];
const importSeconds = 10;
const clients = 6;
const pauseMs = 20;

type Scene = 'load' | 'slow_disk' | 'killed';

interface Picture {
  readonly name: string;
  readonly page: string;
  readonly options?: BrowserContextOptions;
}

const wide = { viewport: { width: 1200, height: 622 } };
const phone = { viewport: { width: 390, height: 800 } };
const publishedPictures: Partial<Record<Scene, readonly Picture[]>> = {
  load: [{ name: 'dashboard', page: 'keys?keyspace=default', options: wide }],
  slow_disk: [
    { name: 'overview', page: 'overview' },
    { name: 'slow_requests', page: 'slow', options: { viewport: { width: 1280, height: 330 } } },
  ],
};
const pictures: readonly Picture[] = [
  ...['overview', 'stores', 'keyspaces', 'shards', 'keys', 'hot', 'slow', 'moves', 'events', 'backups'].map((page) => ({
    name: page,
    page,
  })),
  { name: 'store', page: 'store?store=2' },
  { name: 'keyspace', page: 'keyspace?keyspace=shop' },
  { name: 'shard', page: 'shard?shard=1' },
  { name: 'data', page: 'data?keyspace=shop&values=yes&find=["order"]' },
  { name: 'overview_dark', page: 'overview', options: { colorScheme: 'dark' } },
  { name: 'store_phone', page: 'store?store=2', options: phone },
];

async function takePictures(browser: Browser, scene: Scene): Promise<void> {
  const isPublished = directory === published;
  const shared = await browser.newPage({ viewport: { width: 1280, height: 500 } });
  for (const { name, page: address, options } of isPublished ? (publishedPictures[scene] ?? []) : pictures) {
    const page = options === undefined ? shared : await browser.newPage(options);
    await page.goto(`${cluster.dashboard}#${address}`);
    await page.locator('.data:not(.stale)').waitFor();
    const file = isPublished ? `${name}.png` : `${scene}_${name}.png`;
    await page.screenshot({ path: join(directory, file), fullPage: !isPublished || options === undefined });
    if (page !== shared) await page.close();
  }
  await shared.close();
}

const cities = sampleCities(4_000);

async function useCatalog(client: SkerryClient, elapsedMs: number): Promise<void> {
  const country = countries[Math.floor(elapsedMs / 1_000 / importSeconds) % countries.length] ?? '';
  const city = cities[Math.floor(random.random() ** 2 * cities.length)];
  const known = `city/${city?.country ?? ''}/${city?.cityId ?? 0}`;
  if (random.random() < 0.3)
    await client.set(`city/${country}/${Math.floor(random.random() * 1e5)}`, JSON.stringify(city));
  else if (random.random() < 0.3) await client.set(known, JSON.stringify(city));
  else await client.get(known);
}

async function useShop(kv: Kv): Promise<void> {
  const user = Math.floor(random.random() * 12);
  if (random.random() < 0.9) await kv.get(['config', 'prices']);
  else if (random.random() < 0.5) await kv.set(['order', user, Date.now()], { items: 2, paid: true });
  else await kv.update<number>(['stock', 'lamp'], (left) => (left ?? 100_000) - 1);
}

async function skerry(...args: readonly string[]): Promise<void> {
  const { code, stdout, stderr } = await runSkerry(args, { env: cluster.environment });
  if (code !== 0) throw new Error(`skerry ${args.join(' ')} failed: ${stderr}`);
  console.log(`$ skerry ${args.join(' ')}\n${stdout.toString()}`);
}

const path = findBrowser();
if (path === null) throw new Error('there is no Chromium on the PATH: install one, or set SKERRY_BROWSER');
const cluster = await startLocalCluster({ stores: 3, storeEnvironment: slowDiskEnvironment(300) });
try {
  await cluster.createKeyspace('default', { splitKeys: countries.slice(1).map((country) => `city/${country}`) });
  await cluster.createKeyspace('shop', {});
  const client = await SkerryClient.connect(cluster.connection);
  const shop = await connect({ ...cluster.connection, keyspace: 'shop' });
  await shop.set(['config', 'prices'], { lamp: 40 });
  await skerry('keyspace', 'limits', 'set', 'shop', '--storage', '1MiB', '--rate', '5000');
  await skerry('keyspace', 'history', 'set', 'shop', '--retain', '24h');
  await skerry('backup', 'create', '--to', join(cluster.dataDir, 'backups'));
  const beganMs = performance.now();
  let isWorking = true;
  const work = async (step: () => Promise<void>): Promise<void> => {
    while (isWorking) {
      // The steps do not wait for each other, so a slow disk does not reduce the load.
      step().catch((error: unknown) => {
        if (!(error instanceof SkerryError)) throw error;
        if (isWorking) console.error(error.message);
      });
      await sleep(random.random() * 2 * pauseMs);
    }
  };
  const working = Promise.all([
    ...Array.from({ length: clients }, () => work(() => useCatalog(client, performance.now() - beganMs))),
    ...Array.from({ length: clients / 2 }, () => work(() => useShop(shop))),
  ]);
  await mkdir(directory, { recursive: true });
  await sleep(Number(seconds) * 1_000);
  const browser = await startBrowser(path);
  await takePictures(browser, 'load');
  const store = must(cluster.stores[1], 'a store');
  toggleSlowDisk(store);
  await sleep(15_000);
  await skerry('top', '--limit', '3');
  await skerry('slow', '--limit', '5');
  await takePictures(browser, 'slow_disk');
  if (directory !== published) {
    await store.kill();
    await sleep(25_000);
    await skerry('top', '--limit', '3');
    await takePictures(browser, 'killed');
  }
  await browser.close();
  isWorking = false;
  await working;
  client.close();
  await shop.close();
} finally {
  await cluster.stop();
}
