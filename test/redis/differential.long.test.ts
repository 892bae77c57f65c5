import t from 'tap';
import { commands } from '../../src/redis/commands/index.js';
import { compare, describe, shrink } from './differential/comparison.js';
import { generateEpisode, type Scale } from './differential/episodes.js';
import { startSingleStore } from './differential/single_store.js';
import { families, genericTemplates } from './differential/templates.js';
import { skipWithoutValkey, startValkey } from './valkey_server.js';

/**
 * Sends the same random commands to Skerry and to Valkey, and compares the replies and the resulting data.
 * `SEEDS=7` or `SEEDS=1..50` selects other seeds, and `FAMILY=zset` one family of commands.
 */
const [firstSeed = 1, lastSeed = firstSeed] = (process.env['SEEDS'] ?? '1').split('..').map(Number);
const chosenFamilies = process.env['FAMILY']?.split(',') ?? Object.keys(families);
const skip = skipWithoutValkey('the agreement of the Redis commands with Valkey');

/**
 * One family of each collection type. Large episodes are slow, so the others have them only on even seeds.
 */
const alwaysLarge = ['hash', 'list', 'set', 'zset', 'group'];

function scalesFor(seed: number, family: string): Scale[] {
  const hasLarge = seed % 2 === 0 || alwaysLarge.includes(family);
  return [...Array<Scale>(5).fill('small'), 'medium', ...(hasLarge ? (['large'] as const) : [])];
}

t.setTimeout(500_000 * (lastSeed - firstSeed + 1));

t.test('every command on keys has a template', async (t) => {
  const templates = [...genericTemplates, ...Object.values(families).flatMap((family) => family.templates)];
  const words = new Set(templates.join(' ').match(/\w+/g));
  // The first is an alias of RESTORE. The others describe the memory layout, which is Skerry's own.
  t.same(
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
  for (let seed = firstSeed; seed <= lastSeed; seed++) {
    for (const family of chosenFamilies) {
      let report: string[] = [];
      for (const [at, scale] of scalesFor(seed, family).entries()) {
        const episodeSeed = (seed * 100 + Object.keys(families).indexOf(family)) * 100 + at;
        const failure = await compare(ports, generateEpisode(episodeSeed, family, scale));
        if (failure === null) continue;
        report = describe(await shrink(ports, failure));
        break;
      }
      t.ok(report.length === 0, `SEEDS=${seed} FAMILY=${family}`, { report });
    }
  }
});
