import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { placementPort } from '../../src/tools/cli/playground/limits.js';
import { blocks } from '../support/pages.js';
import type { Projects } from './projects.js';

export const [connectExample = ''] = blocks('README.md', 'ts');

export const embeddedExample = `import { open } from 'skerry/embedded';

const kv = await open('./data');
console.log(await kv.increment('starts'));
`;

export const testingExample = `import { startCluster } from 'skerry/testing';

const cluster = await startCluster();
const kv = await cluster.connect();
await kv.set('job', 'done', { expireIn: 60_000 });
cluster.partition([1], [2, 3]);
await cluster.advance(60_000);
console.log((await kv.get('job')).value);
await cluster.stop();
`;

/**
 * Writes these programs and the examples of the guide into a project. Only the address differs from the printed
 * text, because the playground moves to another port if its own is taken.
 */
export function writeExamples(directory: string): void {
  const [openingExample = '', orderExample = ''] = blocks('docs/guide.md', 'ts');
  const useAddress = (code: string): string =>
    code.replace(`'127.0.0.1:${placementPort}'`, 'process.env.SKERRY_PLACEMENT');
  writeFileSync(join(directory, 'try.mjs'), useAddress(connectExample));
  writeFileSync(join(directory, 'first.mjs'), openingExample);
  writeFileSync(join(directory, 'order.mjs'), useAddress(orderExample));
  writeFileSync(join(directory, 'embedded.mjs'), embeddedExample);
  writeFileSync(join(directory, 'testing.mjs'), testingExample);
}

/** Runs the examples in a project, the first against a playground that `launcher` (such as npx) starts. */
export async function checkExamples(
  t: Test,
  projects: Projects,
  directory: string,
  launcher: readonly string[],
): Promise<void> {
  writeExamples(directory);
  const [program = '', ...args] = launcher;
  const playground = [...args, 'skerry', 'playground', '--stores', '1', '--exec', 'node try.mjs'];
  const printed = await projects.succeeds(t, directory, program, playground, { NO_COLOR: '1' });
  t.match(printed, /^1n$/m);
  t.match(printed, /See it live in a browser/, 'the dashboard is part of the package');
  t.equal(await projects.succeeds(t, directory, process.execPath, ['testing.mjs'], { NO_COLOR: '1' }), 'null\n');
  t.match(await projects.succeeds(t, directory, process.execPath, ['embedded.mjs'], { NO_COLOR: '1' }), /^\d+n\n$/);
}
