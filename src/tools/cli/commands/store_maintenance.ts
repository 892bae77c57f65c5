import { setTimeout } from 'node:timers/promises';
import { plural } from '../../../base/plural.js';
import { hasErrorCode } from '../../../client/errors.js';
import type { AdminClient, StopCheck, StopObstacle, StoreStateName } from '../../../client/index.js';
import { isLastingRisk } from '../../../model/stop_check.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { drainCheckMs, drainReportMs } from '../limits.js';
import { readThroughOutage } from '../outages.js';
import { message, printLines } from '../output.js';

/*
 * `skerry store drain --leaders-only` with `--wait` or `--dry-run`.
 *
 *     wait until stopping is safe ──▶ start maintenance ──▶ wait until it is safe and the leaders have moved
 *
 * Maintenance is the reservation, because every other check counts the store as stopped from then on. It starts
 * only when stopping all the named stores is safe, so that two commands do not wait for each other.
 */

function nameStores(storeIds: readonly number[]): string {
  return `${storeIds.length === 1 ? 'store' : 'stores'} ${storeIds.join(', ')}`;
}

function listObstacles(heading: string, obstacles: readonly StopObstacle[], count: number): string[] {
  const rest = count > obstacles.length ? [`  and ${count - obstacles.length} more`] : [];
  return [`${heading}:`, ...obstacles.map((obstacle) => `  ${obstacle.message}`), ...rest];
}

function describeRisks(storeIds: readonly number[], { shardsAtRisk, risks }: StopCheck): string[] {
  const heading = `${plural(shardsAtRisk, 'shard')} may have no majority without ${nameStores(storeIds)}`;
  return listObstacles(heading, risks, shardsAtRisk);
}

function describeStuckLeaders({ stuckLeaders, stuck }: StopCheck): string[] {
  return stuckLeaders === 0 ? [] : listObstacles(`${plural(stuckLeaders, 'leader')} cannot move`, stuck, stuckLeaders);
}

function report(prefix: string, lines: readonly string[]): void {
  for (const [at, line] of lines.entries()) message(at === 0 ? `${prefix}: ${line}` : line);
}

/** Prints whether the stores are safe to stop now, and sets the exit code accordingly. */
export async function printStopCheck(admin: AdminClient, storeIds: readonly number[]): Promise<void> {
  const check = await admin.checkStop(storeIds);
  const moving = plural(check.leaders - check.stuckLeaders, 'leader');
  const lines = check.safe
    ? [
        `every shard keeps a majority without ${nameStores(storeIds)}; ${moving} would move`,
        ...describeStuckLeaders(check),
      ]
    : describeRisks(storeIds, check);
  await printLines({ storeIds, ...check }, lines);
  if (!check.safe) process.exitCode = exitCodes.conflict;
}

/**
 * Puts the stores into maintenance, and returns when they may be stopped. With `force`, it waits only for the
 * leaders that can move.
 * @throws CommandError if waiting cannot make the stop safe
 */
export async function prepareStop(
  admin: AdminClient,
  storeIds: readonly number[],
  { force }: { readonly force: boolean },
): Promise<void> {
  const status = new WaitStatus();
  let isStarted = force && (await startMaintenance(admin, storeIds, { ifSafe: false }));
  for (;;) {
    const check = await readThroughOutage(() => admin.checkStop(storeIds));
    if (!force && check.risks.some(isLastingRisk)) rejectStop(storeIds, check);
    if (!isStarted && check.safe) {
      isStarted = await startMaintenance(admin, storeIds, { ifSafe: true });
      if (isStarted) continue;
    }
    const isReady = force ? check.leaders === check.stuckLeaders : check.safe && check.leaders === 0;
    if (isStarted) await requireMaintenance(admin, storeIds);
    if (isStarted && isReady) {
      announceStop(storeIds, check);
      return;
    }
    const leaders = [`${plural(check.leaders, 'leader')} left`, ...describeStuckLeaders(check)];
    status.update(check.safe || force ? leaders : [...describeRisks(storeIds, check), '--force skips this check']);
    await setTimeout(drainCheckMs);
  }
}

/** Returns false if another store's maintenance or failure has come first. */
async function startMaintenance(
  admin: AdminClient,
  storeIds: readonly number[],
  { ifSafe }: { readonly ifSafe: boolean },
): Promise<boolean> {
  try {
    for (const storeId of storeIds)
      await admin.drainStore(storeId, { leadersOnly: true, ifSafe, stoppingWith: storeIds });
    return true;
  } catch (error) {
    if (hasErrorCode(error, 'FAILED_PRECONDITION') && error.details['reason'] === 'QUORUM_AT_RISK') return false;
    throw error;
  }
}

function rejectStop(storeIds: readonly number[], check: StopCheck): never {
  const [example] = check.risks;
  const remedy = storeIds.length === 1 ? 'add voters' : 'add voters or stop fewer stores at a time';
  const text =
    `${plural(check.shardsAtRisk, 'shard')} would have no majority without ${nameStores(storeIds)}: ` +
    `${example?.message}; --dry-run lists the shards; ${remedy}, or pass --force to accept the outage`;
  throw new CommandError(exitCodes.conflict, text);
}

/** Without this, a wait would never end after a cancellation, or would end without a reservation. */
async function requireMaintenance(admin: AdminClient, storeIds: readonly number[]): Promise<void> {
  const stores = await readThroughOutage(() => admin.listStores());
  const reserved: readonly StoreStateName[] = ['maintenance', 'draining', 'tombstone'];
  const returned = stores.find(({ storeId, state }) => storeIds.includes(storeId) && !reserved.includes(state));
  if (returned === undefined) return;
  const text = `the maintenance of store ${returned.storeId} was cancelled: do not stop it, or repeat the command`;
  throw new CommandError(exitCodes.conflict, text);
}

function announceStop(storeIds: readonly number[], check: StopCheck): void {
  report('warning', check.safe ? describeStuckLeaders(check) : describeRisks(storeIds, check));
  message(`${nameStores(storeIds)} may be stopped; later: skerry store drain ${storeIds.join(' ')} --cancel`);
}

/** Says what the command waits for when that changes, but not about a wait that ends within moments. */
class WaitStatus {
  #text = '';
  #atMs = performance.now();

  update(lines: readonly string[]): void {
    const text = lines.join('\n');
    if (text === this.#text || performance.now() - this.#atMs < drainReportMs) return;
    report('waiting', lines);
    this.#text = text;
    this.#atMs = performance.now();
  }
}
