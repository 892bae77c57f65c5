import { readdirSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { join, resolve } from 'node:path';
import t from 'tap';
import { callRequirements } from '../../src/access/call_requirements.js';

t.test('the authorization table lists exactly the methods of all services', async (t) => {
  const folder = 'dist/src/gen/skerry/v1';
  const paths: string[] = [];
  for (const file of readdirSync(folder).filter((name) => name.endsWith('.js'))) {
    const content = (await import(pathToFileURL(resolve(join(folder, file))).href)) as Record<string, unknown>;
    for (const [name, service] of Object.entries(content)) {
      if (!name.endsWith('Service') || typeof service !== 'object' || service === null) continue;
      paths.push(...Object.values(service as Record<string, { path: string }>).map(({ path }) => path));
    }
  }
  t.ok(paths.length > 50, 'the services are found');
  t.strictSame([...callRequirements.keys()].sort(), paths.sort());
});
