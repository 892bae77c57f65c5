import { pipeline } from 'node:stream/promises';
import type { Command } from 'commander';
import { replaceFile } from '../../../base/replace_file.js';
import { noKey } from '../../../model/encoded_key.js';
import { mustHideIndexRows } from '../../../model/index_rows.js';
import type { KeyEntry, SkerryClient } from '../../../client/index.js';
import { isLock } from '../../../client/recipes/locks/is_lock.js';
import { isIdempotencyRow } from '../../../net/wire/client_rows.js';
import { entryToJson } from '../byte_text.js';
import { keysCommand } from '../command_context.js';
import { parsePrefixArgument, type SyntaxFlags, withLiteralOption } from '../key_arguments.js';
import { exportChunkCharacters, exportPageRows, importLineBytesMax } from '../limits.js';
import { ProgressBar } from '../output.js';
import { hasCode } from '../../../base/thrown.js';
import { exitCodes } from '../command_errors.js';
import { onStopSignal } from '../stop_signals.js';

/**
 * `skerry kv export` writes one JSON object per line: {"key": ..., "value": ...}. A binary record has
 * "encoding": "base64". It streams a snapshot, so its memory use does not depend on the size of the data.
 */

interface ExportFlags extends SyntaxFlags {
  readonly prefix?: string;
}

/** Yields the lines of an export, skipping locks and the gateway's idempotency records. */
export async function* readLines(entries: AsyncIterable<KeyEntry>, base64 = false): AsyncGenerator<string> {
  for await (const entry of entries) {
    if (isLock(entry) || (entry.expiresAtMs !== 0 && isIdempotencyRow(entry.key, entry.value))) continue;
    const line = JSON.stringify(entryToJson(entry, base64));
    // JSON escapes a control character as six characters, but in base64 every entry fits the line limit.
    yield `${line.length > importLineBytesMax ? JSON.stringify(entryToJson(entry, true)) : line}\n`;
  }
}

/** A reader that exits early ends other commands at once, but this one first closes its snapshot. */
async function writeToOutput(lines: AsyncGenerator<string>, signal: AbortSignal): Promise<void> {
  process.stdout.removeAllListeners('error');
  try {
    await pipeline(lines, process.stdout, { end: false, signal });
  } catch (error) {
    if (!signal.aborted) await lines.return(undefined);
    if (hasCode(error, 'EPIPE')) process.exit(exitCodes.ok);
    throw error;
  }
}

async function exportTo(client: SkerryClient, file: string | undefined, flags: ExportFlags): Promise<void> {
  const progress = new ProgressBar('records exported', 0, 'record exported');
  // In this command, --base64 applies only to the output.
  const prefix =
    flags.prefix === undefined ? undefined : parsePrefixArgument(flags.prefix, { ...flags, base64: false });
  // A collection rebuilds its indexes from the imported documents.
  const hidesIndexRows = mustHideIndexRows(prefix ?? noKey);
  const entries = client.history.scanSnapshot({ prefix, hidesIndexRows, fullScan: true, pageSize: exportPageRows });
  const lines = async function* (): AsyncGenerator<string> {
    for await (const line of readLines(entries, flags.base64)) {
      yield line;
      progress.add(1);
    }
  };
  // An export that fails or is interrupted leaves the previous file unchanged, and no temporary one.
  await runUntilStopped(client, (signal) =>
    file === undefined
      ? writeToOutput(lines(), signal)
      : replaceFile(file, joinLines(lines()), { mode: 0o600, signal }),
  );
  progress.finish();
}

/** A store has only a few snapshots, so this one is closed before a signal ends the process. */
async function runUntilStopped(client: SkerryClient, write: (signal: AbortSignal) => Promise<void>): Promise<void> {
  const received: NodeJS.Signals[] = [];
  const stopped = new AbortController();
  let closing: Promise<void> | undefined;
  const removeHandlers = onStopSignal((signal) => {
    received.push(signal);
    // A second signal ends the process at once, even if it is blocked on a pipe.
    removeHandlers();
    closing = client.history.closeSnapshots().then(() => client.close());
    stopped.abort();
  });
  try {
    await write(stopped.signal);
  } finally {
    removeHandlers();
    await closing;
    for (const signal of received) process.kill(process.pid, signal);
  }
}

async function* joinLines(lines: AsyncIterable<string>): AsyncGenerator<string> {
  let chunk = '';
  for await (const line of lines) {
    chunk += line;
    if (chunk.length < exportChunkCharacters) continue;
    yield chunk;
    chunk = '';
  }
  yield chunk;
}

export function exportCommand(): Command {
  return withLiteralOption(keysCommand('export'))
    .description('write all records as lines of {"key": "...", "value": "..."}')
    .argument('[file]', 'default: standard output')
    .option('--prefix <prefix>', 'only keys that begin with this prefix; a hash keyspace is scanned in full')
    .option('--base64', 'write every key and value in base64')
    .run((client, file: string | undefined, flags: ExportFlags) => exportTo(client, file, flags));
}
