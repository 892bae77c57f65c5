import { formatDuration } from '../../base/duration_text.js';
import { escapeUnprintable } from '../../model/text_form/literals.js';

/**
 * Data goes to standard output, and human-readable messages go to standard error. Both may contain users'
 * text, so this file escapes the characters that a terminal would interpret. Commands pass their text as a list
 * of lines, because a line feed in a joined text could be a user's.
 */

export type Format = 'table' | 'json';

/** A process runs only one command, so the format can be global. */
let format: Format = 'table';

export function printAs(wanted: Format): void {
  format = wanted;
}

export function wantsJson(): boolean {
  return format === 'json';
}

export interface Column<Row> {
  readonly title: string;
  readonly value: (row: Row) => string | number;
}

/** Escapes unprintable characters other than line feeds and tabs. JSON keeps its meaning. */
export function escapeLines(text: string): string {
  return text.replace(/[^\n\t]+/g, escapeUnprintable);
}

/** Writes to standard output without escaping, respecting backpressure from a slow reader. */
export async function writeRaw(text: string | Buffer): Promise<void> {
  if (process.stdout.write(text)) return;
  await new Promise((resolve) => process.stdout.once('drain', resolve));
}

/** Writes text whose line feeds can be trusted, such as JSON. */
export function write(text: string): Promise<void> {
  return writeRaw(escapeLines(text));
}

/** Ends each line, and escapes its unprintable characters other than tabs. */
export function formatLines(lines: readonly string[]): string {
  return lines.map((line) => `${line.replace(/[^\t]+/g, escapeUnprintable)}\n`).join('');
}

export function writeLines(lines: readonly string[]): Promise<void> {
  return writeRaw(formatLines(lines));
}

/** Writes the raw bytes of a value. A terminal gets text and a newline, so that the prompt does not hide it. */
export function writeValue(value: Buffer): Promise<void> {
  if (!process.stdout.isTTY) return writeRaw(value);
  return write(`${value.toString().replaceAll('\r\n', '\n')}${value.at(-1) === 0x0a ? '' : '\n'}`);
}

let hasLiveLine = false;

/** Draws a line on standard error that the next one replaces. It draws nothing unless that is a terminal. */
export function drawLiveLine(text: string): void {
  const { isTTY, columns } = process.stderr;
  if (!isTTY) return;
  const line = escapeUnprintable(text);
  // A line that wraps cannot be overwritten. A terminal of unknown size reports 0 columns.
  process.stderr.write(`\r${columns > 0 ? line.slice(0, columns - 1) : line}\u001b[K`);
  hasLiveLine = true;
}

export function clearLiveLine(): void {
  if (hasLiveLine) process.stderr.write('\r\u001b[K');
  hasLiveLine = false;
}

/** Writes one line to standard error. */
export function message(text: string): void {
  clearLiveLine();
  process.stderr.write(formatLines([text]));
}

export async function printJson(value: unknown): Promise<void> {
  await write(`${JSON.stringify(value, null, 2)}\n`);
}

/** Prints a value as JSON, or else text whose line feeds can be trusted, such as YAML. */
export async function print(value: unknown, text: string): Promise<void> {
  if (wantsJson()) await printJson(value);
  else await write(text);
}

export async function printLines(value: unknown, lines: readonly string[]): Promise<void> {
  if (wantsJson()) await printJson(value);
  else await writeLines(lines);
}

/** Prints rows as an aligned table, or unchanged as JSON. */
export function printRows<Row>(rows: readonly Row[], columns: readonly Column<Row>[]): Promise<void> {
  return print(rows, table(rows, columns));
}

/** Prints one object as JSON, or as lines of name and value. */
export function printOne<Row>(row: Row, columns: readonly Column<Row>[]): Promise<void> {
  const width = Math.max(...columns.map((c) => c.title.length));
  return print(row, columns.map(({ title, value }) => `${title.padEnd(width)}  ${formatCell(value(row))}\n`).join(''));
}

/** A line break in a cell would look like another row. */
function formatCell(value: string | number): string {
  return escapeUnprintable(String(value));
}

export function table<Row>(rows: readonly Row[], columns: readonly Column<Row>[]): string {
  return `${tableLines(rows, columns).join('\n')}\n`;
}

export function tableLines<Row>(rows: readonly Row[], columns: readonly Column<Row>[]): string[] {
  const cells = [columns.map((c) => c.title), ...rows.map((row) => columns.map((c) => formatCell(c.value(row))))];
  const widths = columns.map((_, i) => Math.max(...cells.map((line) => line[i]?.length ?? 0)));
  return cells.map((line) =>
    line
      .map((cell, i) => cell.padEnd(widths[i] ?? 0))
      .join('  ')
      .trimEnd(),
  );
}

/** Formats events per second. A decimal keeps a low rate from looking like none. */
export function formatRate(perSecond: number): string {
  return perSecond >= 0.05 && perSecond < 9.95 ? perSecond.toFixed(1) : perSecond.toFixed(0);
}

const redrawMs = 100;
const logLineMs = 10_000;
const barWidth = 20;
/** Below this share of the work, the startup time would dominate the estimate. */
const estimateShareMin = 0.01;

/** Formats a share from 0 to 1 as a bar and a percentage. */
export function formatBar(share: number): string {
  return `[${'#'.repeat(Math.round(share * barWidth)).padEnd(barWidth)}] ${Math.floor(share * 100)}%`;
}

/**
 * Shows progress on standard error: a live bar with the estimated time left on a terminal, and otherwise a
 * line every ten seconds.
 */
export class ProgressBar {
  readonly #what: string;
  readonly #singular: string;
  readonly #total: number;
  readonly #startMs = performance.now();
  readonly #live = process.stderr.isTTY;
  #done = 0;
  #drawnMs = this.#live ? 0 : this.#startMs;

  /** `singular` replaces `what` while the count is 1. */
  constructor(what: string, total: number, singular = what) {
    this.#what = what;
    this.#singular = singular;
    this.#total = total;
  }

  /** `fraction` is the completed share of the work, if the caller knows it better than the count implies. */
  add(count: number, fraction?: number): void {
    this.#done += count;
    const nowMs = performance.now();
    if (nowMs - this.#drawnMs < (this.#live ? redrawMs : logLineMs)) return;
    this.#drawnMs = nowMs;
    const line = this.#line(fraction ?? (this.#total > 0 ? this.#done / this.#total : null));
    if (this.#live) drawLiveLine(line);
    else message(line);
  }

  #line(fraction: number | null): string {
    const elapsedMs = Math.max(1, performance.now() - this.#startMs);
    const rate = Math.round((this.#done * 1000) / elapsedMs);
    const what = this.#done === 1 ? this.#singular : this.#what;
    const counts = `${this.#done.toLocaleString('en')} ${what}, ${rate.toLocaleString('en')}/s`;
    if (fraction === null) return counts;
    const share = Math.min(1, fraction);
    const left =
      share >= estimateShareMin && share < 1 ? ` ${formatDuration((elapsedMs * (1 - share)) / share)} left,` : '';
    return `${formatBar(share)},${left} ${counts}`;
  }

  finish(): void {
    const seconds = (performance.now() - this.#startMs) / 1000;
    message(`${this.#line(null)} (${seconds.toFixed(1)} s)`);
  }
}
