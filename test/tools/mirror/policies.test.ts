import t from 'tap';
import { parsePolicy } from '../../../src/tools/cli/placement_policy.js';
import { assertRejects } from '../../support/assertions.js';
import { clusterFor } from '../backup/support/backup_rig.js';
import { logged, Pair, retainMs, type Site, withReason } from './support/mirror_rig.js';

const policy = parsePolicy('{ voters: 1, on: { region: eu } }');
const startIn = (region: string, keyspace = {}): Promise<Site> => clusterFor(t, { labels: [{ region }], keyspace });
const [source, near, far] = [await startIn('eu', { policy }), await startIn('eu'), await startIn('us')];
await source.saved.admin.createKeyspace('patients', { policy, wait: true });

// The clusters of the standbys have an unused keyspace `default`.
for (const name of ['patients', 'default']) {
  t.test(`the standby of the confined keyspace ${name} leaves its region only on request`, async (t) => {
    const [inside, abroad] = [new Pair(t, source, near, name), new Pair(t, source, far, name)];
    await inside.with(source, (client) => client.history.setRetention(retainMs));
    await inside.sync();
    t.strictSame((await near.saved.admin.getKeyspacePolicy(name)).votersOn, policy.votersOn);

    await assertRejects(t, abroad.start().ended, withReason('POLICY_NOT_MET'));
    const mirror = abroad.start({ readSourcePolicy: undefined });
    await logged(mirror, /following/);
    await mirror.stop();
    t.strictSame((await far.saved.admin.getKeyspacePolicy(name)).votersOn, []);
  });
}
