import { setTimeout } from 'node:timers/promises';
import { type Command, Option } from 'commander';
import type { AdminClient } from '../../../client/index.js';
import { CopyState, type GetDrainResponse } from '../../../gen/skerry/v1/admin.js';
import { type Store, StoreState } from '../../../gen/skerry/v1/meta.js';
import { adminCommand, noun } from '../command_context.js';
import { CopyBar, copyView, describeCopy, describeCopyView } from '../copy_progress.js';
import { plural } from '../../../base/plural.js';
import { drainCheckMs, drainReportMs } from '../limits.js';
import { type Column, message, enumName, print, printRows } from '../output.js';
import { formatSize } from '../../../base/format_size.js';
import { parseStoreName, resolveStoreId, type StoreName, storeNameHelp } from '../store_argument.js';
import { storeInspectCommand } from './store_inspect.js';
import { storeSalvageCommand } from './store_salvage.js';
import { whyCommand } from './why_command.js';
import { readThroughOutage } from '../outages.js';

export type StoreView = ReturnType<typeof storeView>;

export function storeView({ replicaCount, leaderCount, ...store }: Store) {
  return {
    ...store,
    state: enumName(StoreState, store.state),
    labels: Object.fromEntries(store.labels.map(({ key, value }) => [key, value])),
    replicas: replicaCount,
    leaders: leaderCount,
  };
}

export const storeColumns: readonly Column<StoreView>[] = [
  { title: 'STORE', value: (s) => s.storeId },
  { title: 'ADDRESS', value: (s) => s.address },
  {
    title: 'STATE',
    value: (s) =>
      [s.state, s.unreachable && 'unreachable', s.diskFull && 'disk full', s.slowCause && `slow (${s.slowCause})`]
        .filter(Boolean)
        .join(', '),
  },
  { title: 'LEADERS', value: (s) => s.leaders },
  { title: 'REPLICAS', value: (s) => s.replicas },
  { title: 'USED', value: (s) => formatSize(s.usedBytes) },
  { title: 'CAPACITY', value: (s) => formatSize(s.capacityBytes) },
  { title: 'HEARTBEAT', value: (s) => (s.lastHeartbeatAgeMs < 0 ? '-' : `${s.lastHeartbeatAgeMs} ms ago`) },
  {
    title: 'LABELS',
    value: (s) =>
      Object.entries(s.labels)
        .map(([key, value]) => `${key}=${value}`)
        .join(','),
  },
];

function drainView(drain: GetDrainResponse) {
  const { store, leaders, replicas, bytes, measured, replicasPerS, bytesPerS, remainingMs } = drain;
  return {
    storeId: store?.storeId ?? 0,
    state: enumName(StoreState, store?.state ?? StoreState.UNSPECIFIED),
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
  { title: 'STATE', value: (d) => d.state },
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
  readonly leadersOnly?: boolean;
  readonly status?: boolean;
  readonly wait?: boolean;
}

/**
 * Shows a bar on a terminal, and otherwise reports what is left from time to time. If nothing moves, it also
 * says what holds the drain back.
 */
async function waitUntilDrained(admin: AdminClient, storeId: number, leadersOnly: boolean): Promise<void> {
  const bar = new CopyBar();
  let reported = { left: '', why: '', atMs: performance.now() };
  for (let polls = 0; ; polls++) {
    if (polls > 0) await setTimeout(drainCheckMs);
    const { leaders, replicas, progress } = await readThroughOutage(() => admin.getDrain(storeId));
    if (leaders === 0 && (leadersOnly || replicas === 0)) return;
    const left = `${plural(leaders, 'leader')}${leadersOnly ? '' : ` and ${plural(replicas, 'replica')}`} left`;
    const hasBytes = progress !== undefined && progress.totalBytes > 0;
    bar.show(progress, hasBytes ? plural(replicas, 'replica') : left);
    if (performance.now() - reported.atMs < drainReportMs) continue;
    const isMoving = left !== reported.left || progress?.state === CopyState.COPYING;
    const decisions = isMoving ? [] : await readThroughOutage(() => admin.whyStore(storeId));
    const reasons = decisions.filter(({ wants, heldBy }) => wants !== '' && heldBy !== '').map(({ detail }) => detail);
    const why = [...new Set(reasons)].join('; ');
    if (!process.stderr.isTTY) message([left, why, hasBytes && describeCopy(progress)].filter(Boolean).join('; '));
    else if (why !== '' && why !== reported.why) message(`${left}; ${why}`);
    reported = { left, why, atMs: performance.now() };
  }
}

/** Describes the next step after a completed drain. */
function describeNextStep(storeId: number, leadersOnly: boolean): string {
  const next = leadersOnly ? `later: skerry store drain ${storeId} --cancel` : `then: skerry store remove ${storeId}`;
  return `store ${storeId} may be stopped; ${next}`;
}

export function storeCommand(): Command {
  const list = adminCommand('list')
    .description('list stores')
    .run(async (admin) => printRows((await admin.listStores()).map(storeView), storeColumns));
  const drain = adminCommand('drain')
    .description('move all replicas off a store')
    .argument('<store>', storeNameHelp, parseStoreName)
    .option(
      '--leaders-only',
      'for maintenance: move only the leaders; with --cancel: end maintenance, but not a full drain',
    )
    .option('--wait', 'wait until the replicas or leaders have moved')
    .option('--cancel', 'cancel the drain and return the store to service')
    .addOption(
      new Option('--dry-run', 'only check the drain, and print its risks').conflicts([
        'leadersOnly',
        'cancel',
        'status',
      ]),
    )
    .option('--status', 'show what is left on the store, and how long the rest may take')
    .run(async (admin, provided: StoreName, flags: DrainFlags) => {
      const storeId = await resolveStoreId(admin, provided);
      if (flags.status === true) {
        const drain = drainView(await admin.getDrain(storeId));
        await printRows([drain], drainColumns);
        if (drain.state === 'draining' && drain.replicas === 0) message(describeNextStep(storeId, false));
        return;
      }
      if (flags.dryRun === true) {
        const plan = await admin.planDrain(storeId);
        const lines = [
          `${plural(plan.replicas, 'replica')} would move`,
          ...plan.warnings.map((text) => `warning: ${text}`),
        ];
        await print(plan, `${lines.join('\n')}\n`);
        return;
      }
      const store = storeView(await admin.drainStore(storeId, flags.cancel ?? false, flags.leadersOnly ?? false));
      if (flags.wait === true && flags.cancel !== true) {
        await waitUntilDrained(admin, storeId, flags.leadersOnly ?? false);
        message(describeNextStep(storeId, flags.leadersOnly ?? false));
        return;
      }
      await printRows([store], storeColumns);
      message(`store ${storeId} is ${store.state}`);
      if (flags.cancel === true) return;
      message(`to see the progress: skerry store drain ${storeId} --status`);
      message(`to see what it is waiting for: skerry store why ${storeId}`);
    });
  const remove = adminCommand('remove')
    .description('permanently remove a stopped or lost store; it must hold no replicas')
    .argument('<store>', storeNameHelp, parseStoreName)
    .run(async (admin, provided: StoreName) => {
      const storeId = await resolveStoreId(admin, provided);
      await admin.removeStore(storeId);
      message(`store ${storeId} is removed; its data directory cannot join again`);
    });
  const reason = whyCommand(['<store>', storeNameHelp, parseStoreName], async (admin, name) =>
    admin.whyStore(await resolveStoreId(admin, name)),
  );
  const verbs = [list, drain, remove, reason, storeInspectCommand(), storeSalvageCommand()];
  return noun(
    'store',
    'list, drain and remove stores; inspect or salvage the data directories of stopped stores',
    verbs,
  );
}
