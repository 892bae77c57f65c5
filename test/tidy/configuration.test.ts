import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import t from 'tap';

t.test('docs/configuration.md matches the configuration schemas', async (t) => {
  const generated = execFileSync(process.execPath, ['scripts/configuration_page.js', '--print'], { encoding: 'utf8' });
  t.equal(readFileSync('docs/configuration.md', 'utf8'), generated, 'update it with `npm run docs:configuration`');
});
