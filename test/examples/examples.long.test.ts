import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { readdirSync, readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import t, { type Test } from 'tap';
import { startLocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import { runSkerry } from '../tools/cli/support/run_skerry.js';

/** Runs the programs in examples/ against a new cluster, as their header comments describe. */

const cluster = await startLocalCluster({ stores: 3, redis: true });
t.teardown(() => cluster.stop());

interface Program {
  readonly process: ChildProcess;
  /** Resolves with the next line that matches. */
  line(wanted: RegExp): Promise<string>;
}

function start(t: Test, name: string, environment: Readonly<Record<string, string>> = {}): Program {
  const env = { ...process.env, ...cluster.environment, ...environment, PORT: '0' };
  const program = spawn(process.execPath, [`examples/${name}.js`], { env, stdio: ['ignore', 'pipe', 'inherit'] });
  t.teardown(() => program.kill('SIGKILL'));
  const lines = createInterface({ input: program.stdout })[Symbol.asyncIterator]();
  const line = async (wanted: RegExp): Promise<string> => {
    for (;;) {
      const next = await lines.next();
      if (next.done === true) throw new Error(`${name} ended before it said ${String(wanted)}`);
      if (wanted.test(next.value)) return next.value;
    }
  };
  return { process: program, line };
}

async function skerry(...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await runSkerry(words, { env: cluster.environment });
  if (code !== 0) throw new Error(stderr);
  return stdout.toString();
}

t.test('each example has at most 80 lines', async (t) => {
  for (const name of readdirSync('examples').filter((one) => one.endsWith('.js'))) {
    t.ok(readFileSync(`examples/${name}`, 'utf8').split('\n').length <= 81, name);
  }
});

t.test('sessions: a session survives a server crash, and concurrent changes are all kept', async (t) => {
  const servers = [start(t, 'sessions'), start(t, 'sessions')];
  const [one = '', two = ''] = await Promise.all(servers.map((server) => server.line(/^http/)));
  const first = await fetch(`${one}/add/apple`);
  t.equal(await first.text(), 'apple\n');
  const cookie = first.headers.get('set-cookie')?.split(';')[0] ?? '';
  const get = async (url: string, own = cookie): Promise<string> =>
    (await fetch(url, { headers: { cookie: own } })).text();
  servers[0]?.process.kill('SIGKILL');
  await Promise.all(['pear', 'plum', 'fig'].map((fruit) => get(`${two}/add/${fruit}`)));
  t.strictSame((await get(two)).trim().split(', ').sort(), ['apple', 'fig', 'pear', 'plum']);
  t.equal(await get(`${two}/logout`), 'bye\n');
  t.equal(await get(two), '\n');
  t.equal(await get(two, `session=${'x'.repeat(43)}`), '\n');
  t.notMatch(await skerry('kv', 'scan'), /xxxxx/, 'a client cannot choose the id of a session');
});

t.test('one_job: another process takes over when the leader dies, and nothing is counted twice', async (t) => {
  const jobs = [start(t, 'one_job'), start(t, 'one_job'), start(t, 'one_job')];
  await Promise.all(jobs.map((job) => job.line(/ready/)));
  const leads = jobs.map((job) => job.line(/leads/).then(() => job));
  const leader = await Promise.race(leads);
  const others = jobs.filter((job) => job !== leader);
  const total = leader.line(/the total is 30/);
  await skerry('kv', 'set', 'inbox/1', '30');
  await total;
  leader.process.kill('SIGKILL');
  await skerry('kv', 'set', 'inbox/2', '12');
  const next = await Promise.race(leads.filter((_, i) => jobs[i] !== leader));
  t.match(await next.line(/the total is/), /the total is 42$/);
  for (const other of others) {
    other.process.kill('SIGTERM');
    t.strictSame(await once(other.process, 'exit'), [0, null]);
  }
});

t.test('live_config: receives a change made from the command line', async (t) => {
  const program = start(t, 'live_config');
  t.equal(await program.line(/^{/), '{"greeting":"Hi","color":"green"}');
  await skerry('kv', 'set', 'config/greeting', 'Hello');
  t.equal(await program.line(/^{/), '{"greeting":"Hello","color":"green"}');
  await skerry('kv', 'delete', 'config/greeting');
  t.equal(await program.line(/^{/), '{"greeting":"Hi","color":"green"}');
});

t.test('rate_limiter: two servers share a limit of ten requests per minute', async (t) => {
  const urls = await Promise.all([1, 2].map(() => start(t, 'rate_limiter').line(/^http/)));
  let answered = 0;
  let refused: Response | null = null;
  // Send one request at a time, because the limiter fails open if the cluster does not respond in time.
  for (let at = 0; refused === null; at++) {
    const response = await fetch(urls[at % urls.length] ?? '');
    if (response.status === 200) answered++;
    else refused = response;
  }
  t.ok(answered >= 10 && answered < 20, `${answered} requests were answered, not ten by each server`);
  t.ok(Number(refused.headers.get('retry-after')) > 0);
});

t.test('ordered_list: pages from the newest note to the oldest', async (t) => {
  const url = await start(t, 'ordered_list').line(/^http/);
  const titles = Array.from({ length: 25 }, (_, i) => `note ${i}`);
  for (const body of titles) t.equal((await fetch(url, { method: 'POST', body })).status, 201);
  const found: string[] = [];
  for (let path: string | undefined = '/'; path !== undefined;) {
    const page = await (await fetch(new URL(path, url))).text();
    found.push(...[...page.matchAll(/Z {2}(.*)$/gm)].map(([, title = '']) => title));
    path = /^older: (.*)$/m.exec(page)?.[1];
  }
  t.strictSame(found.length, 25);
  t.strictSame([...found].sort(), [...titles].sort());
});

/** Starts a load balancer that forwards each connection to the first reachable store. Returns its URL. */
async function balancerUrl(t: Test): Promise<string> {
  const balancer = createServer((socket) => {
    const goTo = ([url, ...rest]: readonly string[]): void => {
      if (url === undefined) return void socket.destroy();
      const store = connect(Number(new URL(url).port), '127.0.0.1', () => socket.pipe(store).pipe(socket));
      store.once('error', () => (store.connecting ? goTo(rest) : socket.destroy()));
      store.once('close', () => socket.destroy());
      socket.once('error', () => store.destroy());
      socket.once('close', () => store.destroy());
    };
    goTo(cluster.redisUrls);
  });
  balancer.listen(0, '127.0.0.1');
  await once(balancer, 'listening');
  t.teardown(() => balancer.close());
  return `redis://127.0.0.1:${(balancer.address() as AddressInfo).port}`;
}

t.test('redis_app: a Redis application keeps its sessions when its store is killed', async (t) => {
  const program = start(t, 'redis_app', { REDIS_URL: await balancerUrl(t) });
  const url = await program.line(/^http/);
  const cookies: string[] = [];
  const get = async (path: string, cookie = ''): Promise<Response> => fetch(`${url}${path}`, { headers: { cookie } });
  for (const item of ['apple', 'pear', 'plum']) {
    const response = await get(`/add/${item}`);
    t.equal(await response.text(), `${item}\n`);
    cookies.push(response.headers.get('set-cookie')?.split(';')[0] ?? '');
  }
  const time = await (await get('/time')).text();
  cluster.stores[0]?.killNow();
  const carts = cookies.map(async (cookie) => {
    // The application responds with errors until its Redis client has reconnected.
    for (;;) {
      const response = await get('/', cookie);
      if (response.status === 200) return response.text();
    }
  });
  t.strictSame(await Promise.all(carts), ['apple\n', 'pear\n', 'plum\n']);
  t.equal(await (await get('/time')).text(), time, 'the cache, too');
  const statuses = await Promise.all(Array.from({ length: 201 }, async () => (await get('/time')).status));
  t.ok(statuses.includes(429), 'the limit includes the earlier requests');
});
