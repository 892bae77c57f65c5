import type { CopyInfo } from '../../client/index.js';
import { formatDuration } from '../../base/duration_text.js';
import { formatSize } from '../../base/format_size.js';
import { plural } from '../../base/plural.js';
import { toCopyView } from '../../model/copy_view.js';
import type { CopyView } from '../../model/dashboard_responses.js';
import { clearLiveLine, drawLiveLine, formatBar } from './output.js';

/** The progress of copies as the CLI prints it in JSON. */
export function copyView(progress: CopyInfo | undefined): CopyView | null {
  return progress === undefined ? null : toCopyView(progress);
}

/** Returns a text such as "120.0 MiB of 477.0 MiB, 60.0 MiB/s, 6 s left". */
export function describeCopy(progress: CopyInfo): string {
  return describeCopyView(toCopyView(progress));
}

export function describeCopyView(view: CopyView): string {
  const { state, copiedBytes, totalBytes, bytesPerS, remainingMs, restarts, estimated } = view;
  const copied = `${estimated ? 'about ' : ''}${formatSize(copiedBytes)}`;
  if (state === 'done') return copied;
  if (estimated && copiedBytes === 0) return `${formatSize(totalBytes)} to copy, progress not reported`;
  const parts = [`${copied} of ${formatSize(totalBytes)}`];
  if (remainingMs === null) parts.push(state);
  else if (state === 'installing') parts.push(state, `${formatDuration(remainingMs)} left`);
  else parts.push(`${formatSize(Math.round(bytesPerS ?? 0))}/s`, `${formatDuration(remainingMs)} left`);
  if (restarts > 0) parts.push(plural(restarts, 'restart'));
  return parts.join(', ');
}

/** Shows the progress of copies on standard error if that is a terminal, and otherwise prints nothing. */
export class CopyBar {
  #last: CopyInfo | undefined;
  /** The bytes that earlier placement leaders have counted, and that the current one leaves out. */
  #earlierBytes = 0;
  #stateSinceMs = 0;

  /** Without `progress`, the line has only the note. */
  show(progress: CopyInfo | undefined, note = ''): void {
    drawLiveLine(this.format(progress, note, process.stderr.columns || Infinity));
  }

  clear(): void {
    clearLiveLine();
  }

  /** The note is left out if it does not fit beside the figures. */
  format(reported: CopyInfo | undefined, note = '', columns = Infinity, nowMs = performance.now()): string {
    if (reported?.state !== this.#last?.state) this.#stateSinceMs = nowMs;
    const progress = reported && this.#continueCount(reported);
    if (progress === undefined || progress.totalBytes === 0) return note;
    const { state, copiedBytes, totalBytes } = progress;
    // The total is an estimate until the data has arrived.
    const shareMax = state === 'done' || state === 'installing' ? 1 : 0.99;
    let line = `${formatBar(Math.min(shareMax, copiedBytes / totalBytes))}, ${describeCopy(progress)}`;
    // No figure changes during an installation, which would look like a hang.
    if (state === 'installing' && progress.remainingMs === undefined && nowMs > this.#stateSinceMs)
      line += ` (${formatDuration(nowMs - this.#stateSinceMs)})`;
    const withNote = `${line}; ${note}`;
    return note !== '' && withNote.length < columns ? withNote : line;
  }

  #continueCount(reported: CopyInfo): CopyInfo {
    const last = this.#last;
    if (last?.sinceUnixMs !== undefined && last.sinceUnixMs !== reported.sinceUnixMs) {
      // A new leader begins its count once the shards have reported. Until then, its figures are incomplete.
      if (reported.sinceUnixMs === undefined) return { ...last, state: reported.state, remainingMs: undefined };
      this.#earlierBytes = Math.max(0, last.totalBytes - reported.totalBytes);
    }
    const copiedBytes = reported.copiedBytes + this.#earlierBytes;
    this.#last = { ...reported, copiedBytes, totalBytes: reported.totalBytes + this.#earlierBytes };
    return this.#last;
  }
}
