import t from 'tap';
import { SkerryClient } from '../../src/client/index.js';
import { RegisterLoad } from './register_load.js';
import { clusterFor, eventually } from './support.js';

// The timeout only detects hangs. It is generous because the machine may be busy.
t.setTimeout(300_000);

t.test('clients keep working while the placement leader is stopped and another member takes over', async (t) => {
  const cluster = await clusterFor(t, { placements: 3 });
  await cluster.createKeyspace('default', { shards: 16 });
  const client = await SkerryClient.connect({ placement: cluster.placement });
  t.teardown(() => client.close());
  const load = new RegisterLoad(client, 'placement', 20);
  load.start();
  await load.ackedMore(200);

  const leader = await eventually('a member leads', async () => {
    const { leaderId } = await cluster.withAdmin((admin) => admin.clusterStatus());
    return cluster.placements.find((member) => member.ready.memberId === leaderId) ?? null;
  });
  await leader.kill('SIGKILL');
  await load.ackedMore(200);

  await cluster.withAdmin((admin) =>
    eventually('another member leads', async () => {
      const { leaderId } = await admin.clusterStatus();
      return leaderId !== 0 && leaderId !== leader.ready.memberId ? leaderId : null;
    }),
  );
  await cluster.withAdmin(async (admin) => {
    // The next step needs every store, and the stores reconnect to the new leader at different times.
    await eventually('the stores are connected to the new leader', async () =>
      (await admin.listStores()).every((s) => s.lastHeartbeatAgeMs >= 0) ? true : null,
    );
    await admin.createKeyspace('later', { shards: 4, wait: true });
  });
  const other = await SkerryClient.connect({ placement: cluster.placement, keyspace: 'later' });
  t.teardown(() => other.close());
  await other.set('made', 'after the failover');
  t.equal(String(await other.get('made')), 'after the failover');

  await leader.start();
  await load.ackedMore(200);
  const report = await load.stop();
  t.strictSame(report.violations, []);
  t.strictSame([...report.failures], []);
});

t.test('cached routes keep working while all placement members are down', async (t) => {
  const cluster = await clusterFor(t);
  await cluster.createKeyspace('default', { shards: 4 });
  const client = await SkerryClient.connect({ placement: cluster.placement });
  t.teardown(() => client.close());
  const load = new RegisterLoad(client, 'alone', 8);
  load.start();
  await load.ackedMore(100);
  await cluster.placements[0]?.kill('SIGKILL');
  await load.ackedMore(300);
  await cluster.placements[0]?.start();
  await load.ackedMore(100);
  const report = await load.stop();
  t.strictSame(report.violations, []);
  t.strictSame([...report.failures], []);
});
