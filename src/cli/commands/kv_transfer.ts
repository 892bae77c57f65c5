import { createReadStream, createWriteStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { Command } from 'commander';
import { z } from 'zod';
import type { KeyEntry, SkerryClient } from '../../client/index.js';
import { forEachBounded } from '../../client/bounded.js';
import { isLock } from '../../client/locks/is_lock.js';
import { bytesOfText, jsonOfEntry } from '../byte_text.js';
import { keysCommand } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { exportPageRows, importLineBytesMax, transferInFlightMax } from '../limits.js';
import { ProgressBar } from '../output.js';
import { sayWhatIsRead } from '../standard_input.js';

/**
 * `skerry kv import` and `export` use one JSON object per line: {"key": ..., "value": ...}. A binary record
 * has "encoding": "base64". Both commands stream, so their memory use does not depend on the size of the
 * data.
 */
const recordSchema = z.strictObject({
  key: z.string(),
  value: z.string(),
  encoding: z.enum(['utf8', 'base64']).optional(),
  tag: z.int().min(0).max(255).default(0),
  /** Milliseconds since the Unix epoch. */
  expiresAt: z.int().optional(),
  revision: z.string().optional(),
});

interface TransferFlags {
  readonly base64?: boolean;
}

export interface ImportedEntry {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly tag: number;
  /** The expiry time, or undefined if the entry never expires. */
  readonly expiresAt: number | undefined;
}

/** Parses one line. @throws CommandError with the line number */
export function parseRecord(line: string, number: number, base64: boolean): ImportedEntry {
  if (line.length > importLineBytesMax) {
    throw new CommandError(exitCodes.usage, `line ${number} is longer than ${importLineBytesMax} bytes`);
  }
  let parsed: unknown;
  try {
    parsed = JSON.parse(line);
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    throw new CommandError(exitCodes.usage, `line ${number} is not JSON: ${error.message}`);
  }
  const record = recordSchema.safeParse(parsed);
  if (!record.success) {
    throw new CommandError(exitCodes.usage, `line ${number}: expected {"key": "...", "value": "..."}`);
  }
  const { key, value, tag, expiresAt, encoding = base64 ? 'base64' : 'utf8' } = record.data;
  try {
    return { key: bytesOfText(key, encoding), value: bytesOfText(value, encoding), tag, expiresAt };
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    throw new CommandError(error.exitCode, `line ${number}: ${error.message}`);
  }
}

/**
 * Yields the non-empty lines with their numbers. Only \n ends a line. readline() would also split at U+2028
 * and U+2029, which JSON strings may contain unescaped. Reading stops within a line that is too long.
 */
export async function* numberedLines(input: Readable): AsyncGenerator<{ line: string; number: number }> {
  let line = '';
  let number = 1;
  for await (const chunk of input.setEncoding('utf8') as AsyncIterable<string>) {
    for (const [at, part] of chunk.split('\n').entries()) {
      if (at > 0) {
        if (line.trim() !== '') yield { line, number };
        line = '';
        number++;
      }
      line += part;
    }
    if (line.length > importLineBytesMax) break;
  }
  if (line.trim() !== '') yield { line, number };
}

async function importFrom(client: SkerryClient, file: string | undefined, flags: TransferFlags): Promise<void> {
  const fileBytes = file === undefined ? 0 : (await stat(file)).size;
  const input = file === undefined ? process.stdin : createReadStream(file);
  if (file === undefined) sayWhatIsRead('records');
  const progress = new ProgressBar('records imported', 0);
  try {
    await forEachBounded(numberedLines(input), transferInFlightMax, async ({ line, number }) => {
      const { key, value, tag, expiresAt = Infinity } = parseRecord(line, number, flags.base64 === true);
      const expireInMs = expiresAt - Date.now();
      if (expireInMs <= 0) return;
      await client.set(key, value, { tag, ...(expireInMs === Infinity ? {} : { expireInMs }) });
      progress.add(1, fileBytes > 0 && 'bytesRead' in input ? input.bytesRead / fileBytes : undefined);
    });
  } finally {
    progress.finish();
  }
}

/** Yields the lines of an export, skipping locks. */
export async function* readLines(entries: AsyncIterable<KeyEntry>, base64 = false): AsyncGenerator<string> {
  for await (const entry of entries) {
    if (isLock(entry)) continue;
    const line = JSON.stringify(jsonOfEntry(entry, base64));
    // JSON escapes a control character as six characters, but in base64 every entry fits the line limit.
    yield `${line.length > importLineBytesMax ? JSON.stringify(jsonOfEntry(entry, true)) : line}\n`;
  }
}

async function exportTo(
  client: SkerryClient,
  file: string | undefined,
  flags: TransferFlags & { readonly prefix?: string },
): Promise<void> {
  const progress = new ProgressBar('records exported', 0);
  const entries = client.scan({ prefix: flags.prefix, fullScan: true, pageSize: exportPageRows });
  const lines = async function* (): AsyncGenerator<string> {
    for await (const line of readLines(entries, flags.base64)) {
      yield line;
      progress.add(1);
    }
  };
  if (file === undefined) await pipeline(lines, process.stdout, { end: false });
  else await pipeline(lines, createWriteStream(file, { mode: 0o600 }));
  progress.finish();
}

export function importCommand(): Command {
  return keysCommand('import')
    .description('write records from lines of {"key": "...", "value": "..."}')
    .argument('[file]', 'default: standard input')
    .option('--base64', 'keys and values are base64 unless a record says otherwise')
    .run((client, file: string | undefined, flags: TransferFlags) => importFrom(client, file, flags));
}

export function exportCommand(): Command {
  return keysCommand('export')
    .description('write all records as lines of {"key": "...", "value": "..."}')
    .argument('[file]', 'default: standard output')
    .option('--prefix <prefix>', 'only keys that begin with this; a hash keyspace is scanned in full')
    .option('--base64', 'write every key and value in base64')
    .run((client, file: string | undefined, flags: TransferFlags & { prefix?: string }) =>
      exportTo(client, file, flags),
    );
}
