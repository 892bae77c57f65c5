import { setTimeout } from 'node:timers/promises';
import { type Command, Option } from 'commander';
import { plural } from '../../../base/plural.js';
import type { AdminClient } from '../../../client/index.js';
import { describeImbalance } from '../../../model/balance_text.js';
import { CopyBar, describeCopy } from '../copy_progress.js';
import { adminCommand, milliseconds, wholeNumber } from '../command_context.js';
import { chooseExitCode, CommandError, describeError, exitCodes } from '../command_errors.js';
import { memberLagEntriesMax, replicationPollMs, replicationStablePolls, replicationWaitMsDefault } from '../limits.js';
import { message, print, printLines } from '../output.js';

/**
 * `skerry cluster wait` is the pause between two restarts of a rolling upgrade. Unlike `cluster health`, it
 * notices replicas that are still catching up, and ignores problems that a restart does not make worse, such
 * as a failed backup. With `--balanced`, it waits for the moves that follow the addition of a store.
 */

/** The shortest time between two lines about balancing, in milliseconds. */
const balanceReportMs = 5_000;

type StatusSource = Pick<AdminClient, 'clusterStatus' | 'listMembers' | 'listShards'>;

/** Says why no server should be stopped now, or returns null if one can be. */
export async function findReplicationProblem(admin: StatusSource): Promise<string | null> {
  const member = (await admin.listMembers()).find(({ reachable, lag }) => !reachable || lag > memberLagEntriesMax);
  if (member !== undefined) {
    return `placement member ${member.memberId} ${member.reachable ? 'is catching up' : 'does not respond'}`;
  }
  const { storesUnheard, shardsWithoutLeader, shardsUnderReplicated } = await admin.clusterStatus();
  const shards = (count: number): string => plural(count, 'shard has', 'shards have');
  if (storesUnheard) return 'not all stores have reported to the placement leader';
  if (shardsWithoutLeader > 0) return `${shards(shardsWithoutLeader)} no leader`;
  if (shardsUnderReplicated > 0) return `${shards(shardsUnderReplicated)} fewer healthy voters than required`;
  let behind = 0;
  for await (const { progress } of admin.listShards()) if (progress.some(({ pending }) => pending)) behind++;
  return behind > 0 ? `${shards(behind)} a replica that is catching up` : null;
}

/** Says why the stores at a host have not caught up, or returns null. A shard without a leader does not count. */
export async function findHostProblem(
  admin: Pick<AdminClient, 'listStores' | 'listShards'>,
  host: string,
): Promise<string | null> {
  const stores = (await admin.listStores()).filter(({ address }) => address.replace(/:\d+$/, '') === host);
  if (stores.length === 0)
    throw new CommandError(exitCodes.usage, `no store has the host ${host}: see \`skerry store list\``);
  let behind = 0;
  for (const { storeId, state } of stores) {
    if (state === 'disconnected' || state === 'down') return `store ${storeId} is not connected`;
    for await (const { route, progress } of admin.listShards({ storeId })) {
      const own = route?.shard?.replicas.find((replica) => replica.storeId === storeId);
      const { down = false, pending = false } = progress.find(({ replicaId }) => replicaId === own?.replicaId) ?? {};
      if (route?.leaderStoreId !== 0 && (down || pending)) behind++;
    }
  }
  return behind > 0 ? `${plural(behind, 'replica is', 'replicas are')} catching up` : null;
}

/** What a wait is waiting for. */
export interface Pending {
  readonly problem: string;
  /** The command to suggest if the time runs out, instead of the usual one. */
  readonly see?: string;
  /** True if work on it has advanced since the last poll. */
  readonly hasAdvanced?: boolean;
  /** The line to print if it differs from the last one, or null for none. The default is the problem. */
  readonly line?: string | null;
}

/** Returns a function that says what keeps the cluster from being balanced, or null if it is. */
export function watchBalance(
  admin: Pick<AdminClient, 'getBalance' | 'listStores'>,
  storesMin: number,
): () => Promise<Pending | null> {
  const bar = new CopyBar();
  let last = { figures: '', printedAtMs: -Infinity };
  return async () => {
    const up = storesMin === 0 ? 0 : (await admin.listStores()).filter(({ state }) => state === 'up').length;
    if (up < storesMin) return { problem: `only ${up} of ${storesMin} stores are up`, see: 'skerry store list' };
    const status = await admin.getBalance();
    const { balanced, replicas, leaders, progress, obstacles } = status;
    if (balanced) return null;
    const problem = describeImbalance(status);
    const isBlocked = obstacles.length > 0;
    if (!isBlocked) bar.show(progress, problem);
    // A drain or a repair that goes first advances from one operator to the next.
    const awaited = obstacles.find(({ heldBy }) => heldBy === 'operatorRunning');
    const figures = awaited?.detail ?? [replicas, leaders, progress?.copiedBytes].join();
    const hasAdvanced = (!isBlocked || awaited !== undefined) && figures !== last.figures;
    // The figures change at every poll, and so does the rest of a cooldown.
    const isDue = (isBlocked || !process.stderr.isTTY) && performance.now() - last.printedAtMs >= balanceReportMs;
    last = { figures, printedAtMs: isDue ? performance.now() : last.printedAtMs };
    const copied =
      progress === undefined || progress.totalBytes === 0 || isBlocked ? '' : `; ${describeCopy(progress)}`;
    return { problem, hasAdvanced, line: isDue ? problem + copied : null };
  };
}

interface WaitLimits {
  /** If absent, the wait gives up after the default time without an advance. */
  readonly withinMs: number | undefined;
  /** The exit code and the command to suggest if the time runs out. */
  readonly code: number;
  readonly see: string;
}

/** Polls until nothing is pending. */
async function waitUntilSolved(find: () => Promise<Pending | string | null>, limits: WaitLimits): Promise<void> {
  const { withinMs = replicationWaitMsDefault, code, see } = limits;
  let sinceMs = performance.now();
  let reported: string | null = null;
  let healthyPolls = 0;
  for (;;) {
    let exitCode = code;
    const found = await find().catch((error: unknown) => {
      // The placement service may itself be restarting.
      if (chooseExitCode(error) !== exitCodes.unavailable) throw error;
      exitCode = exitCodes.unavailable;
      return describeError(error);
    });
    healthyPolls = found === null ? healthyPolls + 1 : 0;
    if (healthyPolls >= replicationStablePolls) return;
    if (found === null) reported = null;
    else {
      const pending: Pending = typeof found === 'string' ? { problem: found } : found;
      const { problem, hasAdvanced = false, line = problem } = pending;
      if (hasAdvanced && limits.withinMs === undefined) sinceMs = performance.now();
      if (performance.now() - sinceMs >= withinMs)
        throw new CommandError(exitCode, `after ${withinMs} ms, ${problem}: see \`${pending.see ?? see}\``);
      if (line !== null && line !== reported) message(`waiting: ${line}`);
      reported = line ?? reported;
    }
    await setTimeout(replicationPollMs);
  }
}

interface WaitFlags {
  readonly within?: number;
  readonly host?: string;
  readonly balanced?: boolean;
  readonly stores?: number;
}

async function runWait(admin: AdminClient, { within, host, balanced, stores = 0 }: WaitFlags): Promise<void> {
  const limits = { withinMs: within, code: exitCodes.failure, see: 'skerry cluster health' };
  if (balanced === true) {
    await waitUntilSolved(watchBalance(admin, stores), { ...limits, see: 'skerry cluster balance' });
    await printLines({ balanced: true }, ['the replicas and leaders are balanced']);
  } else if (host !== undefined) {
    await waitUntilSolved(() => findHostProblem(admin, host), limits);
    await printLines({ replicated: true }, [`the replicas at ${host} have caught up`]);
  } else {
    await waitUntilSolved(() => findReplicationProblem(admin), { ...limits, code: exitCodes.unavailable });
    await print({ replicated: true }, 'all placement members and replicas have caught up\n');
  }
}

export function waitCommand(): Command {
  return adminCommand('wait')
    .description('wait until all placement members and replicas have caught up, so that one server can be stopped')
    .option(
      '--within <ms>',
      `give up with exit code ${exitCodes.unavailable} (default: ${replicationWaitMsDefault}; ` +
        'with --balanced, that long without progress)',
      milliseconds(0),
    )
    .option(
      '--host <name>',
      `wait only for the replicas of the stores at this host; exit code ${exitCodes.failure} if they are still behind`,
    )
    .addOption(
      new Option(
        '--balanced',
        `wait instead until replicas and leaders are balanced; exit code ${exitCodes.failure} if they are not`,
      ).conflicts('host'),
    )
    .addOption(
      new Option('--stores <count>', 'like --balanced, but first wait until this many stores are up')
        .argParser(wholeNumber(1))
        .implies({ balanced: true })
        .conflicts('host'),
    )
    .run(runWait);
}
