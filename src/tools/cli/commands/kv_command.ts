import { type Command, Option } from 'commander';
import { plural } from '../../../base/plural.js';
import { must } from '../../../base/assert.js';
import { noKey } from '../../../model/encoded_key.js';
import { formatKey } from '../../../model/text_form/keys.js';
import { isIndexRow, mustHideIndexRows } from '../../../model/index_rows.js';
import type { CountOptions } from '../../../client/core/arguments.js';
import { forEachBounded } from '../../../client/core/bounded.js';
import { codecs, type KeyChange, type UserKeyRange, type SkerryClient, SkerryError } from '../../../client/index.js';
import { KeyCodec } from '../../../client/kv/key_codec.js';
import { revisionText } from '../../../net/wire/row_codec.js';
import { entryToJson, keyToJson } from '../byte_text.js';
import { type ClientCommand, keysCommand, noun, milliseconds, wholeNumber, withClient } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { changesCommand } from './kv_changes.js';
import { type ConditionFlags, withConditions, writeIf } from './kv_conditions.js';
import { exportCommand } from './kv_export.js';
import { importCommand } from './kv_import.js';
import { type ReadFlags, toReadOptions, withReadOptions } from './kv_read_options.js';
import { resolveValue, type ValueFlags } from './kv_value.js';
import {
  parseKeyArgument,
  parsePrefixArgument,
  resolveKey,
  type SyntaxFlags,
  withLiteralOption,
} from '../key_arguments.js';
import { transferInFlightMax, undoLookupMs } from '../limits.js';
import { message, print, printJson, wantsJson, write, writeLines, writeValue } from '../output.js';
import { standardInputLines } from '../standard_input.js';
import { formatStoredValue, type TaggedValue, withCodecOptions } from '../value_codecs.js';

interface KvReadFlags extends SyntaxFlags, ReadFlags {}

function showKey(key: Buffer, { base64 }: SyntaxFlags): string {
  return base64 === true ? key.toString('base64') : formatKey(key);
}

function showValue(entry: TaggedValue, { base64 }: SyntaxFlags): string {
  return base64 === true ? entry.value.toString('base64') : formatStoredValue(entry);
}

function keyNotFoundError(key: Buffer, flags: SyntaxFlags): CommandError {
  return new CommandError(exitCodes.notFound, `no value at key ${showKey(key, flags)}`);
}

function keyOrPrefixError(): CommandError {
  return new CommandError(exitCodes.usage, 'specify either a key or --prefix');
}

/** Creates a subcommand of `skerry kv` with the shared options. */
function verb(name: string, description: string): ClientCommand<SkerryClient> {
  return withLiteralOption(keysCommand(name))
    .description(description)
    .option('--base64', 'keys and values on the command line and in results are base64');
}

async function get(client: SkerryClient, text: string, flags: KvReadFlags): Promise<void> {
  const key = await resolveKey(client, text, flags);
  const entry = await client.getEntry(key, toReadOptions(flags));
  if (entry === null) throw keyNotFoundError(key, flags);
  if (wantsJson()) await printJson(entryToJson({ key, ...entry }, flags.base64));
  else if (flags.base64 === true) await write(`${entry.value.toString('base64')}\n`);
  else {
    // A pipe gets the exact bytes, but those of the V8 codec would only garble a terminal.
    const isFormatted = entry.tag === codecs.counter.tag || (entry.tag === codecs.v8.tag && process.stdout.isTTY);
    await writeValue(isFormatted ? Buffer.from(formatStoredValue(entry)) : entry.value);
  }
}

interface RangeFlags extends KvReadFlags {
  readonly prefix?: string;
  readonly fullScan?: boolean;
  readonly start?: string;
  readonly end?: string;
}

function withRangeOptions<C extends Command>(command: C): C {
  return withReadOptions(
    command
      .option(
        '--prefix <prefix>',
        'only keys that begin with this prefix; in a hash keyspace all keys are read to find them',
      )
      .option('--start <key>', 'first key (ordered keyspaces)')
      .option('--end <key>', 'end of the range, not included (ordered keyspaces)'),
  );
}

function parseRange(flags: RangeFlags): CountOptions {
  const { start, end, fullScan } = flags;
  const prefix = flags.prefix === undefined ? undefined : parsePrefixArgument(flags.prefix, flags);
  return {
    prefix,
    hidesIndexRows: mustHideIndexRows(prefix ?? noKey),
    start: start === undefined ? undefined : parseKeyArgument(start, flags),
    end: end === undefined ? undefined : parseKeyArgument(end, flags),
    fullScan,
  };
}

/** Locks and other internal keys are hidden unless the range has a prefix or an end. */
function hidesInternalKeys({ prefix = '', end }: RangeFlags): boolean {
  return prefix === '' && end === undefined;
}

interface ScanFlags extends RangeFlags {
  readonly limit?: number;
  readonly reverse?: boolean;
  readonly keysOnly?: boolean;
}

async function scan(client: SkerryClient, flags: ScanFlags): Promise<void> {
  const hidesKeys = hidesInternalKeys(flags);
  const { limit = Infinity } = flags;
  const rows = client.scan({
    ...parseRange(flags),
    ...(hidesKeys ? {} : { limit: flags.limit }),
    reverse: flags.reverse,
    keysOnly: flags.keysOnly,
    ...toReadOptions(flags),
  });
  const asJson = wantsJson();
  let count = 0;
  for await (const entry of rows) {
    const { key } = entry;
    if (hidesKeys && !KeyCodec.whole.has(key)) continue;
    // One object per line, because the result may not fit into memory.
    if (asJson) {
      const row = flags.keysOnly === true ? keyToJson(key, flags.base64) : entryToJson(entry, flags.base64);
      await write(`${JSON.stringify(row)}\n`);
    } else await writeLines([`${showKey(key, flags)}${flags.keysOnly === true ? '' : `\t${showValue(entry, flags)}`}`]);
    if (++count === limit) break;
  }
  message(plural(count, 'row'));
}

async function count(client: SkerryClient, flags: RangeFlags): Promise<void> {
  const below = hidesInternalKeys(flags) ? KeyCodec.whole.ownKeysEnd : undefined;
  const keys = await client.count({ ...parseRange(flags), below, ...toReadOptions(flags) });
  await print({ keys }, `${keys}\n`);
}

interface WriteFlags extends SyntaxFlags, ConditionFlags {
  readonly ttl?: number;
}

function ttlOption(): Option {
  return new Option('--ttl <ms>', 'time to live in milliseconds').argParser(milliseconds(1));
}

function parseExpiry({ ttl }: WriteFlags): { readonly expireInMs?: number } {
  return ttl === undefined ? {} : { expireInMs: ttl };
}

interface WatchFlags extends SyntaxFlags {
  readonly prefix?: string;
  readonly fullScan?: boolean;
  readonly limit?: number;
}

/** Prints one line per change, until it is interrupted or reaches the limit. */
async function watch(client: SkerryClient, key: string | undefined, flags: WatchFlags): Promise<void> {
  const asText = (change: KeyChange): string =>
    [change.type, showKey(change.key, flags), ...(change.type === 'set' ? [showValue(change, flags)] : [])].join('\t');
  const asJson = (change: KeyChange): string => {
    const { type, key } = change;
    const entry = type === 'set' ? entryToJson(change, flags.base64) : keyToJson(key, flags.base64);
    return JSON.stringify({ type, ...entry });
  };
  const formatLine = wantsJson() ? asJson : asText;
  const range = { prefix: parsePrefixArgument(flags.prefix ?? '', flags), fullScan: flags.fullScan };
  let left = flags.limit ?? Infinity;
  const hidesIndexRows = key === undefined && mustHideIndexRows(range.prefix);
  for await (const found of client.watch(key === undefined ? range : await resolveKey(client, key, flags))) {
    const changes = hidesIndexRows ? found.filter((change) => !isIndexRow(change.key)) : found;
    for (const change of changes.slice(0, left)) await writeLines([formatLine(change)]);
    left -= changes.length;
    if (left <= 0) return;
  }
}

interface DeleteFlags extends SyntaxFlags, ConditionFlags {
  readonly prefix?: string;
  readonly fullScan?: boolean;
  readonly dryRun?: boolean;
  readonly stdin?: boolean;
}

/** A shell turns an unset variable into nothing, as in `--prefix "$UNSET"` or `--prefix "bytes(0x$UNSET)"`. */
function parseDeletedPrefix(text: string, flags: SyntaxFlags): Buffer {
  const prefix = parsePrefixArgument(text, flags);
  if (prefix.length > 0 && !prefix.equals(KeyCodec.whole.encode(new Uint8Array()))) return prefix;
  const remedy = 'name the keys to delete; to delete all keys, drop the keyspace';
  throw new CommandError(exitCodes.usage, `--prefix is empty: ${remedy}`);
}

async function deleteListed(client: SkerryClient, flags: DeleteFlags): Promise<void> {
  let keys = 0;
  await forEachBounded(standardInputLines('keys'), transferInFlightMax, async (line) => {
    // The text form has no tabs, so one can only be the start of the value that `kv scan` prints.
    await client.delete(parseKeyArgument(flags.literal === true ? line : line.replace(/\t.*/s, ''), flags));
    keys++;
  });
  message(`${plural(keys, 'key')} deleted`);
}

/** Prints the revision to restore before it deletes, because a deletion that fails may have removed some keys. */
async function deletePrefix(client: SkerryClient, range: UserKeyRange): Promise<void> {
  const options = { timeoutMs: undoLookupMs };
  try {
    if ((await client.history.status(options)).retainMs > 0) {
      const revision = revisionText(await client.history.closeRevision(options));
      message(`to undo this from a continuous backup, restore the prefix with --at ${revision}`);
    }
  } catch (error) {
    if (!(error instanceof SkerryError)) throw error;
    message(`the revision for an undo is unknown: ${error.message}`);
  }
  await client.deleteRange(range);
}

async function countDeletions(client: SkerryClient, range: UserKeyRange): Promise<void> {
  // A dry run fails wherever the deletion would.
  const rows = client.scan({ ...range, fullScan: range.fullScan ?? false, keysOnly: true });
  let keys = 0;
  while ((await rows.next()).done !== true) keys++;
  await print({ keys }, `${keys}\n`);
  message('nothing was removed');
}

export function kvCommand(): Command {
  const set = withCodecOptions(
    withConditions(verb('set', 'write a value')),
    "the entry's codec, or else json or text by the argument, and bytes for standard input",
  )
    .argument('<key>')
    .argument('[value]', 'default: the bytes of standard input')
    .option('--stdin', 'read the value from standard input in the form of an argument, as kv scan prints it')
    .addOption(ttlOption())
    .run(async (client, text: string, argument: string | undefined, flags: WriteFlags & ValueFlags) => {
      const key = await resolveKey(client, text, flags);
      const value = await resolveValue(client, key, argument, flags);
      await writeIf(client, { type: 'set', key, ...value, ...parseExpiry(flags) }, flags);
    });
  const increment = withConditions(verb('increment', 'add to a counter, and print it'))
    .argument('<key>')
    .argument('[by]', 'a whole number; put -- before a negative number', '1')
    .addOption(ttlOption())
    .run(async (client, key: string, by: string, flags: WriteFlags) => {
      if (!/^-?\d+$/.test(by)) throw new CommandError(exitCodes.usage, `${by} is not a whole number`);
      const sum = {
        type: 'fold',
        by: 'sum',
        key: await resolveKey(client, key, flags),
        operand: BigInt(by),
        ...parseExpiry(flags),
      } as const;
      const { findings } = await writeIf(client, sum, flags);
      await write(`${codecs.counter.decode(must(findings[0], 'the new value of the counter').counter)}\n`);
    });
  const get_ = withReadOptions(verb('get', 'write the raw bytes of a value to standard output'))
    .argument('<key>')
    .run(get);
  const touch = withConditions(verb('touch', 'set the TTL of a value; without --ttl, the value never expires'))
    .argument('<key>')
    .addOption(ttlOption())
    .run(async (client, key: string, flags: WriteFlags) => {
      const change = {
        type: 'touch',
        key: await resolveKey(client, key, flags),
        expireInMs: flags.ttl ?? null,
      } as const;
      const { findings } = await writeIf(client, change, flags);
      if (findings[0]?.found !== true) throw keyNotFoundError(change.key, flags);
    });
  const remove = withConditions(verb('delete', 'delete a key, or all keys with a prefix'))
    .argument('[key]')
    .option('--prefix <prefix>', 'delete all keys that begin with this prefix')
    .option('--full-scan', 'scan a whole hash keyspace to find the keys with the prefix')
    .option('--dry-run', 'with --prefix: only count the keys')
    .option('--stdin', 'delete the keys on the lines of standard input, as kv scan --keys-only prints them')
    .action((key: string | undefined, flags: DeleteFlags, command: Command) => {
      const { stdin = false } = flags;
      const prefix = flags.prefix === undefined ? null : parseDeletedPrefix(flags.prefix, flags);
      if ([key !== undefined, prefix !== null, stdin].filter(Boolean).length !== 1) {
        throw new CommandError(exitCodes.usage, 'specify either a key or --prefix or --stdin');
      }
      if (flags.dryRun === true && prefix === null) {
        throw new CommandError(exitCodes.usage, '--dry-run requires --prefix');
      }
      if (key === undefined && (flags.ifRevision !== undefined || flags.holding === true)) {
        throw new CommandError(exitCodes.usage, 'conditions can only be used with a single key');
      }
      return withClient(command, async (client) => {
        const { fullScan } = flags;
        if (key !== undefined)
          await writeIf(client, { type: 'delete', key: await resolveKey(client, key, flags) }, flags);
        else if (prefix === null) await deleteListed(client, flags);
        else if (flags.dryRun === true) await countDeletions(client, { prefix, fullScan });
        else await deletePrefix(client, { prefix, fullScan });
      });
    });
  const exists = withReadOptions(
    verb('exists', `check whether a key has a value; exit code ${exitCodes.notFound} if it has none`),
  )
    .argument('<key>')
    .run(async (client, key: string, flags: KvReadFlags) => {
      const bytes = await resolveKey(client, key, flags);
      const exists = await client.exists(bytes, toReadOptions(flags));
      await print({ ...keyToJson(bytes, flags.base64), exists }, `${exists}\n`);
      if (!exists) process.exitCode = exitCodes.notFound;
    });
  const count_ = withRangeOptions(verb('count', 'count keys, without transferring them')).run(count);
  const scan_ = withRangeOptions(verb('scan', 'list keys and values, in the order of their shards'))
    .option('--full-scan', 'has no effect: a scan may always read all of a hash keyspace')
    .option('--limit <rows>', 'maximum number of rows', wholeNumber(1))
    .option('--reverse', 'scan in descending order')
    .option('--keys-only', 'do not print values')
    .run(scan);
  const watch_ = verb('watch', 'print the current state of a key, or of all keys with a prefix, then every change')
    .argument('[key]')
    .option('--prefix <prefix>', 'watch all keys that begin with this prefix')
    .option('--full-scan', 'scan a whole hash keyspace to find the keys with the prefix')
    .option('--limit <changes>', 'exit after this many lines', wholeNumber(1))
    .action((key: string | undefined, flags: WatchFlags, command: Command) => {
      if ((key === undefined) === (flags.prefix === undefined)) throw keyOrPrefixError();
      return withClient(command, (client) => watch(client, key, flags));
    });
  const verbs = [
    set,
    get_,
    increment,
    touch,
    remove,
    exists,
    count_,
    scan_,
    watch_,
    changesCommand(),
    importCommand(),
    exportCommand(),
  ];
  return noun('kv', 'read and write keys and values', verbs);
}
