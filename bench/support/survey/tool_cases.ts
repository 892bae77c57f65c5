import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pause } from '../bench_cluster.js';
import { callMany, fillPrefix, type SurveyCase, surveyValue } from './case.js';
import { oncePerSystem, type SurveyedSystem } from './system.js';

const program = 'bin/skerry.js';
const mirrorPollMs = 100;

const getFilledKeyspace = oncePerSystem(async (system, size) => {
  const created = await system.newKeyspace({ hasHistory: true });
  await fillPrefix(created.kv, 'row', size);
  return created;
});

function newPath(system: SurveyedSystem): string {
  return join(system.directory, system.newName());
}

/** Times one run of the `skerry` command on `size` entries. */
function command(name: string, prepareArgs: (system: SurveyedSystem, size: number) => Promise<string[]>): SurveyCase {
  const prepare: SurveyCase['prepare'] = async (system, size) => {
    const args = await prepareArgs(system, size);
    return () => system.runNode(program, ...args).then(() => size);
  };
  return { name: `tools: ${name}`, size: 5_000, prepare };
}

function starting(name: string, listArgs: (system: SurveyedSystem) => string[]): SurveyCase {
  const prepare: SurveyCase['prepare'] = (system, runs) => () =>
    callMany(runs, 1, () => system.runNode(...listArgs(system)));
  return { name: `start: ${name}`, size: 3, isFixed: true, prepare };
}

function evaluating(code: string): string[] {
  return ['--input-type=module', '-e', code];
}

/** Starts a mirror into a new keyspace of the same cluster. */
async function startMirror(
  system: SurveyedSystem,
  source: Awaited<ReturnType<SurveyedSystem['newKeyspace']>>,
): Promise<AsyncDisposable & { catchUp(): Promise<void> }> {
  const standby = await system.newKeyspace();
  const from = ['--source', system.cluster.placement, '--source-keyspace', source.keyspace];
  const mirror = system.startCommand(process.execPath, [
    program,
    'mirror',
    'run',
    ...from,
    '--keyspace',
    standby.keyspace,
  ]);
  const catchUp = async (): Promise<void> => {
    const mark = system.newName();
    await source.kv.set('mark', mark);
    // The standby rejects reads until its first copy is complete.
    while ((await standby.kv.get('mark').catch(() => null))?.value !== mark) {
      const ended = await Promise.race([mirror.ended, pause(mirrorPollMs)]);
      if (ended !== undefined) throw new Error(`the mirror has exited: ${ended.output}`);
    }
  };
  return { ...mirror, catchUp };
}

export const toolCases: readonly SurveyCase[] = [
  starting('an empty Node.js program', () => evaluating('')),
  starting("import 'skerry'", () => evaluating("import 'skerry'")),
  starting('skerry --version', () => [program, '--version']),
  starting('skerry kv get', () => [program, 'kv', 'get', 'greeting']),
  starting('open(), put and close', (system) => {
    const opening = `const kv = await open(${JSON.stringify(newPath(system))})`;
    return evaluating(`import { open } from 'skerry/embedded'; ${opening}; await kv.set('a', 1); await kv.close()`);
  }),
  command('import', async (system, size) => {
    const file = newPath(system);
    const lines = Array.from({ length: size }, (_, at) => JSON.stringify({ key: `row/${at}`, value: surveyValue }));
    writeFileSync(file, lines.join('\n'));
    return ['kv', 'import', '--keyspace', (await system.newKeyspace()).keyspace, file];
  }),
  command('export', async (system, size) => {
    const { keyspace } = await getFilledKeyspace(system, size);
    return ['kv', 'export', '--keyspace', keyspace, newPath(system)];
  }),
  command('backup', async (system, size) => {
    const { keyspace } = await getFilledKeyspace(system, size);
    return ['backup', 'create', '--keyspace', keyspace, '--to', newPath(system)];
  }),
  command('restore', async (system, size) => {
    const [{ keyspace }, backup] = [await getFilledKeyspace(system, size), newPath(system)];
    await system.runNode(program, 'backup', 'create', '--keyspace', keyspace, '--to', backup);
    return ['backup', 'restore', '--from', backup, '--keyspace', keyspace, '--as', system.newName()];
  }),
  {
    name: 'tools: first copy of a mirror',
    size: 5_000,
    prepare: async (system, size) => {
      const source = await getFilledKeyspace(system, size);
      return async () => {
        await using mirror = await startMirror(system, source);
        await mirror.catchUp();
        return size;
      };
    },
  },
  {
    name: 'tools: a put and its mirroring',
    size: 2_000,
    prepare: async (system, size) => {
      const source = await system.newKeyspace({ hasHistory: true });
      const started = await startMirror(system, source);
      await started.catchUp();
      return async () => {
        await using mirror = started;
        await callMany(size, 64, (at) => source.kv.set(['row', at], surveyValue));
        await mirror.catchUp();
        return size;
      };
    },
  },
  {
    name: 'tools: a new keyspace, per shard',
    size: 16,
    prepare: (system, shards) => async () => {
      await system.cluster.withAdmin((admin) => admin.createKeyspace(system.newName(), { shards, wait: true }));
      return shards;
    },
  },
];
