import { writeSync } from 'node:fs';
import { Socket } from 'node:net';
import type { ConnectOptions } from '../../../src/client/index.js';
import { importEntry } from './releases.js';

/**
 * A client that kills itself and leaves locks behind: `crashing_client.js ROOT OPTIONS POINT`. It prints one
 * line when it has reached POINT, which is one of:
 *
 *   lock        after it has acquired a lock and a lease
 *   prepared    before the commit of a cross-shard write
 *   committed   after that commit, before the other shard learns of it
 *
 * A store resolves the writes of a client whose connection closes. At the last two points the client
 * therefore sends only keepalives, and dies when the store does.
 */
const [root = '', options = '', point = ''] = process.argv.slice(2);
const { connect } = await importEntry(root);
const kv = await connect({ ...(JSON.parse(options) as ConnectOptions), keyspace: point });

const report = (line: string): void => void writeSync(1, `${line}\n`);
const crash = (): void => void process.kill(process.pid, 'SIGKILL');
const keepalive = Buffer.of(1, 0, 0, 0, 0);

if (point === 'lock') {
  const ttl = 86_400_000;
  await kv.set('leased', 1, { lease: await kv.lease({ ttl }) });
  report((await kv.lock('held', { ttl })).token);
  crash();
} else {
  // The shard with two of the three keys is the primary. Its values travel with the commit.
  const write = { a: 'after', z1: 'after-primary', z2: 'after-primary' };
  for (const key of Object.keys(write)) await kv.set(key, 'before');
  const send = Reflect.get(Socket.prototype, 'write') as (this: Socket, ...args: unknown[]) => boolean;
  let isCommitSent = false;
  Socket.prototype.write = function (this: Socket, data: Uint8Array | string, ...rest: unknown[]): boolean {
    if (isCommitSent) return keepalive.equals(Buffer.from(data)) ? send.call(this, data, ...rest) : true;
    isCommitSent = Buffer.from(data).includes('after-primary');
    if (isCommitSent) this.once('close', crash);
    if (!isCommitSent || point === 'committed') return send.call(this, data, ...rest);
    report(point);
    return true;
  };
  await kv.atomic().set('a', write.a).set('z1', write.z1).set('z2', write.z2).commit();
  report(point);
}
