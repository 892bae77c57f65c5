import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { renderGuarantees } from './page.js';

t.test('the manual shows the table of the contract', async (t) => {
  const page = readFileSync(join(packageRoot, 'docs/guarantees.md'), 'utf8');
  const shown = page.slice(page.indexOf('| Guarantee'), page.indexOf('\n\n### What the rows mean'));
  // Prettier pads the cells.
  t.equal(shown.replace(/ +/g, ' ').replace(/-{2,}/g, '-'), renderGuarantees());
});
