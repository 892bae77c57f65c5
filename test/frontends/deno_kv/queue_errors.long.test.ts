import { once } from 'node:events';
import t from 'tap';
import { openKv } from '../../../src/frontends/deno_kv/adapter.js';
import { grantsOf } from '../../../src/tools/cli/grant_text.js';
import { startLocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { AdminClient } from '../../../src/client/index.js';
import { startCluster } from '../../../src/testing/index.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';

await t.test('listenQueue() rejects when its user lacks a grant or its token is revoked', async (t) => {
  const cluster = await startLocalCluster({ stores: 1 });
  t.teardown(() => cluster.stop());
  await cluster.createKeyspace('deno');
  const { placement } = cluster;
  const { token } = await cluster.withAdmin(async (admin) => {
    await admin.setUser('root', ['admin']);
    return admin.createToken('root');
  });
  const admin = await AdminClient.connect({ placement, token });
  t.teardown(() => admin.close());
  const grants = grantsOf('read:deno', await admin.listKeyspaces());
  await admin.changeAccess({ $case: 'putRole', value: { name: 'look', grants } });
  await admin.setUser('reader', ['look']);
  await admin.changeAccess({ $case: 'require', value: true });

  const revocable = await admin.createToken('root');
  using revoked = await openKv({ placement, token: revocable.token });
  const ended = assertRejects(
    t,
    revoked.listenQueue(() => undefined),
    { code: 'UNAUTHENTICATED' },
  );
  await admin.changeAccess({ $case: 'deleteToken', value: revocable.tokenId });
  await ended;

  using sender = await openKv({ placement, token });
  await sender.enqueue('mail');
  using reader = await openKv({ placement, token: (await admin.createToken('reader')).token });
  for (const attempt of ['the first call', 'the next call']) {
    await assertRejects(
      t,
      reader.listenQueue(() => undefined),
      { code: 'PERMISSION_DENIED' },
      attempt,
    );
  }
  t.equal(await new Promise((resolve) => void sender.listenQueue(resolve)), 'mail');
});

await t.test('a listener warns once during an outage and continues after it', async (t) => {
  await using cluster = await startCluster();
  using kv = await openKv(cluster.connection);
  const received = new Promise((resolve) => void kv.listenQueue(resolve));
  const warnings: Error[] = [];
  process.on('warning', (warning) => warnings.push(warning));
  const warned = once(process, 'warning');
  cluster.partition(['clients'], [1, 2, 3]);
  await cluster.advance(45_000);
  await warned;
  assertMatch(t, warnings, [{ code: 'DEADLINE_EXCEEDED', message: /queue listener has failed and will retry/ }]);
  t.equal(warnings.length, 1);
  cluster.heal();
  await kv.enqueue('mail');
  await cluster.advance(15_000);
  t.equal(await received, 'mail');
});
