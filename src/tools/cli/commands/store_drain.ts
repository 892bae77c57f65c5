import { setTimeout } from 'node:timers/promises';
import { type Command, Option } from 'commander';
import { formatSize } from '../../../base/format_size.js';
import { plural } from '../../../base/plural.js';
import type { AdminClient, DrainStatus } from '../../../client/index.js';
import { adminCommand } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { CopyBar, copyView, describeCopy, describeCopyView } from '../copy_progress.js';
import { drainCheckMs, drainReportMs } from '../limits.js';
import { readThroughOutage } from '../outages.js';
import { type Column, message, printLines, printRows } from '../output.js';
import { withAdvice } from '../interrupts.js';
import { parseStoreName, resolveStoreId, resolveStoreIds, type StoreName, storeNameHelp } from '../store_argument.js';
import { prepareStop, printStopCheck } from './store_maintenance.js';
import { storeColumns, storeView } from './store_view.js';

function drainView(drain: DrainStatus) {
  const { store, leaders, replicas, bytes, measured, replicasPerS, bytesPerS, remainingMs } = drain;
  return {
    storeId: store.storeId,
    state: store.state,
    leaders,
    replicas,
    bytes,
    // The rates are null until they have been measured for long enough.
    replicasPerS: measured ? replicasPerS : null,
    bytesPerS: measured ? bytesPerS : null,
    remainingMs: remainingMs ?? null,
    progress: copyView(drain.progress),
  };
}

const drainColumns: readonly Column<ReturnType<typeof drainView>>[] = [
  { title: 'STORE', value: (d) => d.storeId },
  { title: 'STATE', value: (d) => (d.state === 'draining' && d.replicas === 0 ? 'drained' : d.state) },
  { title: 'LEADERS', value: (d) => d.leaders },
  { title: 'REPLICAS', value: (d) => d.replicas },
  { title: 'BYTES', value: (d) => formatSize(d.bytes) },
  { title: 'REPLICAS/S', value: (d) => d.replicasPerS?.toFixed(2) ?? 'unknown' },
  { title: 'BYTES/S', value: (d) => (d.bytesPerS === null ? 'unknown' : formatSize(d.bytesPerS)) },
  { title: 'TIME LEFT', value: (d) => (d.remainingMs === null ? 'unknown' : `${Math.ceil(d.remainingMs / 1_000)} s`) },
  { title: 'COPIED', value: (d) => (d.progress === null ? '-' : describeCopyView(d.progress)) },
];

interface DrainFlags {
  readonly dryRun?: boolean;
  readonly cancel?: boolean;
  readonly force?: boolean;
  readonly leadersOnly?: boolean;
  readonly status?: boolean;
  readonly wait?: boolean;
}

/** Names the store, because a command that drains several reports on one at a time. */
export function describeLeft(storeId: number, { leaders, replicas }: { leaders: number; replicas: number }): string {
  return `${plural(leaders, 'leader')} and ${plural(replicas, 'replica')} left on store ${storeId}`;
}

/**
 * Shows a bar on a terminal, and otherwise reports what is left from time to time. If nothing moves, it also
 * says what holds the drain back.
 */
async function waitUntilDrained(admin: AdminClient, storeId: number): Promise<void> {
  const bar = new CopyBar();
  let reported = { left: '', why: '', atMs: performance.now() };
  for (let polls = 0; ; polls++) {
    if (polls > 0) await setTimeout(drainCheckMs);
    const { leaders, replicas, progress } = await readThroughOutage(() => admin.getDrain(storeId));
    if (leaders === 0 && replicas === 0) return;
    const left = describeLeft(storeId, { leaders, replicas });
    const hasBytes = progress !== undefined && progress.totalBytes > 0;
    bar.show(progress, hasBytes ? `store ${storeId}: ${plural(replicas, 'replica')}` : left);
    if (performance.now() - reported.atMs < drainReportMs) continue;
    const isMoving = left !== reported.left || progress?.state === 'copying';
    const decisions = isMoving ? [] : await readThroughOutage(() => admin.whyStore(storeId));
    const reasons = decisions.filter(({ wants, heldBy }) => wants !== '' && heldBy !== '').map(({ detail }) => detail);
    const why = [...new Set(reasons)].join('; ');
    if (!process.stderr.isTTY) message([left, why, hasBytes && describeCopy(progress)].filter(Boolean).join('; '));
    else if (why !== '' && why !== reported.why) message(`${left}; ${why}`);
    reported = { left, why, atMs: performance.now() };
  }
}

/** Describes the next step after a completed drain. */
function describeNextStep(storeId: number): string {
  return `store ${storeId} may be stopped; then: skerry store remove ${storeId}`;
}

async function printStatus(admin: AdminClient, storeIds: readonly number[]): Promise<void> {
  const drains = (await Promise.all(storeIds.map((storeId) => admin.getDrain(storeId)))).map(drainView);
  await printRows(drains, drainColumns);
  for (const { storeId, state, replicas } of drains) {
    if (state === 'draining' && replicas === 0) message(describeNextStep(storeId));
  }
}

async function printPlan(admin: AdminClient, storeIds: readonly number[], { force }: DrainFlags): Promise<void> {
  const plan = await admin.planDrain(storeIds, { force });
  const lines = [`${plural(plan.replicas, 'replica')} would move`, ...plan.warnings.map((text) => `warning: ${text}`)];
  await printLines(plan, lines);
}

async function startDrains(admin: AdminClient, storeIds: readonly number[], { force }: DrainFlags): Promise<void> {
  const { warnings } = await admin.drainStores(storeIds, { force });
  for (const text of warnings) message(`warning: ${text}`);
}

/** Starts or cancels drains or maintenance, without waiting. */
async function changeStores(admin: AdminClient, storeIds: readonly number[], flags: DrainFlags): Promise<void> {
  const { cancel = false, leadersOnly = false } = flags;
  const stores = [];
  if (cancel || leadersOnly) {
    for (const storeId of storeIds) stores.push(storeView(await admin.drainStore(storeId, { cancel, leadersOnly })));
  } else {
    await startDrains(admin, storeIds, flags);
    const all = await readThroughOutage(() => admin.listStores());
    stores.push(...all.filter(({ storeId }) => storeIds.includes(storeId)).map(storeView));
  }
  await printRows(stores, storeColumns);
  for (const { storeId, state } of stores) message(`store ${storeId} is ${state}`);
  if (cancel) return;
  const named = storeIds.join(' ');
  message(`to see the progress: skerry store drain ${named} --status`);
  if (leadersOnly) message(`to wait until stopping is safe: skerry store drain ${named} --leaders-only --wait`);
  else for (const storeId of storeIds) message(`to see what it is waiting for: skerry store why ${storeId}`);
}

/** A full drain takes one store per name, so that a host label never empties more stores than intended. */
async function resolveStores(admin: AdminClient, names: readonly StoreName[], flags: DrainFlags): Promise<number[]> {
  const isFullDrain = flags.leadersOnly !== true && flags.cancel !== true && flags.status !== true;
  const storeIds = new Set<number>();
  for (const name of names) {
    const named = isFullDrain ? [await resolveStoreId(admin, name)] : await resolveStoreIds(admin, name);
    for (const storeId of named) storeIds.add(storeId);
  }
  if (storeIds.size > 1) await requireStores(admin, [...storeIds]);
  return [...storeIds];
}

/** Maintenance changes one store at a time, so a wrong id would otherwise fail it after some have changed. */
async function requireStores(admin: AdminClient, storeIds: readonly number[]): Promise<void> {
  const known = new Set((await admin.listStores()).map(({ storeId }) => storeId));
  const unknown = storeIds.find((storeId) => !known.has(storeId));
  if (unknown !== undefined)
    throw new CommandError(exitCodes.notFound, `no store ${unknown}: see \`skerry store list\``);
}

async function runDrain(admin: AdminClient, names: readonly StoreName[], flags: DrainFlags): Promise<void> {
  const { leadersOnly = false, force = false } = flags;
  const storeIds = await resolveStores(admin, names, flags);
  if (flags.status === true) return printStatus(admin, storeIds);
  if (flags.dryRun === true) return leadersOnly ? printStopCheck(admin, storeIds) : printPlan(admin, storeIds, flags);
  if (flags.wait !== true || flags.cancel === true) return changeStores(admin, storeIds, flags);
  const command = `store drain ${storeIds.join(' ')}${leadersOnly ? ' --leaders-only' : ''}`;
  const advice = {
    work: leadersOnly ? 'the maintenance, if it has begun' : 'the drain',
    wait: `${command} --wait${force ? ' --force' : ''}`,
    cancel: `${command} --cancel`,
  };
  return withAdvice(advice, () =>
    leadersOnly ? prepareStop(admin, storeIds, { force }) : drainAndWait(admin, storeIds, flags),
  );
}

async function drainAndWait(admin: AdminClient, storeIds: readonly number[], flags: DrainFlags): Promise<void> {
  await startDrains(admin, storeIds, flags);
  for (const storeId of storeIds) {
    await waitUntilDrained(admin, storeId);
    message(describeNextStep(storeId));
  }
}

/** Runs before the command connects, like the checks of the pairs of flags that conflict. */
function checkFlags(command: Command): void {
  const { force, leadersOnly, dryRun } = command.opts<DrainFlags>();
  if (force === true && leadersOnly === true && dryRun === true)
    throw new CommandError(exitCodes.usage, 'with --leaders-only, --force skips the check that --dry-run makes');
}

export function storeDrainCommand(): Command {
  const addName = (text: string, names: readonly StoreName[] = []): StoreName[] => [...names, parseStoreName(text)];
  return adminCommand('drain')
    .description('move all replicas off stores, or prepare stores for maintenance')
    .argument('<store...>', `${storeNameHelp}; for a full drain, each must name one store`, addName)
    .option(
      '--leaders-only',
      'for maintenance: move only the leaders; with --cancel: end maintenance, but not a full drain',
    )
    .option(
      '--wait',
      'wait until the replicas or leaders have moved; with --leaders-only, also until every shard keeps a ' +
        'majority without the stores',
    )
    .addOption(
      new Option(
        '--force',
        "drain even if shards then lack a zone or their leader's location; " +
          'with --leaders-only --wait: continue even if shards would lose their majority',
      ).conflicts(['cancel', 'status']),
    )
    .option('--cancel', 'cancel the drain and return the store to service')
    .addOption(
      new Option(
        '--dry-run',
        'only check the drain, and print its risks; ' +
          `with --leaders-only, exit with ${exitCodes.conflict} if stopping is unsafe`,
      ).conflicts(['cancel', 'status']),
    )
    .addOption(
      new Option('--status', 'show what is left on the store, and how long the rest may take').conflicts([
        'cancel',
        'wait',
      ]),
    )
    .hook('preAction', checkFlags)
    .run(runDrain);
}
