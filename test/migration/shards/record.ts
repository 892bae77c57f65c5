import { deepStrictEqual } from 'node:assert';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { LogAuthor } from './log_author.js';
import { listLogs, writeLog } from './recorded_log.js';
import { type Build, replay } from './replayed_store.js';
import { scenarios } from './scenarios.js';

/*
 * `node dist/test/migration/shards/record.js CHECKOUT` records the scenarios that have no log yet. CHECKOUT is a built
 * checkout of release 0.7.0, whose state machine computes the digests. Never record a log again to make a test pass:
 * replicas of both releases apply one log, so they would diverge.
 */

const modules = [
  'src/consensus/host/turn/apply_pass.js',
  'store/expiry/ttl_index.js',
  'store/shard/merge_rules.js',
  'store/shard/shard_state.js',
  'store/shard/shard_state_machine.js',
  'store/transactions/lock_table.js',
];

const [checkout] = process.argv.slice(2);
if (checkout === undefined) throw new Error('usage: record.js CHECKOUT, where CHECKOUT is a built release');
const urls = modules.map((file) => pathToFileURL(join(resolve(checkout), 'dist', file)).href);
const build = Object.assign({}, ...(await Promise.all(urls.map((url) => import(url) as Promise<object>)))) as Build;
const recorded = new Set(listLogs());
for (const { name, write } of scenarios.filter((one) => !recorded.has(one.name))) {
  const log = new LogAuthor(build);
  await write(log);
  const digests = await replay(build, log.events, 'current');
  deepStrictEqual(await replay(build, log.events, 'lagging'), digests, `the release's replicas diverge in ${name}`);
  writeLog(name, { events: log.events, digests });
  process.stdout.write(`${name}: ${log.events.length} events\n`);
}
