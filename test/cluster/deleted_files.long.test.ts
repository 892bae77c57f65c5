import { copyFileSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { connect, SkerryError } from '../../src/client/index.js';
import { assertMatch } from '../support/assertions.js';
import { clusterFor, eventually } from './support.js';

function listLogs(directory: string): string[] {
  return readdirSync(directory).flatMap((name) => (name.endsWith('.log') ? [join(directory, name)] : []));
}

function replaceWithCopy(path: string): void {
  copyFileSync(path, `${path}.copy`);
  renameSync(`${path}.copy`, path);
}

const cases: readonly (readonly [string, 'stores' | 'placements', (directory: string) => void, RegExp])[] = [
  [
    'its Raft log is deleted',
    'stores',
    (directory) => listLogs(join(directory, 'raftlog')).forEach((path) => rmSync(path)),
    /raftlog\/\d+\.log was deleted/,
  ],
  [
    'the WAL of its engine is deleted',
    'stores',
    (directory) => listLogs(join(directory, 'engine')).forEach((path) => rmSync(path)),
    /engine\/\d+\.log was deleted/,
  ],
  [
    'its directory is moved',
    'stores',
    (directory) => renameSync(directory, `${directory}.old`),
    /was deleted or moved/,
  ],
  [
    'its identity is deleted',
    'placements',
    (directory) => rmSync(join(directory, 'identity.json')),
    /identity\.json was deleted/,
  ],
  [
    'the WAL of its engine is replaced',
    'placements',
    (directory) => listLogs(join(directory, 'engine')).forEach(replaceWithCopy),
    /engine\/\d+\.log was replaced/,
  ],
];

for (const [name, kind, damage, message] of cases) {
  await t.test(`${kind === 'stores' ? 'a store' : 'a placement member'} exits if ${name}`, async (t) => {
    const cluster = await clusterFor(t, { stores: 1, placements: 1 });
    await cluster.createKeyspace('default');
    await using kv = await connect({ ...cluster.connection, timeoutMs: 1_000 });
    await kv.set('before', 1);
    const server = must(cluster[kind][0], 'a server');
    damage(join(cluster.dataDir, server.name));
    await eventually('the server has exited', async () => {
      await kv.set('after', 1).catch((error: unknown) => {
        if (!(error instanceof SkerryError)) throw error;
      });
      return server.running ? null : true;
    });
    const output = await eventually('the log is written', () => {
      const text = readFileSync(server.logFile, 'utf8');
      return text.includes('Deleted files') ? text : null;
    });
    assertMatch(t, output, message);
  });
}
