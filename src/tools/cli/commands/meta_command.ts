import type { Command } from 'commander';
import { codecTags, formatValue, parseValue } from '../../../model/text_form/values.js';
import type { MetaClient, MetaEntry } from '../../../client/index.js';
import { bytesToJson } from '../byte_text.js';
import { type ClientCommand, metadataCommand, noun, wholeNumber } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { message, print, printJson, table, wantsJson, writeValue } from '../output.js';
import { standardInput } from '../standard_input.js';

interface MetaReadFlags {
  readonly stale?: boolean;
}

interface WriteFlags {
  readonly ifVersion?: number;
}

function readCommand(name: string, description: string): ClientCommand<MetaClient> {
  return metadataCommand(name)
    .description(description)
    .option('--stale', 'read the local copy of the contacted member, which may be stale');
}

function writeCommand(name: string, description: string): ClientCommand<MetaClient> {
  return metadataCommand(name)
    .description(description)
    .argument('<key>')
    .option(
      '--if-version <version>',
      'only if the entry still has this version; 0: only if there is no entry',
      wholeNumber(0),
    );
}

const entryColumns = [
  { title: 'KEY', value: (entry: MetaEntry) => entry.key },
  { title: 'VERSION', value: (entry: MetaEntry) => entry.version },
  { title: 'VALUE', value: (entry: MetaEntry) => formatValue(entry.value, codecTags.bytes) },
];

/** `skerry meta`: small values for configuration and service discovery, stored by the placement members. */
export function metaCommand(): Command {
  const get = readCommand('get', 'write the raw bytes of a value to standard output')
    .argument('<key>')
    .run(async (meta, key: string, flags: MetaReadFlags) => {
      const entry = await meta.get(key, flags);
      if (entry === null) throw new CommandError(exitCodes.notFound, `no value at key ${key}`);
      if (wantsJson()) await printJson(toJson(entry));
      else await writeValue(entry.value);
    });
  const set = writeCommand('set', 'write a value')
    .argument('[value]', 'default: read from standard input')
    .run(async (meta, key: string, value: string | undefined, flags: WriteFlags) => {
      const version = await meta.set(key, value === undefined ? await standardInput() : parseValue(value).bytes, flags);
      if (wantsJson()) await printJson({ key, version });
      else message(`${key} has version ${version}`);
    });
  const remove = writeCommand('delete', 'remove a key').run(async (meta, key: string, flags: WriteFlags) => {
    const existed = await meta.delete(key, flags);
    if (wantsJson()) await printJson({ key, existed });
    else message(existed ? `${key} is removed` : `${key} had no value`);
  });
  const exists = readCommand(
    'exists',
    `check whether a key has a value; exit code ${exitCodes.notFound} if it has none`,
  )
    .argument('<key>')
    .run(async (meta, key: string, flags: MetaReadFlags) => {
      const exists = await meta.exists(key, flags);
      await print({ key, exists }, `${exists}\n`);
      if (!exists) process.exitCode = exitCodes.notFound;
    });
  const list = readCommand('list', 'list entries by key')
    .argument('[prefix]', 'only keys that begin with this prefix', '')
    .run(async (meta, prefix: string, flags: MetaReadFlags) => {
      const entries: MetaEntry[] = [];
      for await (const entry of meta.list(prefix, flags)) entries.push(entry);
      await print(entries.map(toJson), table(entries, entryColumns));
    });
  const description = 'read and write the metadata table: small values for configuration and service discovery';
  return noun('meta', description, [get, set, remove, exists, list]);
}

function toJson({ key, value, version }: MetaEntry): object {
  return { ...bytesToJson({ key: Buffer.from(key, 'utf8'), value }), version };
}
