import { existsSync, readFileSync } from 'node:fs';
import t from 'tap';
import { assertMatch } from '../support/assertions.js';
import { applyEdit } from './mutant.js';
import { patches } from '../sim/ageing/load_hook.js';
import { simMutants } from '../sim/mutants/mutants.js';
import { mutants } from './table.js';

/* Checks that the mutants match the sources. `npm run mutants` and `npm run sim -- --mutants` run them. */

void t.test('the search text of every mutant occurs exactly once in its source file', (t) => {
  for (const mutant of mutants) {
    for (const edit of mutant.edits) {
      const result = applyEdit(readFileSync(edit.file, 'utf8'), edit);
      if ('problem' in result) t.fail(`${mutant.name}: ${result.problem} (adapt test/mutants to the new source)`);
      else t.not(edit.find, edit.replace, mutant.name);
    }
  }
  t.end();
});

void t.test('the search text of every simulator mutant occurs exactly once in its compiled file', (t) => {
  for (const mutant of simMutants) {
    const result = applyEdit(readFileSync(new URL(`../../${mutant.file}`, import.meta.url), 'utf8'), mutant);
    if ('problem' in result) t.fail(`${mutant.name}: ${result.problem} (adapt test/sim/mutants to the new source)`);
    else t.not(mutant.find, mutant.replace, mutant.name);
  }
  t.end();
});

void t.test('the text of every limit and counter that the simulator changes occurs in its compiled file', (t) => {
  const isStale = ({ file, find }: (typeof patches)[number]): boolean =>
    !readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8').includes(find);
  t.strictSame(patches.filter(isStale), [], 'adapt test/sim/ageing to the new source');
  t.end();
});

void t.test('every mutant has a unique name and refers to existing tests', (t) => {
  const names = mutants.map((m) => m.name);
  t.equal(new Set(names).size, names.length);
  for (const mutant of mutants) {
    t.match(mutant.name, /^[a-z]+(-[a-z]+)*$/);
    for (const test of mutant.killedBy) t.ok(existsSync(`test/${test}.test.ts`), `${mutant.name}: ${test}`);
  }
  t.end();
});

void t.test('a missing or ambiguous search text is reported', (t) => {
  const edit = { file: 'x.ts', find: 'a b', replace: 'c' };
  t.strictSame(applyEdit('1 a b 2', edit), { text: '1 c 2' });
  assertMatch(t, applyEdit('nothing', edit), { problem: /0 times in x\.ts, not once/ });
  assertMatch(t, applyEdit('a b a b', edit), { problem: /2 times in x\.ts, not once/ });
  t.end();
});
