import type { Command } from 'commander';
import { decodeKey, noKey, partitioningHash, partitioningRange } from '../../../model/encoded_key.js';
import { mustHideIndexRows } from '../../../model/index_rows.js';
import type { LoggedChange, SkerryClient } from '../../../client/index.js';
import { KeyCodec } from '../../../client/kv/key_codec.js';
import { decodeRow, revisionText } from '../../../net/wire/row_codec.js';
import { bytesToJson, entryToJson, keyToJson } from '../byte_text.js';
import { keysCommand, wholeNumber } from '../command_context.js';
import { parsePrefixArgument, type SyntaxFlags, withLiteralOption } from '../key_arguments.js';
import { write } from '../output.js';

interface ChangesFlags extends SyntaxFlags {
  readonly prefix?: string;
  readonly after?: string;
  readonly snapshot?: boolean;
  readonly transactions?: boolean;
  readonly limit?: number;
}

/** Prints one line per change, and a line with the cursor after each batch. */
async function printChanges(client: SkerryClient, flags: ChangesFlags): Promise<void> {
  const prefix = parsePrefixArgument(flags.prefix ?? '', flags);
  const partitioning = client.isOrdered ? partitioningRange : partitioningHash;
  const feed = client.history.openFeed({
    selection: {
      ...client.history.spanFor({ start: noKey, end: noKey, prefix, fullScan: true }),
      prefix,
      hidesIndexRows: mustHideIndexRows(prefix),
    },
    after: flags.after === '' ? undefined : flags.after,
    withSnapshot: flags.snapshot === true,
    isOrdered: flags.transactions === true,
    timeoutMs: Infinity,
    signal: new AbortController().signal,
  });
  let left = flags.limit ?? Infinity;
  for await (const { changes, cursor, isInitial } of feed.batches()) {
    // Locks and other internal keys are hidden unless the prefix selects them.
    const shown = changes.filter(({ key }) => prefix.length > 0 || KeyCodec.whole.has(decodeKey(partitioning, key)));
    const records: object[] = shown.slice(0, left).map((change) => ({
      ...changeToJson(change, partitioning, flags.base64),
      ...(isInitial ? { initial: true } : {}),
    }));
    // The cursor of a batch that was cut short would skip its remaining changes.
    if (shown.length <= left) records.push({ type: 'cursor', cursor });
    await write(records.map((record) => `${JSON.stringify(record)}\n`).join(''));
    left -= shown.length;
    if (left <= 0) return;
  }
}

function changeToJson(change: LoggedChange, partitioning: number, base64?: boolean): object {
  const { type } = change;
  const key = decodeKey(partitioning, change.key);
  const revision = revisionText(change.revision);
  if (type === 'set') return { type, ...entryToJson({ key, ...decodeRow(change.row) }, base64), revision };
  if (type === 'delete') return { type, ...keyToJson(key, base64), revision };
  const end = decodeKey(partitioning, change.endKey);
  const bounds: Record<string, Buffer> = end.length === 0 ? { start: key } : { start: key, end };
  return { type, ...bytesToJson(bounds, base64), revision };
}

export function changesCommand(): Command {
  return withLiteralOption(keysCommand('changes'))
    .description('print every change as JSON Lines; the keyspace must keep a history')
    .option('--prefix <prefix>', 'only keys that begin with this prefix')
    .option('--after <cursor>', 'continue after a cursor that was printed earlier, or after a revision; default: now')
    .option('--snapshot', 'without --after: print the existing entries first')
    .option('--transactions', 'print whole transactions between two cursors, in revision order')
    .option('--limit <changes>', 'exit after this many changes', wholeNumber(1))
    .option('--base64', 'the prefix, keys and values are base64')
    .run((client, flags: ChangesFlags) => printChanges(client, flags));
}
