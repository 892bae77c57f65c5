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

/** Large episodes take minutes, so they run only with `LARGE=1`. */
const scales: readonly Scale[] = [
  ...Array<Scale>(5).fill('small'),
  'medium',
  ...(process.env['LARGE'] === '1' ? (['large'] as const) : []),
];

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
      for (const [at, scale] of scales.entries()) {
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
