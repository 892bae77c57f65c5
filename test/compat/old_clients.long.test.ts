import t from 'tap';
import { connect } from '../../src/client/index.js';
import { clusterFor } from '../cluster/support.js';
import { assertRejects } from '../support/assertions.js';
import { buildRelease, importEntry, requiresRelease } from './support/releases.js';

const cluster = await clusterFor(t, { stores: 1 });
await cluster.createKeyspace('default', { shards: 1, replicas: 1 });
const options = { ...cluster.connection, keyspace: 'default', timeoutMs: 60_000 };
const kv = await connect(options);
t.teardown(() => kv.close());
await kv.set('key', 'value');

// These clients announce no wire version, and the first would take the header of a row for a part of its value.
for (const release of ['45cd09f', '4643a14e'] as const) {
  t.test(`the client of ${release} is refused, with the remedy`, requiresRelease(release), async (t) => {
    const old = await (await importEntry(await buildRelease(release))).SkerryClient.connect(options);
    t.teardown(() => old.close());
    await assertRejects(t, old.get('key'), /this client is too old: upgrade it/);
    await assertRejects(t, old.set('key', 'changed'), /this client is too old: upgrade it/);
    t.equal((await kv.get('key')).value, 'value');
  });
}
