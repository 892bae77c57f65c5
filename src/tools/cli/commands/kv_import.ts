import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import { TextDecoder } from 'node:util';
import { Command, InvalidArgumentError, Option } from 'commander';
import { formatKey } from '../../../model/text_form/keys.js';
import { keyspaceOption, withKv } from '../command_context.js';
import { DocumentWriter } from '../import/document_writer.js';
import { EntryWriter } from '../import/entry_writer.js';
import { ImportReport } from '../import/import_report.js';
import { type ImportFlags, readEntries } from '../import/read_entries.js';
import type { ImportedEntry } from '../import/record_mapping.js';
import { withLiteralOption } from '../key_arguments.js';
import { message, ProgressBar, writeLines } from '../output.js';
import { printInputPrompt } from '../standard_input.js';
import { codecName, formatStoredValue, withCodecOptions } from '../value_codecs.js';

/** `skerry kv import` writes the entries that src/tools/cli/import reads. */

/** A `client` of null makes a dry run. */
async function importFrom(client: DocumentWriter | null, file: string | undefined, flags: ImportFlags): Promise<void> {
  const fileBytes = file === undefined ? 0 : (await stat(file)).size;
  const input = file === undefined ? process.stdin : createReadStream(file);
  if (file === undefined) printInputPrompt('records');
  const report = new ImportReport();
  const verb = client === null ? 'checked' : 'imported';
  const progress = new ProgressBar(`records ${verb}`, 0, `record ${verb}`);
  const count = (): void =>
    progress.add(1, fileBytes > 0 && 'bytesRead' in input ? input.bytesRead / fileBytes : undefined);
  try {
    const entries = readEntries(input, flags, report, () => client?.clusterTimeMs() ?? Date.now());
    await (client === null ? printEntries(entries, count) : new EntryWriter(client, report, count).writeAll(entries));
  } finally {
    // An open pipe would keep the process alive after an error.
    input.destroy();
    progress.finish();
    for (const line of report.toLines()) message(line);
  }
}

async function printEntries(entries: AsyncIterable<ImportedEntry>, count: () => void): Promise<void> {
  for await (const entry of entries) {
    const expiry = entry.expiresAt === undefined ? [] : [new Date(entry.expiresAt).toISOString()];
    await writeLines([[formatKey(entry.key), formatStoredValue(entry), codecName(entry.tag), ...expiry].join('\t')]);
    count();
  }
}

function parseEncoding(label: string): string {
  try {
    return new TextDecoder(label).encoding;
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw new InvalidArgumentError('It must be the name of an encoding, such as windows-1252, utf-16le or shift_jis.');
  }
}

function parseDelimiter(text: string): string {
  const delimiter = ['tab', '\\t'].includes(text) ? '\t' : text;
  if (/^[^"\r\n]$/.test(delimiter)) return delimiter;
  throw new InvalidArgumentError('It must be one character other than a quote, or the word tab.');
}

export function importCommand(): Command {
  const splitNames = (text: string): string[] => text.split(',').map((name) => name.trim());
  const command = new Command('import')
    .description('write records from JSON Lines, a JSON array or CSV, such as {"key": "...", "value": "..."}')
    .argument('[file]', 'default: standard input')
    .addOption(keyspaceOption())
    .option(
      '--key <fields>',
      'field with the key, or several for a tuple; the whole record is then the value',
      splitNames,
    )
    .option('--key-prefix <prefix>', `put this string, or a tuple such as '["user"]', before each key`)
    .option('--value <field>', 'field with the value')
    .addOption(
      new Option('--expires-unit <unit>', 'unit of the numbers in expiresAt (default: ms)').choices(['s', 'ms']),
    )
    .addOption(new Option('--format <format>', 'default: detected from the content').choices(['json', 'csv']))
    .option('--encoding <name>', 'character encoding, if it is not UTF-8 or UTF-16', parseEncoding)
    .option('--delimiter <character>', 'CSV: the delimiter (default: detected from the header)', parseDelimiter)
    .option('--numbers <columns>', 'CSV: columns that contain numbers instead of strings', splitNames)
    .option('--trim', 'CSV: remove the spaces around cells (default: if the header has them)')
    .option('--base64', 'keys and values are base64 unless a record says otherwise')
    .option('--dry-run', 'print the key, value, codec and expiry of each entry, and write nothing');
  return withCodecOptions(withLiteralOption(command), 'bytes for strings, json for other values').action(
    (file: string | undefined, flags: ImportFlags & { readonly dryRun?: boolean }) =>
      flags.dryRun === true
        ? importFrom(null, file, flags)
        : withKv(command, (kv) => importFrom(new DocumentWriter(kv), file, flags)),
  );
}
