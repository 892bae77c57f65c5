import { readFileSync } from 'node:fs';
import { get, type RequestOptions } from 'node:https';
import type { BrowserContextOptions, Locator, Page } from 'playwright-core';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { certificatePaths } from '../../../src/tools/certificates/certificates.js';
import { AdminClient, SkerryClient } from '../../../src/client/index.js';
import { parseKey } from '../../../src/model/text_form/keys.js';
import { runSkerry } from '../cli/support/run_skerry.js';
import { clusterFor, eventually } from '../../cluster/support.js';
import { findBrowser, startBrowser } from './support/browser.js';
import { assertRejects } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';

const patience = { timeout: 60_000 };

const path = findBrowser();
const skip = path === null && 'NOT TESTED: there is no Chromium on the PATH, nor in SKERRY_BROWSER';

/** A key that would run a script if it were ever rendered as markup. */
const markup = '<img src=x onerror=alert(1)>';

const browser = path === null ? null : await startBrowser(path);
t.teardown(() => browser?.close());

/** Opens an empty tab. `wrong` collects its script errors, and its requests to anything but the dashboard. */
async function openPage(t: Test, dashboard: string, options: BrowserContextOptions) {
  const context = await must(browser, 'a browser').newContext(options);
  t.teardown(() => context.close());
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
    if (!request.url().startsWith(dashboard)) wrong.push(`it asked ${request.url()}`);
  });
  const open = (name: string): Promise<void> => page.getByRole('navigation').getByRole('link', { name }).click();
  return { page, open, wrong };
}

/** Delays the page's requests for data until the returned function is called. */
async function holdRequests(page: Page): Promise<() => Promise<void>> {
  const { promise: released, resolve: release } = Promise.withResolvers<undefined>();
  await page.route('**/api/*', (route) => released.then(() => route.fallback()));
  return async () => {
    release(undefined);
    await page.unrouteAll({ behavior: 'wait' });
  };
}

/** Waits until the page shows the response for its URL. */
async function untilLoaded(page: Page): Promise<void> {
  // The event of a navigation comes after the change of the URL.
  await page.evaluate('new Promise((resolve) => setTimeout(resolve))');
  await page.locator('.data:not(.stale)').waitFor();
}

async function isOnScreen(locator: Locator): Promise<boolean> {
  const { x, y, width, height } = must(await locator.boundingBox(), 'a visible element');
  const screen = must(locator.page().viewportSize(), 'a viewport');
  return x >= 0 && y >= 0 && x + width <= screen.width && y + height <= screen.height;
}

t.test('the dashboard shows the state of a cluster in a browser', { skip }, async (t) => {
  const cluster = await clusterFor(t, { placementFlags: ['--store-disconnect-ms', '2s', '--cluster-name', 'Oslo'] });
  await cluster.createKeyspace('default', { splitKeys: [markup, 'm'] });
  const client = await SkerryClient.connect(cluster.connection);
  t.teardown(() => client.close());
  // Some Chromium builds report this language, which Intl rejects.
  const { page, open, wrong } = await openPage(t, cluster.dashboard, { locale: 'en-US@posix' });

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
    t.equal(hottest?.split('\t')[2], markup, 'a key of a user is text');
    await page.getByRole('application').press('ArrowDown');
    await page.getByRole('application').press('ArrowDown');
    t.match(await page.locator('output').innerText(), /in shard \d+ from/);
    await page.getByRole('application').press('Enter');
    await page.getByRole('heading', { name: /^Shard \d+$/ }).waitFor();
    t.match(page.url(), /#shard\?shard=\d+$/);
    isWriting = false;
    await written;
    // A later test finds these on the key map.
    await Promise.all(Array.from({ length: 600 }, (_, n) => client.set(`many/${1_000 + n}`, 'x')));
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

  await t.test('keeps the position and the focus after Enter, paging and Back', async (t) => {
    const focused = page.locator(':focus');
    const firstKey = (key: string): Promise<void> => page.getByRole('row').nth(1).getByText(key).waitFor();
    await page.goto(`${cluster.dashboard}#data?find=many/15`);
    await firstKey('many/1500');
    await page.getByLabel('Key or prefix').fill('many/');
    await page.keyboard.press('Enter');
    await firstKey('many/1000');
    t.equal(await focused.getAttribute('name'), 'find');
    await page.evaluate('scrollTo(0, 1000)');
    await page.getByRole('link', { name: 'Next entries' }).press('Enter');
    await firstKey('many/1100');
    t.equal(await focused.innerText(), 'Next entries');
    t.ok(await isOnScreen(page.getByRole('rowheader').first()));
    const row = page.getByRole('row').filter({ hasText: 'many/1160' });
    await row.getByRole('link', { name: /^shard/ }).focus();
    const top = await page.evaluate('scrollY');
    await page.keyboard.press('Enter');
    await page.getByText(/≈ [\d,]+ keys/).waitFor();
    t.equal(await focused.getAttribute('id'), 'main');
    const release = await holdRequests(page);
    await page.goBack();
    await page.getByText('Loading…').waitFor();
    await release();
    await row.locator(':focus').waitFor();
    t.equal(await page.evaluate('scrollY'), top);
  });

  await t.test('keeps what is typed into Find, and the cursor, while responses are slow', async (t) => {
    await open('Stores');
    await page.getByText('3 stores').waitFor();
    const find = page.getByLabel('Find');
    await find.focus();
    for (const keys of [['S', 't', 'r', 'e'], [' ', '2', 'Home', 'ArrowRight', 'ArrowRight'], ['o']]) {
      const release = await holdRequests(page);
      for (const key of keys) await page.keyboard.press(key);
      await release();
      await untilLoaded(page);
    }
    await page.keyboard.press('Enter');
    await page.getByText('1 store', { exact: true }).waitFor();
    t.equal(await find.inputValue(), 'Store 2');
    t.equal(await page.evaluate('document.activeElement.selectionStart'), 3);
  });

  await t.test("a missing shard does not show the previous shard's data", async (t) => {
    await page.goto(`${cluster.dashboard}#shard?shard=1`);
    await page.getByRole('heading', { name: 'Shard 1' }).waitFor();
    await page.goto(`${cluster.dashboard}#shard?shard=999`);
    await page.getByRole('alert').getByText(/999/).waitFor();
    t.equal(await page.getByRole('table').count(), 0);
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

  await t.test('no page is wider than a phone, and events and moves need no sideways scrolling', async (t) => {
    await page.setViewportSize({ width: 360, height: 700 });
    for (const name of await page.getByRole('navigation').getByRole('link').allInnerTexts()) {
      await open(name);
      await page.getByRole('heading', { name, level: 1 }).waitFor({ state: 'attached' });
      await untilLoaded(page);
      t.equal(await page.evaluate('document.documentElement.scrollWidth'), 360, name);
      if (name !== 'Moves' && name !== 'Events') continue;
      const hidden = "[...document.querySelectorAll('.scroll')].map((table) => table.scrollWidth - table.clientWidth)";
      t.equal(await page.evaluate(`Math.max(...${hidden})`), 0, name);
    }
    await page.goto(`${cluster.dashboard}#store?store=1`);
    await figure(page, 'Version')
      .getByText(/on RocksDB/)
      .waitFor();
    t.equal(await page.evaluate('document.documentElement.scrollWidth'), 360, 'Store');
    await page.setViewportSize({ width: 1280, height: 800 });
  });

  await t.test('the key map spreads 600 writes over the ten seconds of a column', async (t) => {
    const sum = await eventually('the writes are on the map', async () => {
      await open('Overview');
      await open('Key map');
      const found = await sumMapRow(page, 3);
      return found > 30 ? found : null;
    });
    // The reports of real stores are not exactly periodic. key_map.test.ts checks the exact rate.
    t.ok(sum < 100, `${sum} writes per second`);
  });

  await t.test('counts a new store, and names the command that removes it once it is drained', async () => {
    await open('Stores');
    await cluster.addStore();
    const row = page.getByRole('row').filter({ has: page.getByRole('link', { name: 'store 4' }) });
    await row.waitFor();
    await cluster.withAdmin((admin) => admin.drainStore(4));
    await row.getByText('drained').waitFor();
    await open('Overview');
    await figure(page, 'Stores up').getByText('of 4').waitFor();
    await page.getByText('skerry store remove 4').waitFor();
  });

  await t.test('reports a killed store with a remedy, and without leaders', async (t) => {
    await must(cluster.stores[2], 'a store').kill();
    const health = page.getByRole('region', { name: 'Health' });
    await health.getByText(/cancel the drain of store 4, or add a store/).waitFor();
    await health.getByText(/^store 3 at \S+ has not reported/).waitFor();
    await health.getByText('skerry-store --config store.yaml').waitFor();
    t.match(await figure(page, 'Stores up').innerText(), /3\s+of 4/);
    await open('Stores');
    const first = page.getByRole('region', { name: 'Stores' }).getByRole('row').nth(1);
    await first.getByText(/no heartbeat for/).waitFor();
    t.match(await first.innerText(), /^store 3/, 'it stands first');
    t.equal(await first.locator('[data-title=Leaders]').innerText(), '0');
    await page.getByLabel('Find').fill('down');
    await page.getByText('1 store', { exact: true }).waitFor();
    await first.getByRole('link').click();
    t.match(await figure(page, 'CPU').innerText(), /–/, 'its page shows no stale measurements');
    await open('Overview');
    await untilLoaded(page);
  });

  await t.test('reports that placement hangs, also on a scrolled page and on other pages', async (t) => {
    const { pid } = must(cluster.placements[0], 'a placement member');
    await page.evaluate('scrollTo(0, 400)');
    process.kill(pid, 'SIGSTOP');
    try {
      const notice = page.getByRole('alert');
      await notice.getByText(/^Placement is not responding\. The data below is from/).waitFor();
      t.ok((await page.evaluate<number>('scrollY')) >= 400 && (await isOnScreen(notice)));
      const opacity = "getComputedStyle(document.querySelector('.data')).opacity";
      await eventually('the data is dimmed', async () => Number(await page.evaluate(opacity)) < 0.6 || null);
      await open('Events');
      await notice.getByText('Placement is not responding.', { exact: true }).waitFor();
    } finally {
      process.kill(pid, 'SIGCONT');
    }
    await open('Overview');
    await untilLoaded(page);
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

/** Adds up the rates in a row of the key map, as its caption gives them. Rows are numbered from 1. */
async function sumMapRow(page: Page, row: number): Promise<number> {
  const map = page.getByRole('application');
  for (let at = 0; at < row; at++) await map.press('ArrowDown');
  let sum = 0;
  let before = '';
  for (;;) {
    const caption = await page.locator('output').innerText();
    if (caption === before) return sum;
    sum += Number(/: (\d+)\/s/.exec(caption)?.[1]);
    before = caption;
    await map.press('ArrowLeft');
  }
}

function figure(page: Page, name: string): Locator {
  return page.locator('.figures > div').filter({ has: page.getByRole('term').getByText(name, { exact: true }) });
}

t.test('with TLS, requires a certificate or a token', async (t) => {
  const cluster = await clusterFor(t, { tls: true, stores: 1, placements: 3 });
  const ca = readFileSync(certificatePaths(cluster.certificates, 'ca').cert);
  const { cert, key } = certificatePaths(cluster.certificates, 'user-admin');
  const ask = (own: RequestOptions, path = 'api/overview'): Promise<number | undefined> =>
    new Promise((resolve, reject) => {
      const request = get(`${cluster.dashboard}${path}`, { ca, ...own, agent: false });
      request.on('error', reject).on('response', (response) => resolve(response.resume().statusCode));
    });
  t.match(cluster.dashboard, /^https:/);
  t.equal(await ask({}), 401);
  t.equal(await ask({ cert: readFileSync(cert), key: readFileSync(key) }), 200);
  const { token } = await cluster.withAdmin(async (admin) => {
    await admin.setUser('admin', ['admin']);
    await admin.changeAccess({ $case: 'require', value: true });
    return admin.createToken('admin');
  });
  t.equal(await ask({}, ''), 200, 'the page that asks for the token');
  t.equal(await ask({}), 401);
  // A follower knows the token only once it has applied the leader's log.
  const headers = { authorization: `Bearer ${token}` };
  await eventually('the token is accepted', async () => (await ask({ headers })) === 200 || null);

  await t.test('in a browser', { skip }, async (t) => {
    await cluster.createKeyspace('default', { splitKeys: 'bcdefghijkl'.split('') });
    const members = await cluster.withAdmin((admin) => admin.listMembers());
    const findServer = (isLeader: boolean) => {
      const { memberId } = must(
        members.find(({ leader }) => leader === isLeader),
        'a member',
      );
      return must(cluster.placements[memberId - 1], 'its process');
    };
    const [leader, follower] = [findServer(true), findServer(false)];
    const dashboard = must(follower.ready.dashboard, 'a dashboard');
    // The browser does not know the cluster's CA. The requests above have verified the certificate.
    const { page, open, wrong } = await openPage(t, dashboard, { ignoreHTTPSErrors: true });
    await page.clock.install();
    const notice = page.getByRole('alert');

    await t.test('signs in with a token, and lists all shards with their leaders', async (t) => {
      await page.goto(`${dashboard}#keys`);
      await page.getByLabel('Token').fill(token);
      await page.keyboard.press('Enter');
      await page.getByText('These are 10 of 12 shards.').getByRole('link').click();
      const shards = page.getByRole('region', { name: 'Shards', exact: true });
      await shards.waitFor();
      t.equal(await shards.getByRole('link', { name: 'store 1' }).count(), 12);
    });

    await t.test('repeats a request that never gets a response', async () => {
      await page.route('**/api/placement*', () => undefined, { times: 1 });
      await Promise.all([page.waitForRequest('**/api/placement*'), open('Placement')]);
      await notice.getByText('Placement is not responding.').waitFor();
      await page.clock.fastForward(15_000);
      await untilLoaded(page);
    });

    await t.test('follows a change of the placement leader', async () => {
      const rows = page.getByRole('region', { name: 'Members' }).getByRole('row');
      await rows.filter({ hasText: leader.address }).getByText('leader').waitFor();
      await leader.kill();
      await rows.filter({ hasNotText: leader.address }).getByText('leader').waitFor();
      await notice.waitFor({ state: 'detached' });
    });

    await t.test('keeps the search form of Data while the first shard has no leader', async () => {
      await must(cluster.stores[0], 'a store').kill();
      await open('Data');
      await notice.getByText(/has no reachable leader/).waitFor();
      await page.getByLabel('Key or prefix').fill('k');
      await Promise.all([page.waitForRequest(/api\/data.*prefix=6b/), page.keyboard.press('Enter')]);
    });

    await t.test('says so if its own member has stopped', async () => {
      await follower.kill();
      await open('Overview');
      await notice.getByText(/^Placement cannot be reached at 127/).waitFor();
    });
    t.strictSame(wrong, []);
  });
});
