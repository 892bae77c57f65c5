import { skipTuplePart } from '../../../model/index_rows.js';
import { checkOptionNames, readOptionNames, type ReadOptions } from '../../core/arguments.js';
import type { Scope } from '../../kv/entry.js';
import type { Key } from '../../kv/key_codec.js';

/**
 * These bytes follow the name. They differ from all type codes of key parts, so a longer name cannot contain
 * them.
 */
export const messagesTag = Buffer.from('m');
export const notificationsTag = Buffer.from('n');

/** It sorts after the rest of every key of a message or a notification. */
const afterRows = Buffer.of(0xff, 0xff);

/** Yields the names of the queues of a view that have messages. It reads one or two keys of each. */
export async function* listQueueNames(
  { client, keys }: Scope,
  options: ReadOptions,
): AsyncGenerator<Key, void, undefined> {
  checkOptionNames(options, readOptionNames);
  const { queues } = keys;
  const prefix = queues.encodePrefix([]);
  for (let after: Buffer | undefined; ;) {
    const [row] = await Array.fromAsync(
      client.scan({ ...options, prefix, after, limit: 1, keysOnly: true, fullScan: true }),
    );
    if (row === undefined) return;
    const { key } = row;
    let at = prefix.length;
    while (at < key.length && key[at] !== messagesTag[0] && key[at] !== notificationsTag[0])
      at = skipTuplePart(key, at) + 1;
    after = Buffer.concat([key.subarray(0, at + 1), afterRows]);
    if (key[at] !== messagesTag[0]) continue;
    // The last part closes the hash tag.
    const name = (queues.decode(key.subarray(0, at - 1)) as readonly string[]).slice(0, -1);
    if (name.length > 0) yield name;
  }
}
