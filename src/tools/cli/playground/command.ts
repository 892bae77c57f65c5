import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { Command } from 'commander';
import { lockDirectory } from '../../../base/locks/directory_lock.js';
import { stopGraceMs } from '../../local_cluster/limits.js';
import { ChildCommand } from '../child_command.js';
import { commonOptions, wholeNumber } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { message } from '../output.js';
import { exitCodeOfSignal, onStopSignal } from '../stop_signals.js';
import { placementPort, playgroundStoresMax, redisPort } from './limits.js';
import { type LocalCluster, startLocalCluster } from '../../local_cluster/local_cluster.js';
import { sampleSplitKeys } from './sample_cities.js';
import { tour } from './tour.js';

/** Accept any engine, because the default one has no binary for some systems on which users try Skerry. */
const engineFlags = ['--engine-kind', 'any'];

interface PlaygroundFlags {
  readonly stores: number;
  readonly placements: number;
  readonly port: number;
  readonly shards?: number;
  readonly dataDir?: string;
  readonly exec?: string;
  readonly quiet?: boolean;
  readonly tls?: boolean;
  readonly redis?: boolean;
}

/**
 * `skerry playground` starts a real local cluster, and then gives a tour or runs a command against it. The
 * servers always stop with the playground: after the command, on an error, on SIGINT, SIGTERM or SIGHUP, and
 * even after SIGKILL, because they exit when their standard input closes.
 */
export function playgroundCommand(): Command {
  return (
    new Command('playground')
      .description('start a local cluster and give a tour of it, or run a command against it')
      .option('--stores <count>', 'stores to start', wholeNumber(1), 3)
      .option('--placements <count>', 'placement members to start: 1, 3 or 5', wholeNumber(1), 1)
      .option(
        '--shards <count>',
        'make `default` a hash keyspace with this many shards (default: ordered, split as it grows)',
        wholeNumber(1),
      )
      .option(
        '--port <port>',
        'preferred port of placement; 0 selects a free one',
        wholeNumber(0, 65_535),
        placementPort,
      )
      .option('--data-dir <dir>', 'data directory (default: a temporary directory that is removed on exit)')
      .option(
        '--exec <command>',
        'instead of the tour, run this in a shell with SKERRY_PLACEMENT set, and exit with its code',
      )
      .option('--tls', 'encrypt all connections, using generated certificates')
      .option('--redis', 'also serve Redis clients; REDIS_URL points to the first store')
      .option('--quiet', 'do not print startup messages')
      // The root command consumes any option of the same name (--tls), wherever it appears.
      .action((_flags: unknown, command: Command) =>
        playground({ ...command.optsWithGlobals<PlaygroundFlags>(), tls: commonOptions(command).tls === true }),
      )
  );
}

async function playground(flags: PlaygroundFlags): Promise<void> {
  if (flags.stores > playgroundStoresMax) {
    throw new CommandError(exitCodes.usage, `--stores: at most ${playgroundStoresMax} on one machine`);
  }
  if (![1, 3, 5].includes(flags.placements)) throw new CommandError(exitCodes.usage, '--placements must be 1, 3 or 5');
  const print = flags.quiet === true ? (): void => undefined : message;
  const stopping = new AbortController();
  const release = onStopSignal((signal) => {
    // A second signal exits immediately. 'exit' handlers still run.
    if (stopping.signal.aborted) process.exit(exitCodeOfSignal(signal));
    stopping.abort(signal);
  });
  const stopped = once(stopping.signal, 'abort');
  const work = run(flags, print, stopping.signal);
  const exitCode = await Promise.race([work, stopped.then(() => null)]);
  if (exitCode === null) {
    const signal = stopping.signal.reason as NodeJS.Signals;
    print(`${signal}: stopping`);
    await work.catch(() => undefined);
    // The tour normally ends with Ctrl-C.
    process.exitCode = signal === 'SIGINT' && flags.exec === undefined ? exitCodes.ok : exitCodeOfSignal(signal);
  } else process.exitCode = exitCode;
  release();
}

/** @returns the exit code */
async function run(flags: PlaygroundFlags, print: (text: string) => void, aborted: AbortSignal): Promise<number> {
  if (flags.dataDir !== undefined) mkdirSync(flags.dataDir, { recursive: true });
  // The servers lock only their own directories, and the layout, certificates and logs are outside those.
  const lock = flags.dataDir === undefined ? null : lockDirectory(flags.dataDir, 'exclusive');
  let cluster: LocalCluster | null = null;
  try {
    // It is loaded only here, because `skerry --help` loads every command.
    const { findAllocatorVariables } = await import('../../../../store/memory/allocator.js');
    cluster = await startLocalCluster({
      stores: flags.stores,
      placements: flags.placements,
      placementPort: flags.port === 0 ? undefined : flags.port,
      dataDir: flags.dataDir,
      tls: flags.tls,
      redis: flags.redis,
      redisPort,
      storeFlags: engineFlags,
      storeEnvironment: await findAllocatorVariables({}, process.env),
      placementFlags: engineFlags,
      onProgress: print,
      signal: aborted,
    });
    aborted.throwIfAborted();
    const ordered = flags.exec === undefined ? { splitKeys: sampleSplitKeys } : {};
    await cluster.createKeyspace('default', flags.shards === undefined ? ordered : { shards: flags.shards });
    aborted.throwIfAborted();
    if (flags.exec !== undefined) {
      const child = await ChildCommand.start(flags.exec, null, cluster.environment);
      if ((await child.waitForExit(aborted)) === null) await child.terminate(stopGraceMs);
      return await child.ended;
    }
    await tour(cluster, cluster.stores.length > flags.stores, aborted);
    return exitCodes.ok;
  } finally {
    await cluster?.stop();
    lock?.release();
  }
}
