import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { createFileRegistry, fromBinary, fromJsonString } from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { Command } from 'commander';
import t from 'tap';
import { placementConfigSchema } from '../../placement/placement_config.js';
import type { ConfigObject } from '../../src/base/config/config_schema.js';
import { addConfigFlags, loadConfig } from '../../src/base/config/load_config.js';
import { packageVersion } from '../../src/base/package_root.js';
import { program } from '../../src/tools/cli/main.js';
import { storeConfigSchema } from '../../store/store_config.js';
import { assertMatch } from '../support/assertions.js';
import { blocks, manualPages } from '../support/pages.js';
import { splitCommands } from '../support/shell_commands.js';

/* Gives each command in the manual's shell examples to the parser that would read it. No command runs. */

const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, readFileSync('proto/descriptors.binpb')));
const { scripts } = JSON.parse(readFileSync('package.json', 'utf8')) as { scripts: Record<string, string> };
const placeholders = new Map(
  Object.entries({ SHARD: '1', STORE: '2', ID: '3', 'HOST:PORT': 'host:1', BACKUP_REVISION: '000000060a2418b49078' }),
);
/** For these programs of others, only the shell's syntax is checked. */
const foreign = [
  'alias',
  'cat',
  'deno',
  'grep',
  'jobs',
  'kill',
  'kubectl',
  'openssl',
  'redis-cli',
  'rm',
  'ssh',
  'umask',
  'wait',
];

function listCommands(command: Command): Command[] {
  return [command, ...command.commands.flatMap(listCommands)];
}

const variables = listCommands(await program(false)).flatMap(({ options }) => options.map(({ envVar }) => envVar));

async function checkSkerry(args: readonly string[]): Promise<void> {
  const parsed = new Error('the arguments are valid');
  const root = (await program(true, args[0])).hook('preAction', () => {
    throw parsed;
  });
  await root.parseAsync(args, { from: 'user' }).catch((error: unknown) => {
    if (error !== parsed) throw error;
  });
}

function checkServer(schema: ConfigObject, args: readonly string[]): void {
  const command = new Command().exitOverride().configureOutput({ writeErr: () => undefined });
  addConfigFlags(command, schema);
  const { config, ...flags } = command.parse(args, { from: 'user' }).opts<Record<string, unknown>>();
  const fromFile = config === undefined ? {} : { dataDir: 'data', address: '127.0.0.1:1', placement: '127.0.0.1:2' };
  loadConfig({ schema, environmentPrefix: 'SKERRY_', environment: {}, flags: { ...fromFile, ...flags } });
}

function checkGrpcurl(args: readonly string[]): void {
  const { values, positionals } = parseArgs({
    args: args.filter((arg) => arg !== '-plaintext'),
    options: { d: { type: 'string', default: '{}' }, H: { type: 'string' } },
    allowPositionals: true,
  });
  const [service = '', name] = positionals[1]?.split('/') ?? [];
  const method = registry.getService(service)?.methods.find((one) => one.name === name);
  assert(method !== undefined, 'unknown method');
  fromJsonString(method.input, values.d);
}

async function checkCommand([name = '', ...args]: readonly string[]): Promise<void> {
  const [first = '', second = ''] = args;
  if (name.includes('=')) return checkCommand(args);
  if (name === 'npx' || (name === 'npm' && first === 'exec')) return checkCommand(args.slice(args.indexOf('skerry')));
  switch (name) {
    case 'skerry':
      return checkSkerry(args);
    case 'skerry-store':
      checkServer(storeConfigSchema, args);
      return;
    case 'skerry-placement':
      checkServer(placementConfigSchema, args);
      return;
    case 'grpcurl':
      checkGrpcurl(args);
      return;
    case 'npm':
      if (first !== 'install')
        assert(first === 'ci' || (first === 'run' ? second : first) in scripts, 'unknown script');
      else assert(!second.endsWith('.tgz') || second.endsWith(`-${packageVersion}.tgz`), 'old version');
      return;
    case 'node':
      // The reader creates the files that have no directory.
      assert(!first.includes('/') || existsSync(first), 'unknown file');
      return;
    case 'export':
      for (const [variable = '', value] of args
        .filter((arg) => arg.startsWith('SKERRY_'))
        .map((arg) => arg.split('='))) {
        assert(variables.includes(variable), `unknown variable ${variable}`);
        process.env[variable] = value;
      }
      return;
    default:
      assert(foreign.includes(name), `unknown program ${name}`);
  }
}

/** Returns the problems of a script. */
async function checkScript(script: string): Promise<string[]> {
  execFileSync('sh', ['-n'], { input: script });
  for (const variable of variables) if (variable !== undefined) Reflect.deleteProperty(process.env, variable);
  const problems: string[] = [];
  for (const words of splitCommands(script)) {
    await checkCommand(words.map((word) => placeholders.get(word) ?? word)).catch((error: unknown) =>
      problems.push(`${words.join(' ')}: ${String(error)}`),
    );
  }
  return problems;
}

t.test('every command in a shell example is valid', async (t) => {
  let commands = 0;
  for (const page of manualPages) {
    const transcripts = blocks(page, 'console').map((text) => text.match(/(?<=^\$ ).*/gm)?.join('\n') ?? '');
    for (const script of [...blocks(page, 'sh'), ...transcripts]) {
      commands += splitCommands(script).length;
      t.strictSame(await checkScript(script), [], page);
    }
  }
  t.ok(commands > 150, 'the pattern finds the commands');
});

t.test('the check rejects wrong commands', async (t) => {
  for (const [script, problem] of [
    ['npm exec -- skerry kv get', /missing required argument/],
    ['cat file | skerry shard move-replica 1 \\\n --from 2', /required option '--to/],
    ['export SKERRY_TOKEN=$(skerry token create ada --forever)', /unknown option/],
    ['export SKERRY_PLACMENT=a:1', /unknown variable/],
    ['skerry-store --config store.yaml --memory-bytes much', /memory/],
    [`grpcurl -d '{"shard": 1}' host:1 skerry.v1.Admin/AddReplica`, /"shard" is unknown/],
    ['grpcurl host:1 skerry.v1.Admin/Add', /unknown method/],
    ['npm run playgrund', /unknown script/],
    ['skery kv get a', /unknown program/],
  ] as const) {
    assertMatch(t, (await checkScript(script)).join(), problem, script);
  }
});
