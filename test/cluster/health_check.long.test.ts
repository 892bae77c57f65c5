import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import type { LocalClusterOptions } from '../../src/tools/local_cluster/local_cluster.js';
import { packageRoot } from '../../src/base/package_root.js';
import { clusterFor } from './support.js';

const directory = mkdtempSync(join(tmpdir(), 'skerry-health-'));
t.teardown(() => rmSync(directory, { recursive: true }));

const dockerfile = readFileSync(join(packageRoot, 'deploy/Dockerfile'), 'utf8');
const command = must(/^HEALTHCHECK .* CMD (\[.*\])$/m.exec(dockerfile)?.[1], 'the image has a health check');
const [program = '', ...args] = JSON.parse(command.replace('/app', packageRoot)) as string[];

/** Runs the command of the Dockerfile. Resolves with its exit code and its output. */
function check(readyFile: string): Promise<string> {
  const env = { ...process.env, SKERRY_READY_FILE: readyFile };
  return new Promise((resolve) => {
    execFile(program, args, { env }, (error, stdout) => resolve(`${String(error?.code ?? 0)} ${stdout}`));
  });
}

const cases: readonly (readonly [string, LocalClusterOptions])[] = [
  ['without TLS', { placementFlags: ['--metrics-address', ''] }],
  ['with TLS', { tls: true }],
];
for (const [name, options] of cases) {
  void t.test(`the health check passes only while a server responds, ${name}`, async (t) => {
    const [memberFile, storeFile] = [join(directory, `member ${name}`), join(directory, `store ${name}`)];
    t.match(await check(storeFile), /^1 no server has finished starting/);
    process.env['SKERRY_READY_FILE'] = memberFile;
    const cluster = await clusterFor(t, { ...options, stores: 1, storeEnvironment: { SKERRY_READY_FILE: storeFile } });
    const store = must(cluster.stores[0], 'a store');
    for (const file of [memberFile, storeFile]) t.match(await check(file), /^0 \S+ responds/);
    process.kill(store.pid, 'SIGSTOP');
    t.match(await check(storeFile), /^1 \S+ did not respond/);
    await store.kill('SIGKILL');
    t.match(await check(storeFile), /^1 cannot connect/);
  });
}
