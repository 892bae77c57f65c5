import { spawn, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Test } from 'tap';
import { freePorts } from '../../../../src/tools/local_cluster/free_ports.js';
import { eventually } from '../../../cluster/support.js';

/** `rclone serve s3` (rclone 1.65 or later) is an S3 server that keeps objects as files. */
const help = spawnSync('rclone', ['serve', 's3', '--help'], { encoding: 'utf8' });
const hasServer = help.status === 0 && help.stdout.includes('--auth-key');
export const noS3Server = hasServer
  ? false
  : 'there is no rclone 1.65 or later on the PATH, so backups to S3 are not tested';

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

/** Starts a server with the bucket `bucket`, whose files are below `directory`. */
export async function startS3Server(t: Test) {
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
  return { directory, environment: { ...keys, AWS_ENDPOINT_URL: `http://127.0.0.1:${port}/` } };
}
