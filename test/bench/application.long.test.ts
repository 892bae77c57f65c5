import { execFile } from 'node:child_process';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { skipWithoutGo } from '../clients/go_toolchain.js';
import { skipWithoutValkey } from '../frontends/redis/valkey_server.js';
import { assertMatch } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';

function bench(command: string, env: NodeJS.ProcessEnv = {}): Promise<{ code: unknown; output: string }> {
  const args = [join(packageRoot, 'dist/bench/main.js'), ...command.split(' '), '--json='];
  return new Promise((resolve) => {
    execFile(process.execPath, args, { cwd: packageRoot, env: { ...process.env, ...env } }, (error, stdout, stderr) =>
      resolve({ code: error?.code ?? 0, output: stdout + stderr }),
    );
  });
}

t.test('the application benchmark runs the selected scenarios against another checkout', async (t) => {
  const { code, output } = await bench(
    'application --only uncontended,scan,transfer,ycsb --mixes D,E --keys 2000 --rounds 1 --seconds 0.1 --against .',
  );
  t.equal(code, 0, output);
  for (const name of [
    'uncontended atomic\\(\\), baseline',
    'list\\(\\) of 2000 rows',
    'transfers, baseline',
    'YCSB D',
    'YCSB E',
  ]) {
    t.match(output, new RegExp(`^${name}.* 0$`, 'm'), `${name} has no failed calls`);
  }
  t.match(output, /^transfers, .* not measured: needs --peer etcd$/m);
  t.notMatch(output, /increment|YCSB A/);
});

t.test('the survey measures the selected cases at two sizes against another checkout', async (t) => {
  const only = 'snapshot.get,|enqueues|pipelines|SPOP';
  const { code, output } = await bench(`survey --only ${only} --scale 0.01 --warmups 0 --rounds 1 --against .`);
  t.equal(code, 0, output);
  t.equal(output.match(/^(keys|recipes|redis): .* \(.* to .*\) .* \(.* to .*\)$/gm)?.length, 10, output);
  assertMatch(t, await bench('survey --only nothing'), { code: 2, output: /--only matches none of/ });
});

t.test('the comparison explains what to do about a missing etcd or Go', async (t) => {
  const PATH = testDirectory(t);
  assertMatch(t, await bench('compare', { PATH, ETCD: join(PATH, 'etcd') }), {
    code: 2,
    output: /ETCD names a program that cannot be run.*unset it to build/,
  });
  assertMatch(t, await bench('compare', { PATH, ETCD: '' }), { code: 2, output: /Go cannot be run.*Install Go/ });
});

const skip = skipWithoutGo || skipWithoutValkey('the Redis benchmark');

t.test('the Redis benchmark writes the same keys through one address and in cluster mode', { skip }, async (t) => {
  const { code, output } = await bench('redis --keys 2000 --rounds 1 --seconds 0.1 --warmup 0');
  t.equal(code, 0, output);
  for (const command of ['set', 'get']) {
    for (const system of ['Valkey \\S+', 'Skerry, one address', 'Skerry, cluster mode']) {
      const row = `^${command}, 50 clients, pipelines of 16, ${system} .* 0( +[\\d.]+ \\(.*\\))? *$`;
      t.match(output, new RegExp(row, 'm'), `${command} has no failed calls on ${system}`);
    }
  }
});
