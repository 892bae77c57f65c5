import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { LogAuthor } from './log_author.js';
import { listLogs, writeLog } from './recorded_log.js';
import { type LoadMachine, replay } from './replayed_member.js';
import { scenarios } from './scenarios.js';

/*
 * `node dist/test/migration/placement/record.js CHECKOUT` records the scenarios that have no log yet. CHECKOUT is a
 * built checkout of release 0.7.0, whose state machine computes the digests. Never record a log again to make a test
 * pass: members of both releases apply one log, so they would diverge.
 */

const [checkout] = process.argv.slice(2);
if (checkout === undefined) throw new Error('usage: record.js CHECKOUT, where CHECKOUT is a built release');
const url = pathToFileURL(join(resolve(checkout), 'dist/placement/group/placement_state_machine.js')).href;
const release = (await import(url)) as { readonly PlacementStateMachine: { readonly load: LoadMachine } };
const load: LoadMachine = (engine) => release.PlacementStateMachine.load(engine);
const recorded = new Set(listLogs());
for (const { name, write } of scenarios.filter((one) => !recorded.has(one.name))) {
  const log = new LogAuthor((await load(new MemoryEngine())).state);
  write(log);
  writeLog(name, { parts: log.parts, digests: await replay(load, log.parts) });
  process.stdout.write(`${name}: ${log.parts.flat().length} commands\n`);
}
