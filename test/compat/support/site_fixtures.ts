import assert, { deepStrictEqual as same } from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { must } from '../../../src/base/assert.js';
import { Caller, incrementOf } from '../../frontends/gateway/support.js';
import { ended } from '../../tools/cli/support/run_skerry.js';
import type { ClusterUser, Fixture } from './cluster_user.js';
import { pollCommand } from './command.js';
import { readManifest } from './releases.js';
import { assertContains } from './service_fixtures.js';
import { trustCa } from './grpc_tls.js';

async function incrementOnce({ cluster, caFile, options }: ClusterUser): Promise<unknown> {
  const closers: (() => unknown)[] = [];
  const caller = new Caller(
    { teardown: (close) => void closers.push(close) },
    must(cluster.stores[0], 'a store').address,
    {
      keyspace: 'idempotent',
      token: must(options.token, 'a token'),
      ...trustCa(caFile),
    },
  );
  try {
    const { revision, results } = await caller.write({ mutations: [incrementOf('count')], idempotencyKey: 'once' });
    return [revision, results[0]?.counter];
  } finally {
    for (const close of closers) close();
  }
}

/** The data that 6c698baf introduced. */
export const siteFixtures: readonly Fixture[] = [
  {
    name: 'the record of an idempotency key',
    notInBackup: true,
    async create(user) {
      await user.createKeyspace('idempotent');
      const response = await incrementOnce(user);
      return async (user) => same(await incrementOnce(user), response);
    },
  },
  {
    name: 'a policy with leader fallbacks, and a cluster setting',
    notInBackup: true,
    async create({ command, cluster }) {
      const file = join(cluster.dataDir, 'fallbacks.yaml');
      writeFileSync(file, 'voters: 3\nleader: [{ host: h1 }, { host: h2 }]\nnever_lead: { host: h3 }\n');
      await command.text(['keyspace', 'create', 'ranked', '--policy', file]);
      await command.text('cluster settings set limits.moves_per_store=7');
      const policy = await command.json('keyspace policy get ranked');
      return async ({ command }) => {
        assertContains(await command.json('keyspace policy get ranked'), policy);
        assert.match(await command.text('cluster settings'), /limits\.moves_per_store +7 /);
      };
    },
  },
  {
    name: 'a standby, and both sides of a switchover',
    notInBackup: true,
    async create(user) {
      const { command, cluster, caFile, options } = user;
      await user.createKeyspace('origin');
      await command.text('keyspace history set origin --retain 1h');
      await command.text('kv set --keyspace origin a b');
      const source = ['--source', cluster.placement, '--source-tls-ca', caFile, '--source-token', options.token ?? ''];
      const pair = (from: string, to: string): string[] => [...source, '--source-keyspace', from, '--keyspace', to];
      for (const standby of ['following', 'promoted']) {
        const mirror = command.start(['mirror', 'run', ...pair('origin', standby)]);
        const exit = ended(mirror);
        const hasCopy = async (): Promise<true | null> =>
          (await command.run(`kv get --keyspace ${standby} a`)).code === 0 || null;
        await pollCommand('the copy', hasCopy).finally(() => mirror.kill());
        await exit;
      }
      await command.text(['mirror', 'promote', ...pair('origin', 'promoted')]);
      return async ({ command }) => {
        for (const [keyspace, role] of Object.entries({
          origin: 'standby',
          following: 'standby',
          promoted: 'promoted',
        })) {
          assertContains(await command.json(`mirror status --keyspace ${keyspace}`), { role });
          same(await command.text(`kv get --keyspace ${keyspace} a`), 'b');
          same((await command.run(`kv set --keyspace ${keyspace} own 1`)).code === 0, role === 'promoted');
        }
      };
    },
  },
];

/** The standby's lineage, which 742047d5 introduced. It needs the keyspaces of `siteFixtures`. */
export const lineageFixture: Fixture = {
  name: 'the lineage of a standby, and its peer',
  notInBackup: true,
  async create(user) {
    const peer = await checkLineage(user);
    assert.ok(peer);
    return async (user) => assertContains(await checkLineage(user), peer);
  },
};

/** Returns the standby's peer. */
async function checkLineage({ command, root }: ClusterUser): Promise<unknown> {
  const { lineage, peer } = await pollCommand('the claim of the stopped mirror expires', async () => {
    const found = await command.json<Record<string, unknown>>('mirror status --keyspace following');
    return found['mirrorRunning'] === false ? found : null;
  });
  // The command of 0.4.0 says `verified` even if no mirror is checking the lineage.
  same(lineage, readManifest(root).version === '0.4.0' ? 'verified' : 'unchecked');
  return peer;
}
