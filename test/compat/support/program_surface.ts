import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { must } from '../../../src/base/assert.js';
import { startLocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { pollCommand, runNode, SkerryCommand } from './command.js';
import { readManifest } from './releases.js';

/** The surface of the programs at `root`, as one line for each thing that a script can depend on. */

function programPath(root: string, program: string): string {
  return join(root, must(readManifest(root).bin[program], `the program ${program}`));
}

/** Commands, arguments, flags and environment variables. `scratch` is a directory for temporary files. */
export async function listCommands(root: string, program: string, scratch: string): Promise<string[]> {
  const file = join(scratch, 'commands.json');
  rmSync(file, { force: true });
  const preload = new URL('print_commands.js', import.meta.url).href;
  const { code, stderr } = await runNode(['--import', preload, programPath(root, program)], { COMMANDS_FILE: file });
  if (code !== 0) throw new Error(`${program} did not list its commands: ${stderr}`);
  return (JSON.parse(readFileSync(file, 'utf8')) as string[]).map((line) => `${program}${line}`);
}

/** Keys of a server's configuration file. The server gets each flag as a key and corrects the spelling. */
export async function listSettings(
  root: string,
  program: string,
  commands: readonly string[],
  scratch: string,
): Promise<string[]> {
  const keys = commands.flatMap((line) => / --([a-z0-9-]+)$/.exec(line)?.[1]?.replaceAll('-', '_') ?? []);
  const file = join(scratch, 'settings.yaml');
  // The unknown key makes sure that the server does not start.
  writeFileSync(file, [...keys, 'no_such_key'].map((key) => `${key}: 1\n`).join(''));
  const { stderr } = await runNode([programPath(root, program), '--config', file], {}, scratch);
  if (!stderr.includes('unknown key no_such_key')) throw new Error(`${program} names no unknown key: ${stderr}`);
  return keys.flatMap((key) => {
    const unknownKey = new RegExp(`unknown key ${key}(?:; did you mean (\\S+)\\?)?$`, 'm').exec(stderr);
    const name = unknownKey === null ? key : unknownKey[1];
    return name?.replace('.', '_') === key ? [`${program} ${name}`] : [];
  });
}

export function listAlerts(root: string): string[] {
  const rules = readFileSync(join(root, 'deploy/prometheus/alerts.yml'), 'utf8');
  return rules.match(/(?<=alert: )\w+/g) ?? [];
}

/** Commands whose JSON output is compared, in the order in which they run. SHARD stands for a shard id. */
const jsonCommands = [
  ...['kv set a b', 'kv get a', 'kv exists a', 'kv scan', 'kv export', 'kv delete a'].map((c) => `${c} --keyspace k`),
  ...['meta set a b', 'meta get a', 'meta exists a', 'meta list', 'meta delete a'],
  ...['shard split SHARD --at-hex 1000', 'shard list --keyspace k', 'shard show SHARD', 'shard verify SHARD'],
  ...['keyspace list', 'keyspace policy get k', 'store list', 'cluster status', 'cluster health'],
  ...['keyspace history set k --retain 1h', 'keyspace history show k'],
  ...['keyspace limits set k --storage 1GiB --rate 100000', 'keyspace limits show k', 'cluster version'],
  ...['operator history --shard SHARD', 'schedule list', 'placement member list'],
  ...['role set shop read:k', 'role list', 'user set web shop', 'user list', 'token create web', 'token list'],
];

/** Runs a small cluster, and lists the fields of the command's JSON output and the servers' metrics. */
export async function listOutputs(
  root: string,
  commands: readonly string[],
): Promise<{ readonly json: string[]; readonly metrics: string[] }> {
  const redis = commands.includes('skerry-store --redis-address');
  const storeFlags = redis ? ['--deno-kv-address', '127.0.0.1:0'] : [];
  const cluster = await startLocalCluster({ stores: 1, root: () => root, redis, storeFlags });
  try {
    const skerry = new SkerryCommand(root, { SKERRY_PLACEMENT: cluster.placement });
    const json = listFields(await skerry.json('keyspace create k --shards 2 --replicas 1'), 'keyspace create ');
    const [shard] = await waitForShards(skerry, 2);
    for (const command of jsonCommands) {
      // An older release does not have every command.
      if (!commands.includes(`skerry ${command.split(' ', 2).join(' ')}`)) continue;
      const args = command.replace('SHARD', String(must(shard, 'a shard').shardId));
      // The exit code does not matter here: `cluster health` also prints its fields when it finds problems.
      const output = (await skerry.run(`${args} --output json`)).stdout.toString();
      if (/^[[{]/.test(output)) json.push(...listFields(JSON.parse(output), `${command} `));
      if (command.startsWith('shard split')) await waitForShards(skerry, 3);
    }
    const metrics: string[] = [];
    for (const [kind, [server]] of Object.entries({ placement: cluster.placements, store: cluster.stores })) {
      const page = await fetch(`http://${must(server?.ready.metrics, 'a metrics address')}/metrics`);
      metrics.push(...listMetrics(await page.text()).map((line) => `${kind} ${line}`));
    }
    return { json, metrics };
  } finally {
    await cluster.stop();
  }
}

interface ListedShard {
  readonly shardId: number;
  readonly leaderStoreId: number;
  readonly operator: unknown;
}

/** Some fields depend on the cluster's state, so every version is examined when it is healthy and idle. */
function waitForShards(skerry: SkerryCommand, count: number): Promise<ListedShard[]> {
  return pollCommand(`${count} idle shards in a healthy cluster`, async () => {
    const shards = await skerry.json<ListedShard[]>('shard list --keyspace k');
    const isIdle = shards.every(({ leaderStoreId, operator }) => leaderStoreId !== 0 && operator === null);
    return shards.length >= count && isIdle && (await skerry.run('cluster health')).code === 0 ? shards : null;
  });
}

function listFields(value: unknown, path: string): string[] {
  // The problems depend on timing, so only the presence of such a list is compared.
  if (Array.isArray(value)) {
    const items = value.filter((item) => typeof item !== 'string');
    return [`${path} = array`, ...items.flatMap((item) => listFields(item, `${path}[]`))];
  }
  if (value === null) return [path];
  if (typeof value !== 'object') return [path, `${path} = ${typeof value}`];
  return [path, ...Object.entries(value).flatMap(([name, field]) => listFields(field, `${path}.${name}`))];
}

/** Names and types. Labels are left out, because a metric has none until its first sample. */
function listMetrics(page: string): string[] {
  return page.match(/(?<=^# TYPE ).*/gm) ?? [];
}
