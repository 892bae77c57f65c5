import { spawn, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { openTarget } from '../../src/backup/open_target.js';
import { freePorts } from '../../src/local_cluster/free_ports.js';
import { eventually } from '../cluster/support.js';
import { assertRejects } from '../support/assertions.js';
import { isolateAws } from './support/aws_environment.js';

isolateAws(t);

/** `rclone serve s3` (rclone 1.65 or later) is an S3 server that keeps objects as files. */
const help = spawnSync('rclone', ['serve', 's3', '--help'], { encoding: 'utf8' });
const hasServer = help.status === 0 && help.stdout.includes('--auth-key');
const skip = hasServer ? false : 'there is no rclone 1.65 or later on the PATH, so backups to S3 are not tested';

function accepts(port: number): Promise<true | null> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1');
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', () => resolve(null));
  });
}

t.test('an S3 target stores whole files by name', { skip }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'skerry-s3-'));
  mkdirSync(join(directory, 'bucket'));
  const [port = 0] = await freePorts(1);
  const flags = ['--addr', `127.0.0.1:${port}`, '--auth-key', 'user,secret'];
  const child = spawn('rclone', ['serve', 's3', ...flags, directory], { stdio: 'ignore' });
  t.teardown(() => {
    child.kill();
    rmSync(directory, { recursive: true, force: true });
  });
  await eventually('the server accepts connections', () => accepts(port));
  const keys = { AWS_ACCESS_KEY_ID: 'user', AWS_SECRET_ACCESS_KEY: 'secret', AWS_EC2_METADATA_DISABLED: 'true' };
  const environment = { ...keys, AWS_ENDPOINT_URL: `http://127.0.0.1:${port}/` };
  const target = openTarget('s3://bucket/some/folder', environment);
  t.strictSame(await target.list('chunks'), []);
  t.equal(await target.get('chunks/ab/none'), null);
  const names = Array.from({ length: 1_100 }, (_, i) => `chunks/ab/${String(i).padStart(5, '0')}`);
  for (let at = 0; at < names.length; at += 50) {
    await Promise.all(names.slice(at, at + 50).map((name) => target.put(name, Buffer.from(name))));
  }
  t.strictSame(await target.list('chunks'), names, 'a list has as many pages as it takes');
  t.strictSame(await target.get('chunks/ab/00007'), Buffer.from('chunks/ab/00007'));
  await target.remove('chunks/ab/00007');
  await target.remove('chunks/ab/00007');
  t.equal(await target.get('chunks/ab/00007'), null);
  for (const prefix of ['a b', 'a+b&c=d', '100%', 'a%20b', 'what?#', "größe/<it's>", '日本']) {
    const special = openTarget(`s3://bucket/${prefix}`, environment);
    await special.put('chunks/ab/one', Buffer.from(prefix));
    t.strictSame(await special.list('chunks'), ['chunks/ab/one'], prefix);
    t.strictSame(await special.get('chunks/ab/one'), Buffer.from(prefix));
    t.equal(readFileSync(join(directory, 'bucket', prefix, 'chunks/ab/one'), 'utf8'), prefix, 'the key is literal');
  }
  const large = randomBytes(9 * 1024 * 1024);
  await target.put('chunks/ab/large', large);
  t.ok((await target.get('chunks/ab/large'))?.equals(large));
  const unauthorized = openTarget('s3://bucket', { ...environment, AWS_SECRET_ACCESS_KEY: 'wrong' });
  await assertRejects(t, unauthorized.put('x', Buffer.alloc(1)), { code: 'PLACE', message: /was refused with 403/ });
  await assertRejects(t, openTarget('s3://missing', environment).list('chunks'), { code: 'PLACE' });
  await assertRejects(t, openTarget('s3://missing', environment).put('x', Buffer.alloc(1)), { message: /no bucket/ });
});
