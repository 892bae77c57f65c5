import { execFile, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { credentials } from '@grpc/grpc-js';
import t from 'tap';
import { connect } from '../../../src/client/index.js';
import { certificatePaths, loopbackNames, writeCertificates } from '../../../src/tools/certificates/certificates.js';
import type { LocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { clusterFor, eventually } from '../../cluster/support.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { blocks } from '../../support/pages.js';
import { runSkerry } from '../../tools/cli/support/run_skerry.js';
import { bytes, CallFailure, Caller, incrementOf } from './support.js';

/** Runs a command that must succeed, and returns its output. */
async function skerry({ environment }: LocalCluster, command: string, token?: string): Promise<string> {
  const env = { ...environment, ...(token === undefined ? {} : { SKERRY_TOKEN: token }) };
  const { code, stdout, stderr } = await runSkerry([...command.split(' '), '--timeout', '60000'], { env });
  if (code !== 0) throw new Error(`skerry ${command} failed: ${stderr}`);
  return stdout.toString().trim();
}

/** Enables access control, with a user `web` who may use the keys that begin with `web/`. */
async function requireAccess(cluster: LocalCluster): Promise<{ admin: string; web: string }> {
  await skerry(cluster, 'user set ada admin');
  await skerry(cluster, 'role set shop read:default:web/ write:default:web/');
  await skerry(cluster, 'user set web shop');
  const tokens = { admin: await skerry(cluster, 'token create ada'), web: await skerry(cluster, 'token create web') };
  await skerry(cluster, 'access require', tokens.admin);
  return tokens;
}

await t.test('without TLS', async (t) => {
  const cluster = await clusterFor(t);
  await cluster.createKeyspace('default');
  await skerry(cluster, 'keyspace create spread --shards 6 --replicas 3');
  const addresses = cluster.stores.map(({ address }) => address);

  const skip = spawnSync('grpcurl', ['-version']).status === 0 ? false : 'NOT TESTED: grpcurl is not on the PATH';
  await t.test('the grpcurl commands of the manual work at every store', { skip }, async (t) => {
    const grpcurl = (commands: string, STORE: string): Promise<{ stdout: string }> =>
      promisify(execFile)('sh', ['-ec', commands], { env: { ...process.env, STORE } });
    for (const address of addresses) {
      const { stdout } = await grpcurl(blocks('docs/grpc.md', 'sh')[0] ?? '', address);
      const greeting = { value: 'aGVsbG8=', tag: 2 };
      assertMatch(t, JSON.parse(`[${stdout.replaceAll('}\n{', '},{')}]`), [
        { revision: /^\d{16}$/ },
        { entry: greeting },
        { value: '1' },
        { entries: [greeting, { tag: 4 }] },
      ]);
    }
    const typo = `grpcurl -plaintext -d '{"keyspace": "defualt", "key": "YQ=="}' $STORE skerry.gateway.v1.Gateway/Get`;
    await assertRejects(t, grpcurl(typo, addresses[0] ?? ''), { stderr: /NotFound[^]*"reason": "KEYSPACE_NOT_FOUND"/ });
  });

  await t.test('writes that are retried at other stores are applied once while stores are killed', async (t) => {
    const callers = addresses.map((address) => new Caller(t, address, { keyspace: 'spread' }));
    const mutations = ['a', 'b', 'c', 'd'].map((key) => incrementOf(key));
    let [started, retries] = [0, 0];
    const stop = new AbortController();
    const counters: number[] = [];
    const writeOnce = async (number: number): Promise<void> => {
      for (let attempt = number; ; attempt++, retries++) {
        try {
          const response = await callers[attempt % 3]?.write({ mutations, idempotencyKey: `write-${number}` });
          counters.push(Number(response?.results[0]?.counter));
          return;
        } catch (error) {
          if (!(error instanceof CallFailure) || error.status === 'INVALID_ARGUMENT') throw error;
        }
      }
    };
    const load = Array.from({ length: 8 }, async () => {
      while (!stop.signal.aborted) await writeOnce(started++);
    });
    const progress = (from = counters.length): Promise<true> =>
      eventually('writes succeed', () => counters.length > from + 30 || null, 180_000);
    for (const store of cluster.stores.slice(0, 2)) {
      await progress();
      await store.kill();
      await progress();
      await store.start();
    }
    stop.abort();
    await Promise.all(load);
    t.ok(retries > 0, 'some attempts failed');
    t.strictSame(
      counters.sort((a, b) => a - b),
      Array.from({ length: started }, (_, at) => at + 1),
    );
    const kv = await connect({ ...cluster.connection, keyspace: 'spread', timeoutMs: 60_000 });
    const entries = await kv.getMany(['a', 'b', 'c', 'd']).finally(() => kv.close());
    assertMatch(t, entries, Array(4).fill({ value: BigInt(started) }));
  });

  await t.test('a lock survives the shutdown of its store', async (t) => {
    const [first, second] = addresses.map((address) => new Caller(t, address));
    const lock = first?.lock('job', { ttlMs: 600_000 });
    const token = (await lock?.token()) ?? 0;
    await lock?.send('confirm');
    await cluster.stores[0]?.stop();
    await assertRejects(t, async () => lock?.next(), { status: 'UNAVAILABLE', message: /shutting down/ });
    const resumed = second?.lock('job', { ttlMs: 600_000, resumeToken: token });
    t.equal(await resumed?.token(), token);
    t.equal(await resumed?.send('release'), null);
    await cluster.stores[0]?.start();
  });

  await t.test('a token has its grants', async (t) => {
    const tokens = await requireAccess(cluster);
    const address = addresses[2] ?? '';
    const web = new Caller(t, address, { token: tokens.web });
    await web.put('web/a', 'v');
    t.strictSame(await web.pages({ range: { prefix: bytes('web/') } }), [['web/a']]);
    await assertRejects(t, web.get('greeting'), { status: 'PERMISSION_DENIED' });
    await assertRejects(t, web.get('a', { keyspace: 'spread' }), { status: 'PERMISSION_DENIED' });
    await assertRejects(t, new Caller(t, address).get('web/a'), { status: 'UNAUTHENTICATED' });
    await new Caller(t, address, { token: tokens.admin }).put('other', 'v', { idempotencyKey: 'once' });
  });
});

await t.test("with TLS, a caller has its own grants instead of the store's", async (t) => {
  const cluster = await clusterFor(t, { stores: 1, tls: true });
  await cluster.createKeyspace('default');
  const tokens = await requireAccess(cluster);
  const { certificates: directory } = cluster;
  await writeCertificates({ directory, hosts: loopbackNames, users: ['web'], days: 1 });
  const { cert, key } = certificatePaths(directory, 'user-web');
  const ca = readFileSync(certificatePaths(directory, 'ca').cert);
  const tls = {
    credentials: credentials.createSsl(ca, readFileSync(key), readFileSync(cert)),
    channel: { 'grpc.ssl_target_name_override': 'localhost' },
  };
  const address = cluster.stores[0]?.address ?? '';
  const web = new Caller(t, address, tls);
  t.equal((await web.increment('web/count', { idempotencyKey: 'once' })).value, '1');
  await assertRejects(t, web.get('other'), { status: 'PERMISSION_DENIED', info: { user: 'web' } });
  await new Caller(t, address, { ...tls, token: tokens.admin }).put('other', 'v');
  const watch = web.watch({ keys: [bytes('web/count')] });
  await watch.next();
  await skerry(cluster, 'role set shop write:default:web/', tokens.admin);
  await assertRejects(t, watch.next(), { status: 'PERMISSION_DENIED' });
});
