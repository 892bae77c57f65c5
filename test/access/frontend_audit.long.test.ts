import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import t from 'tap';
import type { AuditEntry } from '../../placement/audit_log.js';
import { silentLogger } from '../../src/base/logger.js';
import { AdminClient } from '../../src/client/index.js';
import { tcpNetwork } from '../../src/server/tcp_network.js';
import { freePorts } from '../../src/tools/local_cluster/free_ports.js';
import { storeConfigSchema } from '../../store/store_config.js';
import { StoreServer } from '../../store/store_server.js';
import { bytes, Caller } from '../frontends/gateway/support.js';
import { startMember, until } from '../placement/support/running_members.js';
import { assertRejects } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';

t.test('the audit log names the user of each range deletion through the gateway and Redis', async (t) => {
  const directory = testDirectory(t);
  const auditLog = join(directory, 'audit.log');
  const member = await startMember(directory, 1, undefined, { auditLog });
  const placement = [member.server.address];
  const redisAddress = `127.0.0.1:${(await freePorts(1))[0]}`;
  const config = storeConfigSchema.parse({ placement, dataDir: join(directory, 'store'), redisAddress });
  const fatal = (error: Error): void => void t.error(error);
  const store = new StoreServer({ config, network: tcpNetwork, logger: silentLogger, fatal });
  const redis = new Redis(`redis://${redisAddress}`, { lazyConnect: true, protocol: 2 });
  t.teardown(async () => {
    redis.disconnect();
    await store.close();
    await member.stop();
  });
  await store.start();
  using admin = await AdminClient.connect({ placement });
  await admin.createKeyspace('default', { shards: 1, replicas: 1, wait: true });
  await admin.createKeyspace('redis', { splitKeys: ['m'], replicas: 1, wait: true });
  await admin.setUser('ada', ['admin']);
  const { token } = await admin.createToken('ada');

  const caller = new Caller(t, store.address, { token });
  await caller.deleteRange({ range: { prefix: bytes('{secret}') } });
  await assertRejects(t, caller.deleteRange({}), { status: 'INVALID_ARGUMENT' });
  await redis.auth(token);
  const commands = ['FLUSHDB', 'FLUSHALL', 'SCRIPT FLUSH', 'FUNCTION FLUSH'];
  for (const [name = '', ...args] of commands.map((command) => command.split(' '))) await redis.call(name, ...args);

  const readLog = (): string => readFileSync(auditLog, 'utf8');
  await until('the last entry', () => readLog().includes('FUNCTION FLUSH'));
  const entries = readLog()
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as AuditEntry);
  t.strictSame(
    entries
      .filter(({ user }) => user === 'ada')
      .map(({ call, request, outcome }) => [call, request['keyspace'], outcome]),
    [
      ['Gateway.DeleteRange', 'default', 'ok'],
      ['Gateway.DeleteRange', 'default', 'invalidArgument'],
      ...commands.map((command) => [`Redis.${command}`, 'redis', 'ok']),
    ],
  );
  t.notMatch(readLog(), /secret/);
});
