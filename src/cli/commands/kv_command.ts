import { type Command, Option } from 'commander';
import { plural } from '../../base/plural.js';
import { must } from '../../base/assert.js';
import {
  codecs,
  type ConsistencyName,
  type KeyChange,
  type UserKeyRange,
  type SkerryClient,
} from '../../client/index.js';
import { KeyCodec } from '../../client/kv/key_codec.js';
import { bytesOfText, jsonOfBytes, jsonOfEntry } from '../byte_text.js';
import { type ClientCommand, keysCommand, noun, wholeNumber, withClient } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { changesCommand } from './kv_changes.js';
import { type ConditionFlags, withConditions, writeIf } from './kv_conditions.js';
import { exportCommand, importCommand } from './kv_transfer.js';
import { message, print, printable, printJson, wantsJson, write, writeValue } from '../output.js';
import { standardInput } from '../standard_input.js';

interface EncodingOptions {
  readonly base64?: boolean;
}

interface KvReadFlags extends EncodingOptions {
  readonly consistency: ConsistencyName;
}

function consistencyOption(): Option {
  return new Option('--consistency <kind>', 'read consistency level')
    .choices(['linearizable', 'follower', 'stale'])
    .default('linearizable');
}

function bytesOf(text: string, options: EncodingOptions): Buffer {
  return bytesOfText(text, options.base64 === true ? 'base64' : 'utf8');
}

function missing(key: string): CommandError {
  return new CommandError(exitCodes.notFound, `no value at key ${key}`);
}

function noKeyNamed(): CommandError {
  return new CommandError(exitCodes.usage, 'specify either a key or --prefix');
}

/** Creates a subcommand of `skerry kv` with the shared options. */
function verb(name: string, description: string): ClientCommand<SkerryClient> {
  return keysCommand(name)
    .description(description)
    .option('--base64', 'keys and values on the command line and in results are base64');
}

async function get(client: SkerryClient, key: string, flags: KvReadFlags): Promise<void> {
  const entry = await client.getEntry(bytesOf(key, flags), { consistency: flags.consistency });
  if (entry === null) throw missing(key);
  const { tag, value } = entry;
  if (wantsJson()) {
    await printJson(jsonOfEntry({ key: bytesOf(key, flags), ...entry }, flags.base64));
  } else if (flags.base64 === true) await write(`${value.toString('base64')}\n`);
  else await writeValue(tag === codecs.counter.tag ? Buffer.from(`${codecs.counter.decode(value)}`) : value);
}

interface ScanFlags extends KvReadFlags {
  readonly prefix?: string;
  readonly fullScan?: boolean;
  readonly start?: string;
  readonly end?: string;
  readonly limit?: number;
  readonly reverse?: boolean;
  readonly keysOnly?: boolean;
}

async function scan(client: SkerryClient, flags: ScanFlags): Promise<void> {
  const bound = (text: string | undefined): Buffer | undefined =>
    text === undefined ? undefined : bytesOf(text, flags);
  // Locks and other internal keys are hidden unless the scan has a prefix or an end.
  const isOpen = (flags.prefix ?? '') === '' && flags.end === undefined;
  const { limit = Infinity } = flags;
  const rows = client.scan({
    prefix: bound(flags.prefix),
    fullScan: flags.fullScan,
    start: bound(flags.start),
    end: bound(flags.end),
    ...(isOpen ? {} : { limit: flags.limit }),
    reverse: flags.reverse,
    keysOnly: flags.keysOnly,
    consistency: flags.consistency,
  });
  const asJson = wantsJson();
  const textOf = (bytes: Buffer): string => (flags.base64 === true ? bytes.toString('base64') : printable(bytes));
  let count = 0;
  for await (const entry of rows) {
    const { key, value } = entry;
    if (isOpen && !KeyCodec.whole.has(key)) continue;
    // One object per line, because the result may not fit into memory.
    if (asJson) {
      const row = flags.keysOnly === true ? jsonOfBytes({ key }, flags.base64) : jsonOfEntry(entry, flags.base64);
      await write(`${JSON.stringify(row)}\n`);
    } else await write(`${(flags.keysOnly === true ? [key] : [key, value]).map(textOf).join('\t')}\n`);
    if (++count === limit) break;
  }
  message(plural(count, 'row'));
}

interface WriteFlags extends EncodingOptions, ConditionFlags {
  readonly ttl?: number;
}

function ttlOption(): Option {
  return new Option('--ttl <ms>', 'time to live in milliseconds').argParser(wholeNumber(1));
}

function parseExpiry({ ttl }: WriteFlags): { readonly expireInMs?: number } {
  return ttl === undefined ? {} : { expireInMs: ttl };
}

interface WatchFlags extends EncodingOptions {
  readonly prefix?: string;
  readonly fullScan?: boolean;
  readonly limit?: number;
}

/** Prints one line per change, until it is interrupted or reaches the limit. */
async function watch(client: SkerryClient, key: string | undefined, flags: WatchFlags): Promise<void> {
  const textOf = (bytes: Buffer): string => (flags.base64 === true ? bytes.toString('base64') : printable(bytes));
  const asText = (change: KeyChange): string =>
    [change.type, textOf(change.key), ...(change.type === 'set' ? [textOf(change.value)] : [])].join('\t');
  const asJson = (change: KeyChange): string => {
    const { type, key } = change;
    const entry = type === 'set' ? jsonOfEntry(change, flags.base64) : jsonOfBytes({ key }, flags.base64);
    return JSON.stringify({ type, ...entry });
  };
  const formatLine = wantsJson() ? asJson : asText;
  const range = { prefix: bytesOf(flags.prefix ?? '', flags), fullScan: flags.fullScan };
  let left = flags.limit ?? Infinity;
  for await (const changes of client.watch(key === undefined ? range : bytesOf(key, flags))) {
    for (const change of changes.slice(0, left)) await write(`${formatLine(change)}\n`);
    left -= changes.length;
    if (left <= 0) return;
  }
}

interface DeleteFlags extends EncodingOptions, ConditionFlags {
  readonly prefix?: string;
  readonly fullScan?: boolean;
  readonly dryRun?: boolean;
}

async function count(client: SkerryClient, range: UserKeyRange): Promise<void> {
  // A dry run fails wherever the deletion would.
  const rows = client.scan({ ...range, fullScan: range.fullScan ?? false, keysOnly: true });
  let keys = 0;
  while ((await rows.next()).done !== true) keys++;
  await print({ keys }, `${keys}\n`);
  message('nothing was removed');
}

export function kvCommand(): Command {
  const set = withConditions(verb('set', 'write a value'))
    .argument('<key>')
    .argument('[value]', 'default: read from standard input')
    .addOption(ttlOption())
    .run(async (client, key: string, value: string | undefined, flags: WriteFlags) => {
      const bytes = value === undefined ? await standardInput() : bytesOf(value, flags);
      await writeIf(client, { type: 'set', key: bytesOf(key, flags), value: bytes, ...parseExpiry(flags) }, flags);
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
        key: bytesOf(key, flags),
        operand: BigInt(by),
        ...parseExpiry(flags),
      } as const;
      const { findings } = await writeIf(client, sum, flags);
      await write(`${codecs.counter.decode(must(findings[0], 'what the sum made').counter)}\n`);
    });
  const get_ = verb('get', 'write the raw bytes of a value to standard output')
    .argument('<key>')
    .addOption(consistencyOption())
    .run(get);
  const touch = withConditions(verb('touch', 'set the TTL of a value; without --ttl, the value never expires'))
    .argument('<key>')
    .addOption(ttlOption())
    .run(async (client, key: string, flags: WriteFlags) => {
      const change = { type: 'touch', key: bytesOf(key, flags), expireInMs: flags.ttl ?? null } as const;
      const { findings } = await writeIf(client, change, flags);
      if (findings[0]?.found !== true) throw missing(key);
    });
  const remove = withConditions(verb('delete', 'delete a key, or all keys with a prefix'))
    .argument('[key]')
    .option('--prefix <prefix>', 'delete all keys that begin with this')
    .option('--full-scan', 'scan a whole hash keyspace to find the keys with the prefix')
    .option('--dry-run', 'with --prefix: only count the keys')
    .action((key: string | undefined, flags: DeleteFlags, command: Command) => {
      const { prefix = '' } = flags;
      if ((key === undefined) === (prefix === '')) throw noKeyNamed();
      if (flags.dryRun === true && key !== undefined) {
        throw new CommandError(exitCodes.usage, '--dry-run requires --prefix');
      }
      if (key === undefined && (flags.ifRevision !== undefined || flags.holding === true)) {
        throw new CommandError(exitCodes.usage, 'conditions can only be used with a single key');
      }
      return withClient(command, async (client) => {
        const range = { prefix: bytesOf(prefix, flags), fullScan: flags.fullScan };
        if (key !== undefined) await writeIf(client, { type: 'delete', key: bytesOf(key, flags) }, flags);
        else if (flags.dryRun === true) await count(client, range);
        else await client.deleteRange(range);
      });
    });
  const exists = verb('exists', `check whether a key has a value; exit code ${exitCodes.notFound} if it has none`)
    .argument('<key>')
    .addOption(consistencyOption())
    .run(async (client, key: string, flags: KvReadFlags) => {
      const bytes = bytesOf(key, flags);
      const there = await client.exists(bytes, { consistency: flags.consistency });
      await print({ ...jsonOfBytes({ key: bytes }, flags.base64), exists: there }, `${there}\n`);
      if (!there) process.exitCode = exitCodes.notFound;
    });
  const scan_ = verb('scan', 'list keys and values, in the order of their shards')
    .option('--prefix <prefix>', 'only keys that begin with this; in a hash keyspace all keys are read to find them')
    .option('--full-scan', 'has no effect: a scan may always read all of a hash keyspace')
    .option('--start <key>', 'first key (ordered keyspaces)')
    .option('--end <key>', 'end of the range, not included (ordered keyspaces)')
    .option('--limit <rows>', 'maximum number of rows', wholeNumber(1))
    .option('--reverse', 'scan in descending order')
    .option('--keys-only', 'do not print values')
    .addOption(consistencyOption())
    .run(scan);
  const watch_ = verb('watch', 'print the current state of a key, or of all keys with a prefix, then every change')
    .argument('[key]')
    .option('--prefix <prefix>', 'watch all keys that begin with this')
    .option('--full-scan', 'scan a whole hash keyspace to find the keys with the prefix')
    .option('--limit <changes>', 'exit after this many lines', wholeNumber(1))
    .action((key: string | undefined, flags: WatchFlags, command: Command) => {
      if ((key === undefined) === (flags.prefix === undefined)) throw noKeyNamed();
      return withClient(command, (client) => watch(client, key, flags));
    });
  const verbs = [
    set,
    get_,
    increment,
    touch,
    remove,
    exists,
    scan_,
    watch_,
    changesCommand(),
    importCommand(),
    exportCommand(),
  ];
  return noun('kv', 'read and write keys and values', verbs);
}
