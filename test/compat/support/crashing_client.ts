import { writeSync } from 'node:fs';
import { Socket } from 'node:net';
import type { ConnectOptions } from '../../../src/client/index.js';
import { importEntry } from './releases.js';

/**
 * A client that kills itself and leaves locks behind: `crashing_client.js ROOT OPTIONS POINT`. It prints one
 * line before it dies. POINT is one of:
 *
 *   lock        after it has acquired a lock and a lease
 *   prepared    before the commit of a cross-shard write
 *   committed   after that commit, before the other shard learns of it
 */
const [root = '', options = '', point = ''] = process.argv.slice(2);
const { connect } = await importEntry(root);
const kv = await connect({ ...(JSON.parse(options) as ConnectOptions), keyspace: point });

function crash(line: string): void {
  writeSync(1, `${line}\n`);
  process.kill(process.pid, 'SIGKILL');
}

if (point === 'lock') {
  const ttl = 86_400_000;
  await kv.set('leased', 1, { lease: await kv.lease({ ttl }) });
  crash((await kv.lock('held', { ttl })).token);
} else {
  // The shard with two of the three keys is the primary. Its values travel with the commit.
  const write = { a: 'after', z1: 'after-primary', z2: 'after-primary' };
  for (const key of Object.keys(write)) await kv.set(key, 'before');
  const send = Reflect.get(Socket.prototype, 'write') as (this: Socket, ...args: unknown[]) => boolean;
  let isCommitSent = false;
  Socket.prototype.write = function (this: Socket, data: Uint8Array | string, ...rest: unknown[]): boolean {
    if (isCommitSent) return true;
    isCommitSent = Buffer.from(data).includes('after-primary');
    if (isCommitSent && point === 'prepared') crash(point);
    return send.call(this, data, ...rest);
  };
  await kv.atomic().set('a', write.a).set('z1', write.z1).set('z2', write.z2).commit();
  crash(point);
}
