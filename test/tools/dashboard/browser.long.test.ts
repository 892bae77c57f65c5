import { readFileSync } from 'node:fs';
import { get, type RequestOptions } from 'node:https';
import type { Locator, Page } from 'playwright-core';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { certificatePaths } from '../../../src/tools/certificates/certificates.js';
import { AdminClient, SkerryClient } from '../../../src/client/index.js';
import { parseKey } from '../../../src/model/text_form/keys.js';
import { runSkerry } from '../cli/support/run_skerry.js';
import { clusterFor } from '../../cluster/support.js';
import { findBrowser, startBrowser } from './support/browser.js';
import { assertRejects } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';

const patience = { timeout: 60_000 };

const path = findBrowser();
const skip = path === null && 'NOT TESTED: there is no Chromium on the PATH, nor in SKERRY_BROWSER';

/** A key that would run a script if it were ever rendered as markup. */
const markup = '<img src=x onerror=alert(1)>';

t.test('the dashboard shows the state of a cluster in a browser', { skip }, async (t) => {
  const cluster = await clusterFor(t, { placementFlags: ['--store-disconnect-ms', '2s', '--cluster-name', 'Oslo'] });
  await cluster.createKeyspace('default', { splitKeys: [markup, 'm'] });
  const client = await SkerryClient.connect(cluster.connection);
  const browser = await startBrowser(must(path, 'a browser'));
  t.teardown(() => browser.close());
  t.teardown(() => client.close());
  // Some Chromium builds report this language, which Intl rejects.
  const context = await browser.newContext({ locale: 'en-US@posix' });
  context.setDefaultTimeout(patience.timeout);
  const page = await context.newPage();
  const wrong: string[] = [];
  page.on('pageerror', (error) => wrong.push(String(error)));
  page.on('console', (message) => {
    // A rejected request logs this message, and the page shows its error.
    if (message.type() === 'error' && !message.text().startsWith('Failed to load resource')) wrong.push(message.text());
  });
  page.on('dialog', (dialog) => wrong.push(`a dialog: ${dialog.message()}`));
  page.on('request', (request) => {
    if (!request.url().startsWith(cluster.dashboard)) wrong.push(`it asked ${request.url()}`);
  });
  const open = (name: string): Promise<void> => page.getByRole('navigation').getByRole('link', { name }).click();

  await t.test('shows load in the overview and on the key map, which supports the keyboard', async () => {
    await page.goto(cluster.dashboard);
    await page.getByText('Healthy: every shard').waitFor();
    t.match(await figure(page, 'Stores up').innerText(), /3\s+of 3/);
    let isWriting = true;
    const written = (async () => {
      for (let n = 0; isWriting; n++) await client.set(`hot/${n % 100}`, 'x');
    })();
    // The rate was zero before the writes began.
    await figure(page, 'Writes').getByText(/[1-9]/).waitFor();
    await open('Key map');
    const [hottest] = await page
      .getByRole('region', { name: 'Hottest shards' })
      .getByRole('row')
      .nth(1)
      .allInnerTexts();
    t.equal(hottest?.split('\t')[1], markup, 'a key of a user is text');
    await page.getByRole('application').press('ArrowDown');
    await page.getByRole('application').press('ArrowDown');
    t.match(await page.locator('output').innerText(), /in shard \d+ from/);
    await page.getByRole('application').press('Enter');
    await page.getByRole('heading', { name: /^Shard \d+$/ }).waitFor();
    t.match(page.url(), /#shard\?shard=\d+$/);
    isWriting = false;
    await written;
  });

  await t.test('finds an entry by its key and shows its value on request', async (t) => {
    await client.set(`found/${markup}`, `the value ${markup}`);
    await open('Data');
    await page.getByLabel('Key or prefix').fill('found/');
    await page.getByRole('button', { name: 'Find' }).click();
    const entries = page.getByRole('region', { name: 'Entries' });
    await entries.getByText(`found/${markup}`).waitFor();
    t.equal(await entries.getByRole('row').count(), 2, 'it and the titles');
    t.notMatch(await entries.innerText(), /the value/);
    await page.getByRole('link', { name: 'Show values' }).click();
    await entries.getByText(`the value ${markup}`).waitFor();
    await entries.getByRole('link', { name: /^shard/ }).click();
    await page.getByRole('link', { name: 'Browse entries' }).click();
    await entries.getByText(`found/${markup}`).waitFor();
  });

  await t.test('walks tuple keys as a tree', async (t) => {
    for (const id of [7, 8]) await client.set(Buffer.from(parseKey(`["user", ${id}, "name"]`)), 'Ada');
    await open('Data');
    const tree = page.getByRole('region', { name: 'Tuple keys' });
    for (const name of ['"user"', '8']) await tree.getByRole('link', { name, exact: true }).click();
    await tree.getByRole('link', { name: '"name"' }).waitFor();
    t.strictSame(await page.getByRole('rowheader').allInnerTexts(), ['["user", 8, "name"]']);
    t.equal(await page.getByLabel('Key or prefix').inputValue(), '["user", 8]');
  });

  await t.test('shows the quota and history of a keyspace, backups, and another time range', async (t) => {
    await cluster.withAdmin((admin) => admin.setKeyspaceLimits('default', { storageBytes: 2 ** 30 }));
    await client.history.setRetention(2 * 3_600_000);
    await open('Keyspaces');
    const keyspaces = page.getByRole('region', { name: 'Keyspaces' });
    for (const text of ['0% of 1 GiB', '2 h']) await keyspaces.getByText(text).waitFor();
    await keyspaces.getByRole('link', { name: 'default' }).click();
    await figure(page, 'Size').getByText('of a quota of 1 GiB').waitFor();
    await open('Backups');
    await page.getByText('No backup has been taken').waitFor();
    const destination = testDirectory(t);
    t.equal((await runSkerry(['backup', 'create', '--to', destination], { env: cluster.environment })).code, 0);
    await page.getByRole('row').filter({ hasText: destination }).getByText('complete', { exact: true }).waitFor();
    await open('Overview');
    await page.getByRole('link', { name: '6 hours' }).click();
    await page.locator('[aria-current]').getByText('6 hours').waitFor();
  });

  await t.test("shows the cluster's name, its members and settings, errors, and where a leader moves", async (t) => {
    await assertRejects(t, client.write({ mutations: [{ type: 'fold', by: 'sum', key: 'hot/0', operand: 1n }] }), {
      message: /counter/,
    });
    await page.getByRole('region', { name: 'Errors', exact: true }).getByRole('rowheader').first().waitFor();
    await page.getByRole('banner').getByText('Oslo').waitFor();
    t.equal(await page.title(), 'Overview – Oslo – Skerry');
    await cluster.withAdmin((admin) => admin.setSettings({ 'limits.moves_per_store': 5 }));
    await open('Placement');
    await page.getByRole('region', { name: 'Members' }).getByText('leader').waitFor();
    await page
      .getByRole('region', { name: 'Settings' })
      .getByText(/^5 instead of/)
      .waitFor();
    await cluster.withAdmin((admin) => admin.transferLeader({ shardId: 1, storeId: 2, wait: true }));
    await open('Moves');
    await page.getByRole('row').filter({ hasText: 'transfer-leader' }).getByRole('link', { name: 'store 2' }).waitFor();
  });

  await t.test('no page is wider than a phone', async () => {
    await page.setViewportSize({ width: 360, height: 700 });
    for (const name of [
      'Overview',
      'Stores',
      'Keyspaces',
      'Key map',
      'Hot keys',
      'Slow requests',
      'Data',
      'Moves',
      'Events',
      'Backups',
      'Placement',
    ]) {
      await open(name);
      await page.getByRole('heading', { name, level: 1 }).waitFor({ state: 'attached' });
      t.equal(await page.evaluate('document.documentElement.scrollWidth'), 360, name);
    }
    await page.goto(`${cluster.dashboard}#store?store=1`);
    await figure(page, 'Uptime').waitFor();
    t.equal(await page.evaluate('document.documentElement.scrollWidth'), 360, 'Store');
    await page.setViewportSize({ width: 1280, height: 800 });
  });

  await t.test('reports a killed store with a remedy, and counts a new store', async () => {
    await open('Overview');
    await must(cluster.stores[2], 'a store').kill();
    const health = page.getByRole('region', { name: 'Health' });
    await health.getByText(/^store 3 at \S+ has not reported/).waitFor();
    await health.getByText('skerry-store --config store.yaml').waitFor();
    t.match(await figure(page, 'Stores up').innerText(), /2\s+of 3/);
    await open('Stores');
    const first = page.getByRole('region', { name: 'Stores' }).getByRole('row').nth(1);
    await first.getByText(/no heartbeat for/).waitFor();
    t.match(await first.innerText(), /^store 3/, 'it stands first');
    await first.getByRole('link').click();
    t.match(await figure(page, 'CPU').innerText(), /–/, 'its page shows no stale measurements');
    await open('Stores');
    await cluster.addStore();
    await page.getByRole('link', { name: 'store 4' }).waitFor();
    await open('Overview');
    await figure(page, 'Stores up').getByText('of 4').waitFor();
  });

  await t.test('asks for a token once authentication is enabled', async (t) => {
    const { token } = await cluster.withAdmin(async (admin) => {
      await admin.setUser('root', ['admin']);
      return admin.createToken('root');
    });
    const root = await AdminClient.connect({ ...cluster.connection, token });
    await root.changeAccess({ $case: 'require', value: true });
    root.close();
    await page.getByLabel('Token').fill('skerry_guessed');
    await page.getByRole('button', { name: 'Sign in' }).click();
    await page.getByRole('alert').waitFor();
    await page.getByLabel('Token').fill(token);
    await page.getByRole('button', { name: 'Sign in' }).click();
    await figure(page, 'Stores up').waitFor();
    await page.reload();
    await figure(page, 'Stores up').waitFor();
    await page.getByRole('button', { name: 'Sign out' }).click();
    await page.getByLabel('Token').waitFor();
    t.equal(await page.evaluate('sessionStorage.length'), 0, 'nothing of it is left');
  });
  t.strictSame(wrong, []);
});

function figure(page: Page, name: string): Locator {
  return page.locator('.figures > div').filter({ has: page.getByRole('term').getByText(name, { exact: true }) });
}

t.test('with TLS, requires a certificate, or a token once authentication is enabled', async (t) => {
  const cluster = await clusterFor(t, { tls: true, stores: 1 });
  const ca = readFileSync(certificatePaths(cluster.certificates, 'ca').cert);
  const { cert, key } = certificatePaths(cluster.certificates, 'user-admin');
  const ask = (own: RequestOptions, path = 'api/overview'): Promise<number | undefined> =>
    new Promise((resolve, reject) => {
      const request = get(`${cluster.dashboard}${path}`, { ca, ...own, agent: false });
      request.on('error', reject).on('response', (response) => resolve(response.resume().statusCode));
    });
  t.match(cluster.dashboard, /^https:/);
  t.equal(await ask({}), 403);
  t.equal(await ask({ cert: readFileSync(cert), key: readFileSync(key) }), 200);
  const { token } = await cluster.withAdmin(async (admin) => {
    await admin.setUser('admin', ['admin']);
    await admin.changeAccess({ $case: 'require', value: true });
    return admin.createToken('admin');
  });
  t.equal(await ask({}, ''), 200, 'the page that asks for the token');
  t.equal(await ask({}), 401);
  t.equal(await ask({ headers: { authorization: `Bearer ${token}` } }), 200);
});
