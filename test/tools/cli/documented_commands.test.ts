import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import t from 'tap';
import { program } from '../../../src/tools/cli/main.js';
import { packageRoot } from '../../../src/base/package_root.js';

/* Checks that the commands and flags quoted in docs and messages still exist. */

function filesBelow(folder: string, ending: string): string[] {
  const names = readdirSync(join(packageRoot, folder), { recursive: true, encoding: 'utf8' });
  return names.filter((name) => name.endsWith(ending)).map((name) => join(folder, name));
}

const files = [
  ...['README.md', 'deploy/README.md', 'deploy/helm/templates/store.yaml', 'deploy/prometheus/alerts.yml'],
  ...filesBelow('docs', '.md'),
  ...['src', 'store', 'placement'].flatMap((folder) => filesBelow(folder, '.ts')),
];

/** Returns the problem with a possibly incomplete command line, or null if there is none. */
function problemOf(root: Command, line: string): string | null {
  let command = root;
  for (const word of line.split(' ').slice(1)) {
    if (/^--[a-z]/.test(word)) {
      const flag = word.replace(/=.*/, '');
      const known = [...command.options, ...root.options].some(({ long }) => long === flag);
      if (!known && flag !== '--help') return `${command.name()} has no ${flag}`;
    } else if (command.commands.length > 0) {
      const next = command.commands.find((one) => one.name() === word);
      if (next === undefined) return /^[a-z-]+$/.test(word) ? `${command.name()} has no command ${word}` : null;
      command = next;
    }
  }
  return null;
}

t.test('every documented command exists', async (t) => {
  const root = await program(false);
  const nouns = root.commands.map((command) => command.name()).join('|');
  // Match up to the end of the line, the code span or the clause.
  const lines = new RegExp(`\\bskerry(?:\\.js)? (?:--[a-z]+ \\d+ )?(?:${nouns}) [^\`'"\\n;|,()#]*`, 'g');
  let found = 0;
  for (const file of files) {
    for (const [line] of readFileSync(join(packageRoot, file), 'utf8').matchAll(lines)) {
      found++;
      const problem = problemOf(root, line.replace(/ --timeout \d+/, '').trim());
      if (problem !== null) t.fail(`${file}: "${line}": ${problem}`);
    }
  }
  t.ok(found > 150, `the pattern finds them: ${found}`);
});
