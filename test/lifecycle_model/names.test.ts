import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import * as decisions from '../../src/model/shard_lifecycle.js';
import * as mergeRules from '../../store/shard/merge_rules.js';
import { modelDirectory } from './spin.js';

function findAll(file: string, pattern: RegExp): string[] {
  const text = readFileSync(join(modelDirectory, file), 'utf8');
  return [...text.matchAll(pattern)].map(([, name = '']) => name);
}

const listDefinitions = (file: string): string[] => findAll(file, /^(?:#define|inline) (\w+)/gm);

t.test('the model and the code have the same decisions', async (t) => {
  t.strictSame(listDefinitions('shard_lifecycle.pml').sort(), Object.keys(decisions).sort());
});

t.test('the model and the code have the same merge rules', async (t) => {
  const defined = ['shard_logs.pml', 'merge_outcome.pml'].flatMap(listDefinitions);
  for (const name of ['prepareMerge', 'commitMerge', 'forbidMerge', 'rollbackMerge', 'isMergeAborted']) {
    t.ok(name in mergeRules, `the code has ${name}`);
    t.ok(defined.includes(name), `the model has ${name}`);
  }
});

// Spin would ignore a misspelled switch.
t.test('the cases name only existing switches, and omit every rule', async (t) => {
  const defined = listDefinitions('switches.pml');
  const used = readdirSync(modelDirectory)
    .filter((file) => file.endsWith('.long.test.ts'))
    .flatMap((file) => findAll(file, /'([A-Z_]+)'/g));
  const unknown = used.filter((name) => !defined.includes(name));
  const untested = defined.filter((name) => name.startsWith('WITHOUT_') && !used.includes(name));
  t.strictSame({ unknown, untested }, { unknown: [], untested: [] });
});
