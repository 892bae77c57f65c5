import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';

/* Checks the statements about dependencies in docs/platforms.md. */

const read = (path: string): string => readFileSync(join(packageRoot, path), 'utf8');
const allowed = new Set(['MIT', 'ISC', '0BSD', 'BSD-3-Clause', 'Apache-2.0']);

/** An SPDX expression without inner brackets. */
function isAllowed(expression: string): boolean {
  const choices = expression.replace(/^\((.*)\)$/, '$1').split(' OR ');
  return choices.some((choice) => choice.split(' AND ').every((licence) => allowed.has(licence)));
}

t.test('all runtime dependencies have permissive licences', async (t) => {
  const { packages } = JSON.parse(read('package-lock.json')) as {
    packages: Record<string, { dev?: boolean; license?: string }>;
  };
  const others = Object.entries(packages).filter(([, { dev, license }]) => dev !== true && !isAllowed(license ?? ''));
  t.strictSame(
    others.map(([path]) => path),
    ['node_modules/simple-lru-cache'],
    'but for one that does not name it',
  );
  t.match(read('node_modules/simple-lru-cache/LICENSE'), /Permission is hereby granted, free of charge/);
});
