import type { ChildProcess } from 'node:child_process';
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { exitCodes } from '../../../src/base/config/exit_codes.js';
import { freePorts, releasePorts } from '../../../src/tools/local_cluster/free_ports.js';
import { startLocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { startTour } from '../../packages/tour.js';
import { hidingPackages } from '../../storage/hiding_packages.js';
import { ended, runSkerry, skerryInShell, startSkerry } from './support/run_skerry.js';

const onFreePort = ['playground', '--port', '0'];

/** Extracts the server pids from the playground's startup messages. */
function pidsIn(stderr: string): number[] {
  return [...stderr.matchAll(/\(pid (\d+)/g)].map((match) => Number(match[1]));
}

function runs(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}

/** Polls every 50 ms until the processes have exited. The test's timeout bounds the wait. */
async function gone(pids: readonly number[]): Promise<void> {
  while (pids.some(runs)) await new Promise((resolve) => setTimeout(resolve, 50));
}

/** Resolves with the output so far, once it contains `words`. */
function output(child: ChildProcess, words: string, stream = child.stderr): Promise<string> {
  let text = '';
  return new Promise((resolve, reject) => {
    stream?.on('data', (chunk: Buffer) => {
      text += chunk.toString();
      if (text.includes(words)) resolve(text);
    });
    child.once('close', () => reject(new Error(`it ended before it said "${words}":\n${text}`)));
  });
}

t.test(
  'a playground runs a command against a real cluster, ends with its code, and leaves nothing running',
  async (t) => {
    const dataDir = await mkdtemp(join(tmpdir(), 'skerry-playground-test-'));
    t.teardown(() => rm(dataDir, { recursive: true }));
    const skerry = skerryInShell();
    const playground = (command: string) => [...onFreePort, '--shards', '6', '--data-dir', dataDir, '--exec', command];
    const untilOrphaned = 'while kill -0 $PPID; do sleep 0.2; done';

    const first = await runSkerry(
      playground(`${skerry} kv set kept yes && ${skerry} shard list --output json; exit 7`),
      // With this election timeout, a store that stalls on a busy machine keeps its leaders.
      { env: { SKERRY_STORE_RAFT_ELECTION_TICKS: '100' } },
    );
    t.equal(first.code, 7, first.stderr);
    const shards = JSON.parse(first.stdout.toString()) as {
      leaderStoreId: number;
      replicas: { storeId: number; role: string }[];
    }[];
    t.equal(shards.length, 6);
    for (const { replicas } of shards) {
      t.strictSame(new Set(replicas.map((r) => r.storeId)), new Set([1, 2, 3]));
      t.ok(replicas.every((r) => r.role === 'voter'));
    }
    const led = [1, 2, 3].map((storeId) => shards.filter((s) => s.leaderStoreId === storeId).length);
    t.ok(
      led.every((count) => count >= 1 && count <= 3),
      `leaders are spread: ${led.join(', ')}`,
    );
    const pids = pidsIn(first.stderr);
    t.equal(pids.length, 4);
    t.strictSame(pids.filter(runs), []);

    const second = startSkerry(playground(`${skerry} kv get kept; echo "code $?, finished" >&2; ${untilOrphaned}`));
    const run = ended(second);
    const printed = await output(second, ', finished');
    const restarted = pidsIn(printed);
    t.match(printed, /code 0, finished/);
    t.equal(restarted.filter(runs).length, 4);
    second.kill('SIGKILL');
    await t.resolves(gone(restarted), 'servers do not outlive a playground that was killed');
    t.equal((await run).stdout.toString(), 'yes', 'a data directory that was named is kept');
  },
);

t.test('the tour works with one replica and a hash keyspace, and then suggests no crash', async (t) => {
  const flags = ['--stores', '1', '--shards', '1'];
  const { text, stop } = await startTour(t, packageRoot, [process.execPath, 'bin/skerry.js', 'playground', ...flags]);
  t.match(text, /shard split \d+\n[^]*move-replica \d+ --from 1 --to 2\n[^]*still have 50,000 keys/);
  t.notMatch(text, /kill -9/);
  t.equal(await stop(), 0);
});

t.test('the report of elections names no stopped store as a leader', async (t) => {
  const command = [process.execPath, 'bin/skerry.js', 'playground', '--stores', '1'];
  const { text, waitFor } = await startTour(t, packageRoot, command);
  for (const pid of pidsIn(text).slice(1)) process.kill(pid, 'SIGKILL');
  const report = (await waitFor(/RESULT\n(.+\n){6}/)).slice(text.length);
  t.equal(report.match(/ - .* has no leader/g)?.length, 6, report);
});

t.test('where the default engine has no binary, a playground uses another one', async (t) => {
  const dataDir = await mkdtemp(join(tmpdir(), 'skerry-playground-test-'));
  t.teardown(() => rm(dataDir, { recursive: true }));
  const skerry = skerryInShell();
  const command = [
    ...onFreePort,
    '--stores',
    '1',
    '--data-dir',
    dataDir,
    '--exec',
    `${skerry} kv set a b && ${skerry} kv get a`,
  ];
  const preload = hidingPackages('@nxtedition/rocksdb', '@harperfast/rocksdb-js');
  const played = await runSkerry(command, { env: { NODE_OPTIONS: preload } });
  t.equal(played.code, 0, played.stderr);
  t.equal(played.stdout.toString().trim(), 'b');
  for (const server of ['placement-1', 'store-1']) {
    t.match(await readFile(join(dataDir, `${server}.log`), 'utf8'), /for development only/);
  }
});

t.test('a playground with --tls', async (t) => {
  const temporary = await mkdtemp(join(tmpdir(), 'skerry-playground-test-'));
  t.teardown(() => rm(temporary, { recursive: true }));
  const skerry = skerryInShell();
  const plain = `SKERRY_TLS_CA= SKERRY_TLS_CERT= SKERRY_TLS_KEY= ${skerry} --timeout 5000 kv get a`;
  const command = `${skerry} kv set a b && ${skerry} kv get a && ${plain}; echo "code $?, finished" >&2; sleep 600`;
  const child = startSkerry([...onFreePort, '--tls', '--stores', '1', '--exec', command], {
    env: { TMPDIR: temporary },
  });
  const run = ended(child);
  const pids = pidsIn(await output(child, ', finished'));
  child.kill('SIGTERM');
  const { code, stdout, stderr } = await run;

  await t.test('all connections are encrypted and commands get the certificates', async (t) => {
    t.equal(stdout.toString(), 'b');
    t.match(stderr, new RegExp(`code ${exitCodes.unavailable}, finished`));
    t.match(stderr, /this port requires TLS: connect with `tls`/);
  });

  await t.test('on SIGTERM everything stops and the temporary data directory is removed', async (t) => {
    t.equal(code, 143);
    t.equal(pids.length, 2);
    t.strictSame(pids.filter(runs), []);
    t.strictSame(
      (await readdir(temporary)).filter((name) => name.startsWith('skerry-')),
      [],
    );
  });
});

t.test('only the first tour on a kept directory adds a store', async (t) => {
  const dataDir = await mkdtemp(join(tmpdir(), 'skerry-playground-test-'));
  t.teardown(() => rm(dataDir, { recursive: true }));
  for (let tours = 0; tours < 2; tours++) {
    const child = startSkerry([...onFreePort, '--stores', '1', '--data-dir', dataDir]);
    const run = ended(child);
    await output(child, 'Ctrl-C stops everything', child.stdout);
    child.kill('SIGINT');
    t.match((await run).stdout.toString(), /shards on 2 stores/);
  }
});

t.test('a playground that cannot start says why', async (t) => {
  const file = fileURLToPath(import.meta.url);
  const run = await runSkerry([...onFreePort, '--data-dir', file, '--exec', 'true']);
  t.equal(run.code, 1);
  t.ok(run.stderr.includes(file), run.stderr);
});

t.test('free ports are available, distinct and not ephemeral', async (t) => {
  const ports = await freePorts(5);
  t.equal(new Set(ports).size, 5);
  t.ok(Math.max(...ports) < 32_768, 'Linux gives out ports from 32768');
  for (const port of ports) {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(port, '127.0.0.1', resolve));
    t.equal((server.address() as AddressInfo).port, port);
    await new Promise((resolve) => server.close(resolve));
  }
});

t.test('a port is not given out again while no server listens on it', async (t) => {
  const ports: number[] = [];
  t.teardown(() => releasePorts(ports));
  while (ports.length < 400) ports.push(...(await freePorts(1)));
  t.equal(new Set(ports).size, ports.length);
});

t.test('the kernel cannot give the port of a stopped store to another socket', async (t) => {
  const cluster = await startLocalCluster({ stores: 1 });
  t.teardown(() => cluster.stop());
  const port = Number(cluster.stores[0]?.address.split(':')[1]);
  t.ok(port < 32_768, `port ${port} is not ephemeral`);
});

t.test('a playground whose port is taken says which address to use instead', async (t) => {
  const other = createServer();
  await new Promise<void>((resolve) => other.listen(0, '127.0.0.1', resolve));
  t.teardown(() => other.close());
  const { port } = other.address() as AddressInfo;
  const output: string[] = [];
  const cluster = await startLocalCluster({ stores: 0, placementPort: port, onProgress: (text) => output.push(text) });
  t.teardown(() => cluster.stop());
  t.match(
    output.join('\n'),
    new RegExp(`use ${cluster.placement} where the documentation says 127.0.0.1:${port}$`, 'm'),
  );
});
