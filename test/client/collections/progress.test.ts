import t from 'tap';
import { connect } from '../../../src/client/index.js';
import { SimWorld } from '../support/sim_world.js';

/* Builds and verifications finish, however the documents change meanwhile. All times are virtual. */

const world = await SimWorld.startSingle();
world.cluster.net.setConditions(0, 0, 2);
const options = { key: 'id', indexes: { byTeam: { on: ['team'] } } } as const;

await world.test(t, 'a pass does not chase the documents that are appended', async (t, kv) => {
  const events = await kv.collection('appended', { ...options, build: false });
  await using other = await connect(world.options());
  const writer = await other.collection('appended', { key: 'id' });
  const writes = [writer.set({ id: 0, team: 'a' })];
  await writes[0];
  const timer = world.newProcess().every(2, () => writes.push(writer.set({ id: writes.length, team: 'a' })));
  const abort = new AbortController();
  world.clock.addTimer(1_000, () => abort.abort());
  await t.resolves(events.build({ signal: abort.signal }).then(() => events.verify({ signal: abort.signal })));
  timer.cancel();
  await Promise.all(writes);
  t.equal(await events.index('byTeam').count(), writes.length);
});

await world.test(t, 'a build overtakes the expiry of the oldest documents', async (t, kv) => {
  const ids = Array.from({ length: 700 }, (_, id) => id);
  await Promise.all(ids.map((id) => kv.set(['expiring', id], { id, team: 'a' }, { expireIn: 1 + 2 * id })));
  const sessions = await kv.collection('expiring', { ...options, timeoutMs: 300 });
  t.ok((await sessions.index('byTeam').count()) > 300);
});

await world.test(t, 'a reader continues with an index that was dropped and built again', async (t, kv) => {
  const unique = { key: 'id', indexes: { byTeam: { on: ['team'], unique: true } } } as const;
  const open = () => kv.collection('rebuilt', unique);
  const [other, lister, getter] = [await open(), await open(), await open()];
  await other.set({ id: 1, team: 'a' });
  await other.dropIndex('byTeam');
  await open();
  t.equal(await lister.index('byTeam').count(), 1);
  t.strictSame((await getter.index('byTeam').get(['a'])).key, [1]);
});

const hashed = await SimWorld.startSingle({ hash: true, shards: 2 });
await hashed.test(t, 'an index of a hash keyspace is built and dropped', async (t, kv) => {
  await Promise.all(Array.from({ length: 210 }, (_, id) => kv.set(['users', id], { id, team: 'a' })));
  const users = await kv.collection('users', options);
  t.equal(await users.index('byTeam').count({ fullScan: true }), 210);
  t.ok(await users.dropIndex('byTeam'));
  t.equal(await kv.count({ prefix: ['users#indexes'], fullScan: true }), 1);
});
