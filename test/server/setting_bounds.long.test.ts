import { join } from 'node:path';
import t, { type Test } from 'tap';
import { placementConfigProblems, placementConfigSchema } from '../../placement/placement_config.js';
import { PlacementServer } from '../../placement/placement_server.js';
import { must } from '../../src/base/assert.js';
import { ConfigError, configKeys, resolveConfig } from '../../src/base/config/config_schema.js';
import { silentLogger } from '../../src/base/logger.js';
import { AdminClient, connect } from '../../src/client/index.js';
import { tcpNetwork } from '../../src/server/tcp_network.js';
import { storeConfigProblems, storeConfigSchema } from '../../store/store_config.js';
import { StoreServer } from '../../store/store_server.js';
import { testDirectory } from '../support/test_directory.js';
import { placementMigration } from '../../src/migration/placement/index.js';

/* Runs real servers with each numeric setting at the lowest and highest values that --check accepts. */

type Values = Record<string, unknown>;
type Server = 'store' | 'placement';

const toSources = (values: Values) => [{ values: new Map(Object.entries(values)), describe: () => 'the test' }];
const common = { data_dir: 'data', 'raft.tick_ms': 10, 'raft.leases': false };

function configureStore(values: Values) {
  const small = { disk_reserve_bytes: 0, 'raft.segment_bytes': 2 ** 20, 'engine.compression': true };
  const base = { ...common, ...small, placement: ['127.0.0.1:1'], report_interval_ms: 50 };
  return resolveConfig(storeConfigSchema, toSources({ ...base, ...values }));
}

function configurePlacement(values: Values) {
  const listeners = { members: ['1=127.0.0.1:0'], metrics_address: '', dashboard_address: '' };
  const base = { ...common, ...listeners, member_id: 1, patrol_interval_ms: 20, schedule_interval_ms: 20 };
  return resolveConfig(placementConfigSchema, toSources({ ...base, ...values }));
}

function isAccepted(server: Server, values: Values): boolean {
  try {
    const problems =
      server === 'store'
        ? storeConfigProblems(configureStore(values))
        : placementConfigProblems(configurePlacement(values));
    return problems.length === 0;
  } catch (error) {
    if (error instanceof ConfigError) return false;
    throw error;
  }
}

/** Returns the accepted positive extremes, and 0 if that is accepted, which often has its own meaning. */
function findBounds(accepts: (value: number) => boolean): { zero?: number; lowest: number; highest: number } {
  const inside = must(Array.from({ length: 32 }, (_, n) => 2 ** n).find(accepts), 'an accepted value');
  const search = (good: number, bad: number): number => {
    const middle = good + Math.trunc((bad - good) / 2);
    if (middle === good) return good;
    return accepts(middle) ? search(middle, bad) : search(good, middle);
  };
  const highest = accepts(Number.MAX_SAFE_INTEGER) ? Number.MAX_SAFE_INTEGER : search(inside, Number.MAX_SAFE_INTEGER);
  return { ...(accepts(0) ? { zero: 0 } : {}), lowest: search(inside, 0), highest };
}

/** These values ask for a very long wait, or for the refusal of writes. The server must still start. */
const notServing = new Set([
  'store: highest disk_reserve_bytes',
  'store: highest raft.tick_ms',
  'placement: highest patrol_interval_ms',
  'placement: lowest store_disconnect_ms',
  'placement: highest raft.tick_ms',
  'placement: highest raft.election_ticks',
]);

async function run(t: Test, server: Server, values: Values, serves: boolean): Promise<void> {
  const directory = testDirectory(t);
  const problems: string[] = [];
  const fatal = (error: Error): void => void problems.push(`${error.name}: ${error.message}`);
  const parts = { network: tcpNetwork, logger: silentLogger, fatal };
  const valuesOf = (one: Server): Values => ({ data_dir: join(directory, one), ...(one === server ? values : {}) });
  const opened: { close(): unknown }[] = [];
  const keep = <T extends { close(): unknown }>(one: T): T => {
    opened.unshift(one);
    return one;
  };
  // Node.js warns of a delay that it replaces with 1 ms.
  process.on('warning', fatal);
  try {
    const removed = (): void => fatal(new Error('removed'));
    const member = keep(
      new PlacementServer({
        ...parts,
        migration: placementMigration,
        config: configurePlacement(valuesOf('placement')),
        removed,
      }),
    );
    await member.start();
    if (!serves && server === 'placement') return;
    const placement = [member.address];
    await keep(new StoreServer({ ...parts, config: configureStore({ ...valuesOf('store'), placement }) })).start();
    if (!serves) return;
    await keep(await AdminClient.connect({ placement })).createKeyspace('default', { shards: 1, replicas: 1 });
    const kv = keep(await connect({ placement }));
    const value = 'v'.repeat(100_000);
    await kv.set('key', value);
    t.ok((await kv.get('key')).value === value);
  } finally {
    for (const one of opened) await one.close();
    process.off('warning', fatal);
    t.strictSame(problems, []);
  }
}

for (const server of ['store', 'placement'] as const) {
  const keys = configKeys(server === 'store' ? storeConfigSchema : placementConfigSchema);
  const runs: { group: string; serves: boolean; values: Values }[] = [];
  for (const { name } of keys.filter(({ kind }) => kind === 'number')) {
    for (const [bound, value] of Object.entries(findBounds((one) => isAccepted(server, { [name]: one })))) {
      const serves = !notServing.has(`${server}: ${bound} ${name}`);
      // The settings of a section share a run, to save time. The budget thus runs with derived caches.
      const group = serves ? `${bound} ${name.slice(0, name.indexOf('.') + 1)}*` : `${bound} ${name}`;
      const shared = runs.find((one) => one.group === group && isAccepted(server, { ...one.values, [name]: value }));
      if (shared === undefined) runs.push({ group, serves, values: { [name]: value } });
      else shared.values[name] = value;
    }
  }
  for (const { group, serves, values } of runs) {
    // The largest log segments take long to fill with zeros.
    t.test(`${server}: ${group}`, { timeout: 180_000 }, (t) => {
      t.comment(JSON.stringify(values));
      return run(t, server, values, serves);
    });
  }
}

t.test('a report interval beyond 32 bits is accepted, as in earlier releases', async (t) => {
  t.ok(isAccepted('store', { report_interval_ms: 2 ** 32 }));
});
