import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import type { Command } from 'commander';
import { profileMsMax } from '../../../base/limits.js';
import { plural } from '../../../base/plural.js';
import { forEachBounded } from '../../../client/core/bounded.js';
import type { AdminClient } from '../../../client/index.js';
import { adminCommand, noun, wholeNumber } from '../command_context.js';
import { CommandError, describeError, exitCodes } from '../command_errors.js';
import { inspectionsAtOnceMax } from '../limits.js';
import { message, printLines } from '../output.js';
import { clusterView } from './cluster_command.js';
import { eventView } from './events_command.js';
import { operatorView } from './operator_command.js';
import { shardView } from './shard_view.js';

/** The files of a bundle. A part that cannot be collected is listed in errors.txt, and does not stop the rest. */
class Bundle {
  readonly files: string[] = [];
  readonly errors: string[] = [];
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  async write(name: string, content: string | Buffer): Promise<void> {
    await writeFile(join(this.#directory, name), content);
    this.files.push(name);
  }

  async collect<T>(part: string, call: Promise<T>): Promise<T | null> {
    return call.catch((error: unknown) => {
      this.errors.push(`${part}: ${describeError(error)}`);
      return null;
    });
  }

  async addJson<T>(name: string, call: Promise<T>): Promise<T | null> {
    const value = await this.collect(name, call);
    if (value !== null) await this.write(`${name}.json`, `${JSON.stringify(value, null, 2)}\n`);
    return value;
  }
}

/** The boundaries of a shard are keys, so they are left out. */
async function listShards(admin: AdminClient): Promise<object[]> {
  const shards: object[] = [];
  for await (const status of admin.listShards())
    shards.push({ ...shardView(status), startKey: undefined, endKey: undefined });
  return shards;
}

async function fill(bundle: Bundle, admin: AdminClient, profileMs: number): Promise<void> {
  const [status] = await Promise.all([
    bundle.collect('status', admin.clusterStatus()),
    bundle.addJson('settings', admin.getSettings()),
    bundle.addJson(
      'events',
      admin.listEvents().then(({ events }) => events.map(eventView)),
    ),
    bundle.addJson(
      'operators',
      admin.listOperators({ history: true }).then((all) => all.map(operatorView)),
    ),
    bundle.addJson('members', admin.listMembers()),
    bundle.addJson('shards', listShards(admin)),
  ]);
  if (status === null) return;
  await bundle.addJson('status', Promise.resolve(clusterView(status)));
  const stores = status.stores.filter(({ state }) => state !== 'tombstone');
  const servers = [
    ...status.members.map(({ memberId, address }) => ({ name: `placement-${memberId}`, address })),
    ...stores.map(({ storeId, address }) => ({ name: `store-${storeId}`, address })),
  ];
  await forEachBounded(servers, inspectionsAtOnceMax, async (server) => {
    const found = await bundle.collect(server.name, admin.inspectServer(server.address, profileMs));
    if (found === null) return;
    await bundle.write(`${server.name}.metrics.txt`, found.metrics);
    if (profileMs > 0) await bundle.write(`${server.name}.cpuprofile`, gunzipSync(found.cpuProfile));
  });
}

export function debugCommand(): Command {
  const bundleCommand = adminCommand('bundle')
    .description('collect status, settings, events and metrics from all reachable servers, without keys or secrets')
    .argument('<directory>', 'a new directory for the files')
    .option('--profile <seconds>', 'also record a CPU profile of each server', wholeNumber(1, profileMsMax / 1_000))
    .run(async (admin, directory: string, { profile = 0 }: { readonly profile?: number }) => {
      if ((await mkdir(directory, { recursive: true })) === undefined) {
        throw new CommandError(exitCodes.usage, `${directory} exists already: name a new directory`);
      }
      const bundle = new Bundle(directory);
      await fill(bundle, admin, 1_000 * profile);
      const { files, errors } = bundle;
      if (errors.length > 0) await bundle.write('errors.txt', `${errors.join('\n')}\n`);
      for (const error of errors) message(`not collected: ${error}`);
      await printLines({ directory, files: files.sort(), errors }, [`${plural(files.length, 'file')} in ${directory}`]);
      if (!files.includes('status.json')) process.exitCode = exitCodes.failure;
    });
  return noun('debug', 'collect information for a bug report', [bundleCommand]);
}
