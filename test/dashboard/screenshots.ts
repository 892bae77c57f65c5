import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { BrowserContextOptions } from 'playwright-core';
import { startLocalCluster } from '../../src/local_cluster/local_cluster.js';
import { sampleCities } from '../../src/cli/playground/sample_cities.js';
import { SkerryClient } from '../../src/client/index.js';
import { findBrowser, startBrowser } from './support/browser.js';

/**
 * Takes the dashboard screenshots for the README and docs from a real cluster under load:
 *
 *     npm run screenshots -- [DIRECTORY] [SECONDS]
 *
 * Without a directory, it writes only the published screenshots, to docs/images. The load first runs for a
 * few minutes. It consists of readers of a catalog keyed by country, and an import that moves from one
 * country to the next.
 */
const published = 'docs/images';
const [, , directory = published, seconds = '460'] = process.argv;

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
const importSeconds = 25;
const clients = 12;
const pauseMs = 20;

interface Picture {
  readonly name: string;
  readonly page: string;
  readonly options?: BrowserContextOptions;
}

const wide = { viewport: { width: 1200, height: 622 } };
const phone = { viewport: { width: 390, height: 800 }, deviceScaleFactor: 2 };
const pictures: readonly Picture[] = [
  { name: 'dashboard', page: 'keys?keyspace=default', options: wide },
  { name: 'overview', page: 'overview' },
  { name: 'overview_dark', page: 'overview', options: { colorScheme: 'dark' } },
  { name: 'stores', page: 'stores' },
  { name: 'store', page: 'store?store=1' },
  { name: 'keys_dark', page: 'keys?keyspace=default&by=reads', options: { colorScheme: 'dark' } },
  { name: 'shard', page: 'shard?shard=1' },
  { name: 'data', page: 'data?values=yes' },
  { name: 'moves', page: 'moves' },
  { name: 'overview_phone', page: 'overview', options: phone },
  { name: 'stores_phone', page: 'stores', options: phone },
  { name: 'keys_phone', page: 'keys', options: phone },
];

const path = findBrowser();
if (path === null) throw new Error('there is no Chromium on the PATH: install one, or set SKERRY_BROWSER');
const cluster = await startLocalCluster({ stores: 4, onProgress: (text) => console.log(text) });
try {
  await cluster.createKeyspace('default', { splitKeys: countries.slice(1).map((country) => `city/${country}`) });
  const client = await SkerryClient.connect(cluster.connection);
  const cities = sampleCities();
  const beganMs = performance.now();
  let isWorking = true;
  const work = async (): Promise<void> => {
    while (isWorking) {
      const at = Math.floor((performance.now() - beganMs) / 1_000 / importSeconds);
      const imported = `city/${countries[at % countries.length] ?? ''}/${Math.floor(Math.random() * 100_000)}`;
      const city = cities[Math.floor(Math.random() ** 2 * cities.length)];
      const known = `city/${city?.country ?? ''}/${city?.cityId ?? 0}`;
      if (Math.random() < 0.3) await client.set(imported, JSON.stringify(city));
      else if (Math.random() < 0.3) await client.set(known, JSON.stringify(city));
      else await client.get(known);
      await new Promise((resolve) => setTimeout(resolve, Math.random() * 2 * pauseMs));
    }
  };
  const working = Promise.all(Array.from({ length: clients }, work));
  await new Promise((resolve) => setTimeout(resolve, Number(seconds) * 1_000));
  const browser = await startBrowser(path);
  await mkdir(directory, { recursive: true });
  for (const { name, page: address, options } of pictures.slice(0, directory === published ? 1 : undefined)) {
    const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...options });
    const page = await context.newPage();
    await page.goto(`${cluster.dashboard}#${address}`);
    await page.locator('main > :nth-child(2)').waitFor();
    await page.screenshot({ path: join(directory, `${name}.png`), fullPage: options !== wide });
    await context.close();
  }
  await browser.close();
  isWorking = false;
  await working;
  client.close();
} finally {
  await cluster.stop();
}
