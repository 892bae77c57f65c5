import { readFileSync } from 'node:fs';
import t from 'tap';
import { retryTable } from '../../src/client/core/router/retry_table.js';

/** Compares the errors that users can receive with those that docs/errors.md explains. */

const page = readFileSync('docs/errors.md', 'utf8');
const section = /^## Codes$(.*?)^## /ms.exec(page)?.[1] ?? '';
const explained = [...section.matchAll(/^\| `([A-Z_]+)` /gm)].map(([, code = '']) => code);

t.test('the manual explains every error code, each once', async (t) => {
  const union = /^export type SkerryErrorCode =(.*?);/ms.exec(readFileSync('src/client/errors.ts', 'utf8'))?.[1] ?? '';
  const codes = [...union.matchAll(/'([A-Z_]+)'/g)].map(([, code = '']) => code);
  t.ok(codes.length > 20, 'the pattern finds the codes');
  t.strictSame([...explained].sort(), [...codes].sort());
});

t.test('every server error maps to a code in the manual', async (t) => {
  for (const [kind, { code }] of Object.entries(retryTable)) t.ok(explained.includes(code), kind);
});
