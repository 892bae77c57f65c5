import { Command, InvalidArgumentError } from 'commander';
import { retainMsMax, retainMsMin } from '../../../base/limits.js';
import type { HistoryStatus, KeyspaceHistory } from '../../../client/index.js';
import { revisionText } from '../../../net/wire/row_codec.js';
import { noun, withClient } from '../command_context.js';
import { type Column, message, printOne } from '../output.js';

const unitsMs = Object.freeze({ d: 86_400_000, h: 3_600_000, m: 60_000, s: 1_000 });

/** Parses a duration such as `24h`, `7d` or `1h30m`. */
export function parseRetention(text: string): number {
  let retainMs = 0;
  for (const [, count, unit] of text.matchAll(/(\d+(?:\.\d+)?)([dhms])/g)) {
    retainMs += Number(count) * unitsMs[unit as keyof typeof unitsMs];
  }
  if (/^(\d+(\.\d+)?[dhms])+$/.test(text) && retainMs >= retainMsMin && retainMs <= retainMsMax)
    return Math.round(retainMs);
  throw new InvalidArgumentError('It must be a time from 1s to 366d, such as 90m, 24h or 7d.');
}

function formatRetention(retainMs: number): string {
  const [unit, unitMs] = Object.entries(unitsMs).find(([, ms]) => retainMs % ms === 0) ?? ['s', unitsMs.s];
  return `${retainMs / unitMs}${unit}`;
}

function historyView(keyspace: string, { availableAfter, retainMs, shards, loggingShards, holds }: HistoryStatus) {
  const state = loggingShards === 0 ? 'off' : loggingShards < shards ? 'partial' : retainMs > 0 ? 'on' : 'held';
  return {
    keyspace,
    state,
    retainMs,
    availableSince: availableAfter === null ? null : new Date(availableAfter / 1000).toISOString(),
    availableAfter: availableAfter === null ? null : revisionText(availableAfter),
    shards,
    loggingShards,
    holds,
  };
}

const columns: readonly Column<ReturnType<typeof historyView>>[] = [
  { title: 'KEYSPACE', value: (h) => h.keyspace },
  { title: 'HISTORY', value: (h) => h.state },
  { title: 'RETENTION', value: (h) => (h.retainMs === 0 ? '-' : formatRetention(h.retainMs)) },
  { title: 'AVAILABLE SINCE', value: (h) => h.availableSince ?? '-' },
  { title: 'LOGGING SHARDS', value: (h) => `${h.loggingShards} of ${h.shards}` },
  { title: 'HOLDS', value: (h) => h.holds },
];

/** Creates a subcommand that names a keyspace, does something to its history, and prints the result. */
function verb(
  name: string,
  description: string,
  run: (history: KeyspaceHistory, flags: { readonly retain: number }) => Promise<HistoryStatus>,
): Command {
  return new Command(name)
    .description(description)
    .argument('<keyspace>')
    .action((keyspace: string, flags: { readonly retain: number }, command: Command) => {
      command.setOptionValue('keyspace', keyspace);
      return withClient(command, async (client) => {
        const view = historyView(keyspace, await run(client.history, flags));
        await printOne(view, columns);
        if (view.state === 'partial') message('some shards keep no history: run `skerry keyspace history set` again');
        if (view.state === 'held') message('a backup keeps the change log on until it has finished');
      });
    });
}

export function historyCommand(): Command {
  const set = verb(
    'set',
    'keep the changes of a keyspace, for change feeds and point-in-time restore',
    (history, flags) => history.setRetention(flags.retain),
  ).requiredOption('--retain <time>', 'how long changes are kept, such as 24h or 7d', parseRetention);
  const show = verb('show', 'show the retention and the oldest available change', (history) => history.status());
  const off = verb('off', 'stop keeping changes, and delete those that were kept', (history) =>
    history.setRetention(0),
  );
  return noun('history', 'manage the change log of a keyspace', [set, show, off]);
}
