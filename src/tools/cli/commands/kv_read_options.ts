import { type Command, InvalidArgumentError, Option } from 'commander';
import type { ConsistencyName, Locality, ReadOptions } from '../../../client/index.js';
import { milliseconds } from '../command_context.js';

export interface ReadFlags {
  readonly consistency: ConsistencyName;
  readonly maxStaleness?: number;
}

/** Adds the options that decide which replica serves a read. */
export function withReadOptions<C extends Command>(command: C): C {
  return command
    .addOption(
      new Option('--consistency <kind>', 'read consistency level')
        .choices(['linearizable', 'follower', 'stale'])
        .default('linearizable'),
    )
    .addOption(
      new Option('--max-staleness <ms>', 'read from the nearest replica that has all writes older than this')
        .argParser(milliseconds(0))
        .implies({ consistency: 'stale' }),
    )
    .addOption(
      new Option('--locality <labels>', 'prefer stores with these labels, such as zone=a, if a read needs no leader')
        .argParser(parseLabels)
        .env('SKERRY_LOCALITY'),
    );
}

export function toReadOptions({ consistency, maxStaleness }: ReadFlags): ReadOptions {
  return { consistency, maxStaleness };
}

/** An empty environment variable counts as unset. */
function parseLabels(text: string): Locality {
  const labels = (text === '' ? [] : text.split(',')).map((pair) => {
    const at = pair.indexOf('=');
    const [key, value] = [pair.slice(0, Math.max(0, at)).trim(), pair.slice(at + 1).trim()];
    if (key === '' || value === '') throw new InvalidArgumentError('It must be labels such as region=eu,zone=a.');
    return [key, value] as const;
  });
  return Object.fromEntries(labels);
}
