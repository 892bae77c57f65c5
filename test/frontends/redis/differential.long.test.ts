import t from 'tap';
import { commands } from '../../../src/frontends/redis/commands/index.js';
import { listSeeds } from '../../support/seeds.js';
import { compare, describeDifference, listCommands, shrink } from './differential/comparison.js';
import { generateEpisode, type Scale } from './differential/episodes.js';
import { startSingleStore } from './differential/single_store.js';
import { families, genericTemplates } from './differential/templates.js';
import { skipWithoutValkey, startValkey } from './valkey_server.js';

/**
 * Sends the same random commands to Skerry and to Valkey, and compares the replies and the resulting data.
 * SEED and SEED_COUNT select other seeds, and `FAMILY=zset` one family of commands. The test needs
 * valkey-server on the PATH.
 *
 * A seed runs several episodes for each family (differential/episodes.ts). An episode fills two keys and sends
 * commands, transactions and scripts, in RESP2 or RESP3, pipelined or one by one. Some arguments are boundary
 * values, and some commands are malformed. A failure prints the two replies, and then the commands that remain
 * after those that do not matter have been removed. These files in differential/ define the comparison:
 *
 *   templates.ts     the syntax of each command; a new command must be added there
 *   arguments.ts     the usual and the boundary values of each kind of argument
 *   unspecified.ts   what is not compared: unspecified orders, random choices, and times
 *   intended.ts      the intended differences
 */
const seeds = listSeeds(1);
const chosenFamilies = process.env['FAMILY']?.split(',') ?? Object.keys(families);
const skip = skipWithoutValkey('the agreement of the Redis commands with Valkey');

const scales: readonly Scale[] = [...Array<Scale>(5).fill('small'), 'medium', 'large'];

t.setTimeout(500_000 * seeds.length);

t.test('every command on keys has a template', async (t) => {
  const templates = [...genericTemplates, ...Object.values(families).flatMap((family) => family.templates)];
  const words = new Set(templates.join(' ').match(/\w+/g));
  // The first is an alias of RESTORE. The others describe the memory layout, which is Skerry's own.
  t.strictSame(
    Object.keys(commands).filter((name) => !words.has(name)),
    ['RESTORE-ASKING', 'OBJECT', 'MEMORY'],
  );
});

t.test('random commands have the same replies and effects as in Valkey', { skip }, async (t) => {
  const valkey = await startValkey();
  t.teardown(() => valkey.stop());
  const skerry = await startSingleStore();
  t.teardown(() => skerry.stop());
  const ports = { valkey: valkey.port, skerry: skerry.port };
  for (const seed of seeds) {
    for (const family of chosenFamilies) {
      for (const [at, scale] of scales.entries()) {
        // The commands of this family do not depend on the size of a key.
        if (family === 'lua' && scale === 'large') continue;
        const name = `SEED=${seed} FAMILY=${family}, episode ${at} (${scale})`;
        const episodeSeed = (seed * 100 + Object.keys(families).indexOf(family)) * 100 + at;
        const failure = await compare(ports, generateEpisode(episodeSeed, family, scale)).catch((error: unknown) => {
          throw new Error(`${name}: ${String(error)}`, { cause: error });
        });
        if (failure === null) t.pass(name);
        else {
          // The shortening takes a while, so the difference is reported first.
          const summary = `${name}: ${describeDifference(failure).join(' ')}`;
          t.comment(summary);
          t.fail(summary, { commands: listCommands(await shrink(ports, failure)) });
        }
      }
    }
  }
});
