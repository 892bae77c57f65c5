import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { markReached, observeMarks } from '../../src/base/coverage_marks.js';
import { markNames } from './marks.js';

void t.test('every listed mark occurs once in the product, and no other mark does', (t) => {
  const calls = ['src', 'store', 'placement']
    .flatMap((folder) => readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((file) => join(folder, file)))
    .filter((file) => file.endsWith('.ts'))
    .flatMap((file) => [...readFileSync(file, 'utf8').matchAll(/(?<!function )markReached\(([^)]*)\)/g)]);
  t.strictSame(calls.map(([, argument]) => argument).sort(), markNames.map((name) => `'${name}'`).sort());
  t.end();
});

void t.test('an observer receives marks until it is removed', (t) => {
  const seen: string[] = [];
  markReached('before');
  observeMarks((name) => seen.push(name));
  markReached('during');
  observeMarks(null);
  markReached('after');
  t.strictSame(seen, ['during']);
  t.end();
});
