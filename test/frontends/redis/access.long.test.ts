import { readFileSync } from 'node:fs';
import { Redis } from 'ioredis';
import t from 'tap';
import { certificatePaths } from '../../../src/tools/certificates/certificates.js';
import { runSkerry } from '../../tools/cli/support/run_skerry.js';
import { clusterFor } from '../../cluster/support.js';
import { until } from '../../placement/support/running_members.js';
import { assertRejects } from '../../support/assertions.js';

t.test('Redis clients use TLS, authenticate with a token, and get the permissions of its user', async (t) => {
  const cluster = await clusterFor(t, {
    stores: 2,
    tls: true,
    redis: true,
    storeFlags: ['--tls-require-certificate', 'false'],
  });
  const skerry = async (command: string): Promise<string> => {
    const { code, stdout, stderr } = await runSkerry(command.split(' '), { env: cluster.environment });
    t.equal(code, 0, `${command}: ${stderr}`);
    return stdout.toString();
  };
  const [port = 0, otherPort = 0] = cluster.redisUrls.map((url) => Number(new URL(url).port));
  const ca = readFileSync(certificatePaths(cluster.certificates, 'ca').cert);
  const connect = (password?: string, at = port): Redis => {
    const client = new Redis({
      protocol: 2,
      host: 'localhost',
      port: at,
      tls: { ca },
      ...(password === undefined ? {} : { password }),
    });
    // Each error also rejects a command, where the test checks it.
    client.on('error', () => undefined);
    t.teardown(() => client.disconnect());
    return client;
  };
  await skerry('role set app read:redis write:redis:app:');
  await skerry('user set app app');
  const { token } = JSON.parse(await skerry('token create app --output json')) as { token: string };
  await assertRejects(t, connect().get('app:greeting'), { message: /^NOAUTH/ });
  const client = connect(token);
  t.equal(await client.set('app:greeting', 'hello'), 'OK');
  t.equal(await client.get('app:greeting'), 'hello');
  t.equal(await client.set('app:greeting', 'hi'), 'OK');
  await assertRejects(t, client.set('other', 'x'), { message: /^NOPERM .* requires the write grant/ });
  await assertRejects(t, client.flushall(), { message: /^NOPERM/ });
  t.equal(await client.exists('other'), 0);

  const listener = connect(token, otherPort);
  const heard = new Promise((resolve) => listener.on('message', (_channel, message) => resolve(message)));
  await listener.subscribe('app:news');
  // The stores need a moment to discover each other.
  await until('the message arrives', async () => (await client.publish('app:news', 'x')) === 1);
  t.equal(await heard, 'x');
  await assertRejects(t, client.publish('other', 'x'), { message: /^NOPERM/ });
  await assertRejects(t, client.call('SKERRY.PEER', 'NAMES', 'channel'), {
    message: 'NOPERM SKERRY.PEER is reserved for stores',
  });
});
