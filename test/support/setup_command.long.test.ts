import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import t from 'tap';
import { assertRejects } from './assertions.js';
import { npmInstall, runSetupCommand } from './setup_command.js';
import { testDirectory } from './test_directory.js';

t.test('an installation continues after a download that stalls', async (t) => {
  const cwd = testDirectory(t, {
    'package.json': '{}',
    package: { 'package.json': '{ "name": "sample", "version": "1.0.0" }' },
  });
  await runSetupCommand('tar', ['-czf', 'sample.tgz', 'package'], { cwd });
  let downloads = 0;
  const server = createServer((_request, response) => {
    if (++downloads > 1) response.end(readFileSync(join(cwd, 'sample.tgz')));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  const registry = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const flags = [
    `--registry=${registry}`,
    `--cache=${join(cwd, 'cache')}`,
    '--noproxy=127.0.0.1',
    '--no-update-notifier',
  ];
  await npmInstall(cwd, [...flags, `${registry}/sample.tgz`]);
  t.ok(downloads > 1 && existsSync(join(cwd, 'node_modules/sample/package.json')));
});

t.test('the error names a command that hangs, and lists the processes', async (t) => {
  const message = /^sleep 600 did not end within 100 ms\n[^]*sleep$/m;
  await assertRejects(t, runSetupCommand('sleep', ['600'], { timeout: 100 }), { message });
});

t.test('the error of a command that fails has its output', async (t) => {
  const message = /ended with 3\ncause/;
  await assertRejects(t, runSetupCommand('sh', ['-c', 'echo cause >&2; exit 3'], {}), { message });
});
