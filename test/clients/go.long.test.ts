import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { codecs, connect, type Key } from '../../src/client/index.js';
import { grantsOf } from '../../src/tools/cli/grant_text.js';
import type { LocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import { clusterFor } from '../cluster/support.js';
import { blocks } from '../support/pages.js';
import { goClientRoot, runGo, skipWithoutGo as skip } from './go_toolchain.js';

const options = { skip };

/** Returns a Go file with one function for each fragment of the README, so that the compiler checks them. */
function wrapFragments(fragments: readonly string[]): string {
  const functions = fragments.map((code) => {
    // Go rejects unused variables.
    const variables = [...code.matchAll(/^(\w[\w, ]*) :=/gm)].map(([, names]) => names);
    return `func _(ctx context.Context, db *skerry.Client) {\n${code}_ = []any{${variables.join()}}\n}\n`;
  });
  return `package main
import ("context"; "errors"; "skerry"; "time")
type Order struct{}
var order, first, second Order
var errSoldOut error
var ship func(context.Context, Order) error
${functions.join('')}`;
}

/** The changes of a cluster that the Go tests can request. */
type Actions = Readonly<Record<string, (argument: string) => Promise<unknown>>>;

async function serveActions(t: Test, actions: Actions): Promise<string> {
  const server = createServer((request, response) => {
    const [, name = '', argument = ''] = (request.url ?? '').split('/');
    must(
      actions[name],
      `the action ${name}`,
    )(argument).then(
      () => response.end('done'),
      (error: unknown) => response.end(String(error)),
    );
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Runs the Go tests that these flags select, and reports each one. */
async function runGoTests(t: Test, flags: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<void> {
  const output = await runGo(['test', '-tags=cluster', '-count=1', '-v', ...flags, '.'], goClientRoot, env);
  const results = [...output.matchAll(/^--- (\w+): (\w+)/gm)];
  t.ok(results.length > 0, 'the flags select tests');
  for (const [, verdict, name = ''] of results) t.equal(verdict, 'PASS', name);
}

function storeActions(cluster: LocalCluster): Actions {
  const store = (index: string): LocalCluster['stores'][number] => must(cluster.stores[Number(index)], 'a store');
  return {
    kill: (index) => store(index).kill(),
    start: (index) => store(index).start(),
    freeze: (index) => store(index).kill('SIGSTOP'),
    thaw: (index) => store(index).kill('SIGCONT'),
    create: (name) => cluster.createKeyspace(name, { shards: 1 }),
    drop: (name) => cluster.withAdmin((admin) => admin.dropKeyspace(name)),
    split: (splitKey) =>
      cluster.withAdmin(async (admin) => {
        let shardId = 0;
        for await (const { route } of admin.listShards('ordered')) shardId = route?.shard?.shardId ?? 0;
        await admin.splitShard({ shardId, splitKey, wait: true });
      }),
  };
}

t.test('the unit tests of the Go client pass', options, (t) =>
  runGoTests(t, ['-skip=^(Test(Secure)?Cluster|Example)']),
);

t.test('the Go client works with a cluster of three stores', options, async (t) => {
  const cluster = await clusterFor(t);
  await cluster.createKeyspace('default', { shards: 4 });
  await cluster.createKeyspace('ordered', { splitKeys: ['m'] });
  const env = { ...cluster.environment, SKERRY_TEST_CONTROL: await serveActions(t, storeActions(cluster)) };
  await using kv = await connect({ ...cluster.connection, timeoutMs: 60_000 });
  await using ordered = await connect({ ...cluster.connection, keyspace: 'ordered', timeoutMs: 60_000 });
  await ordered.raw.history.setRetention(3_600_000);

  await t.test("the README's example runs in a module outside the checkout", options, async (t) => {
    const readme = readFileSync(join(goClientRoot, 'README.md'), 'utf8');
    const block = (language: string): string => readme.split(`\`\`\`${language}\n`)[1]?.split('```')[0] ?? '';
    const directory = mkdtempSync(join(tmpdir(), 'skerry-go-'));
    t.teardown(() => rmSync(directory, { recursive: true }));
    writeFileSync(join(directory, 'main.go'), block('go'));
    writeFileSync(join(directory, 'fragments.go'), wrapFragments(blocks('clients/go/README.md', 'go').slice(1)));
    for (const command of ['go mod init application', ...block('sh').trim().split('\n')]) {
      const args = command.split(' ').map((word) => word.replace('PATH_TO_SKERRY', packageRoot));
      await runGo(args.slice(1), directory);
    }
    const printed = [...block('go').matchAll(/Println.* \/\/ (.*)/g)].map(([, line]) => line);
    t.strictSame((await runGo(['run', '.'], directory, env)).trimEnd().split('\n'), printed);
  });

  const tuple = (writer: string): Key => [writer, 7, -1.5, -300n, true, Buffer.of(0, 1)];
  await kv.set(tuple('js'), { list: [1, 'é'] });
  await kv.typed(codecs.text).set('js text', 'é');
  await kv.typed(codecs.bytes).set(Buffer.from('js'), Buffer.of(0, 255));
  await kv.increment('shared counter', 40);
  const lock = await kv.lock(['js', 1], { ttl: 600_000 });
  await kv.transaction((tx) => void tx.enqueue(['from js'], { order: 7 }));
  await runGoTests(t, ['-run=^TestCluster'], env);
  await runGoTests(t, ['-run=^Example'], env);
  await lock.release();
  t.strictSame((await kv.queue('from go').list().next()).value?.value, { order: 8 });
  const entries = await kv.getMany([tuple('go'), 'go text', Buffer.from('go'), 'shared counter']);
  t.strictSame(
    entries.map(({ value }) => value),
    [{ list: [1, 'é'] }, 'é', Buffer.of(0, 255), 42n],
  );
});

t.test('the Go client authenticates with a certificate or a token', options, async (t) => {
  const flags = ['--tls-require-certificate', 'false'];
  const cluster = await clusterFor(t, { stores: 1, tls: true, storeFlags: flags, placementFlags: flags });
  await cluster.createKeyspace('default', { shards: 2 });
  const { token, tokenId } = await cluster.withAdmin(async (admin) => {
    const keyspaces = await admin.listKeyspaces();
    const grants = ['read:default:open', 'write:default:open'].flatMap((text) => grantsOf(text, keyspaces));
    await admin.changeAccess({ $case: 'putRole', value: { name: 'open', grants } });
    await admin.setUser('admin', ['admin']);
    await admin.setUser('ada', ['open']);
    await admin.changeAccess({ $case: 'require', value: true });
    return admin.createToken('ada');
  });
  const revoke = (): Promise<unknown> =>
    cluster.withAdmin((admin) => admin.changeAccess({ $case: 'deleteToken', value: tokenId }));
  await runGoTests(t, ['-run=^TestSecureCluster'], {
    ...cluster.environment,
    SKERRY_TEST_CONTROL: await serveActions(t, { revoke }),
    SKERRY_TEST_CERTIFICATES: cluster.certificates,
    SKERRY_TEST_TOKEN: token,
  });
});
