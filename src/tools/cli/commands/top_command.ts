import { setTimeout as sleep } from 'node:timers/promises';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { unlessAborted } from '../../../client/core/abort_signals.js';
import { escapeUnprintable } from '../../../model/text_form/literals.js';
import { type AdminClient, SkerryError } from '../../../client/index.js';
import { ActivityOrder, RequestRates } from '../../../gen/skerry/v1/activity.js';
import { adminCommand, wholeNumber } from '../command_context.js';
import { describeError } from '../command_errors.js';
import { type Column, formatRate, printLines, tableLines, wantsJson, writeRaw } from '../output.js';
import { formatSize } from '../../../base/format_size.js';
import { addFilterOptions, type FilterFlags, formatMs, keyCell, keyView, toFilter } from './activity_text.js';

const orders = {
  requests: ActivityOrder.UNSPECIFIED,
  reads: ActivityOrder.READS,
  writes: ActivityOrder.WRITES,
  bytes: ActivityOrder.BYTES,
  contention: ActivityOrder.CONTENTION,
} as const;

interface TopFlags extends FilterFlags {
  readonly sort: keyof typeof orders;
  readonly once?: boolean;
  readonly interval: number;
}

type TopView = Awaited<ReturnType<typeof fetchView>>;

async function fetchView(admin: AdminClient, flags: TopFlags) {
  const { stores, shards, keys, findings } = await admin.getActivity({
    ...(await toFilter(admin, flags)),
    order: orders[flags.sort],
  });
  const noRates = RequestRates.create();
  return {
    findings,
    stores: stores.map(({ rates = noRates, readP99Ms = null, writeP99Ms = null, syncMs = null, ...store }) => {
      return { ...store, ...rates, readP99Ms, writeP99Ms, syncMs };
    }),
    shards: shards.map(({ rates = noRates, ...shard }) => ({ ...shard, ...rates })),
    keys: keys.map(({ rates = noRates, ...key }) => ({ ...key, ...keyView(key), ...rates })),
  };
}

const requestColumns: readonly Column<RequestRates>[] = [
  { title: 'READS/S', value: (r) => formatRate(r.readsPerS) },
  { title: 'WRITES/S', value: (r) => formatRate(r.writesPerS) },
];

const rateColumns: readonly Column<RequestRates>[] = [
  ...requestColumns,
  { title: 'BYTES/S', value: (r) => formatSize(Math.round(r.readBytesPerS + r.writtenBytesPerS)) },
  { title: 'LOCK WAITS/S', value: (r) => formatRate(r.lockWaitsPerS) },
  { title: 'CONFLICTS/S', value: (r) => formatRate(r.conflictsPerS) },
];

type StoreView = TopView['stores'][number];

/** The stores have two tables, so that each fits a terminal of 80 columns. */
const storeLoadColumns: readonly Column<StoreView>[] = [
  { title: 'STORE', value: (s) => s.storeId },
  { title: 'LEADERS', value: (s) => s.leaders },
  ...rateColumns,
  { title: 'ERRORS/S', value: (s) => formatRate(s.errorsPerS) },
];

const storeLatencyColumns: readonly Column<StoreView>[] = [
  { title: 'STORE', value: (s) => s.storeId },
  { title: 'READ P99', value: (s) => formatMs(s.readP99Ms) },
  { title: 'WRITE P99', value: (s) => formatMs(s.writeP99Ms) },
  { title: 'SLOW/S', value: (s) => formatRate(s.slowRequestsPerS) },
  { title: 'SYNC', value: (s) => formatMs(s.syncMs) },
  { title: 'LOOP LAG', value: (s) => formatMs(s.eventLoopLagP99Ms) },
  { title: 'CPU', value: (s) => `${Math.round(100 * s.cpuCores)}%` },
  { title: 'MEMORY', value: (s) => formatSize(s.residentBytes) },
  { title: 'BUDGET', value: (s) => (s.memoryBudgetBytes === undefined ? '-' : formatSize(s.memoryBudgetBytes)) },
];

const shardColumns: readonly Column<TopView['shards'][number]>[] = [
  { title: 'SHARD', value: (s) => s.shardId },
  { title: 'KEYSPACE', value: (s) => s.keyspace },
  { title: 'LEADER', value: (s) => (s.leaderStoreId === 0 ? '-' : s.leaderStoreId) },
  ...rateColumns,
];

const keyColumns: readonly Column<TopView['keys'][number]>[] = [
  { title: 'KEY', value: keyCell },
  { title: 'KEYSPACE', value: (k) => k.keyspace },
  { title: 'SHARD', value: (k) => k.shardId },
  ...rateColumns,
];

/** Returns the sections of the report, each as its lines. */
function formatSections({ findings, stores, shards, keys }: TopView): string[][] {
  const connected = stores.filter((store) => store.connected);
  const disconnected = stores.filter((store) => !store.connected);
  const notes = [...disconnected.map((s) => `store ${s.storeId} at ${s.address} does not report`), ...findings];
  const lines = <Row>(rows: readonly Row[], columns: readonly Column<Row>[], none: string): string[] =>
    rows.length === 0 ? [none] : tableLines(rows, columns);
  return [
    notes.map((note) => `! ${note}`),
    lines(connected, storeLoadColumns, 'No store is reporting.'),
    connected.length === 0 ? [] : lines(connected, storeLatencyColumns, ''),
    lines(shards, shardColumns, 'No shard has matching requests.'),
    lines(keys, keyColumns, 'No key stands out.'),
  ].filter((section) => section.length > 0);
}

/** Shortens the longest sections until all of them fit, so that a small terminal still shows the top key. */
export function fitScreen(sections: readonly (readonly string[])[], rows: number, columns: number): string[] {
  const kept = sections.map((section) => [...section]);
  const height = (): number => kept.reduce((sum, { length }) => sum + length + 1, -1);
  while (height() > rows) {
    const longest = kept.reduce((a, b) => (b.length > a.length ? b : a));
    if (longest.length <= 2) break;
    longest.pop();
  }
  const lines = kept.flatMap((section) => ['', ...section]).slice(1, rows + 1);
  return lines.map((line) => line.slice(0, columns));
}

const terminal = {
  /** Switches to the alternate screen, hides the cursor, and turns line wrapping off. */
  open: '\u001b[?1049h\u001b[?25l\u001b[?7l',
  close: '\u001b[?7h\u001b[?25h\u001b[?1049l',
  home: '\u001b[H',
  clearLine: '\u001b[K',
  clearBelow: '\u001b[J',
} as const;

/** Redraws the report until the user quits. It keeps running through a placement leader election. */
async function showLive(admin: AdminClient, flags: TopFlags): Promise<void> {
  let sections = formatSections(await fetchView(admin, flags));
  const { stdin, stdout } = process;
  const quit = new AbortController();
  const stop = (): void => quit.abort();
  const onKey = (typed: Buffer): void => {
    if (typed.includes('q') || typed.includes('\u0003')) stop();
  };
  process.on('SIGINT', stop).on('SIGTERM', stop);
  if (stdin.isTTY) stdin.setRawMode(true).on('data', onKey);
  await writeRaw(terminal.open);
  try {
    let status = `${clockTime()}, sorted by ${flags.sort}`;
    while (!quit.signal.aborted) {
      // A terminal of unknown size reports 0 rows and columns.
      const lines = fitScreen(
        [[`skerry top: ${status}; q quits`], ...sections],
        stdout.rows || 50,
        stdout.columns || 200,
      );
      await writeRaw(
        `${terminal.home}${lines.map((line) => terminal.clearLine + escapeUnprintable(line)).join('\r\n')}${terminal.clearBelow}`,
      );
      try {
        const view = await unlessAborted(refreshLater(admin, flags, quit.signal), quit.signal);
        if (view !== null) sections = formatSections(view);
        status = `${clockTime()}, sorted by ${flags.sort}`;
      } catch (error) {
        if (!(error instanceof SkerryError) || !error.retryable) throw error;
        status = `out of date: ${describeError(error)}`;
      }
    }
  } finally {
    process.off('SIGINT', stop).off('SIGTERM', stop);
    if (stdin.isTTY) stdin.setRawMode(false).off('data', onKey).pause();
    await writeRaw(terminal.close);
  }
}

async function refreshLater(admin: AdminClient, flags: TopFlags, signal: AbortSignal): Promise<TopView> {
  await sleep(flags.interval * 1_000, undefined, { signal });
  return fetchView(admin, flags);
}

function clockTime(): string {
  return new Date().toLocaleTimeString('en-GB');
}

function parseInterval(text: string): number {
  const seconds = Number(text);
  if (seconds >= 0.1 && seconds <= 3_600) return seconds;
  throw new InvalidArgumentError('It must be a number of seconds from 0.1 to 3600.');
}

export function topCommand(): Command {
  return addFilterOptions(adminCommand('top'))
    .description('show the load of the stores, and the hottest shards and keys; live on a terminal')
    .addOption(
      new Option('--sort <measure>', 'how shards and keys are ranked').choices(Object.keys(orders)).default('requests'),
    )
    .option('--limit <count>', 'number of shards and of keys, at most 100', wholeNumber(1), 10)
    .option('--interval <seconds>', 'time between updates', parseInterval, 1)
    .option('--once', 'print one report and exit, which is the default for JSON and without a terminal')
    .run(async (admin, flags: TopFlags) => {
      if (flags.once !== true && process.stdout.isTTY && !wantsJson()) {
        await showLive(admin, flags);
        return;
      }
      const view = await fetchView(admin, flags);
      await printLines(
        view,
        formatSections(view).flatMap((lines, at) => (at === 0 ? lines : ['', ...lines])),
      );
    });
}
