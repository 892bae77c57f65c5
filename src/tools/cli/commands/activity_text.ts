import type { Command } from 'commander';
import type { AdminClient } from '../../../client/index.js';
import { formatKey } from '../../../model/text_form/keys.js';
import { wholeNumber } from '../command_context.js';
import { parseStoreName, resolveStoreId, type StoreName, storeNameHelp } from '../store_argument.js';

/** Flags and formatting shared by `skerry top` and `skerry slow`. */

export interface FilterFlags {
  readonly keyspace?: string;
  readonly store?: StoreName;
  readonly shard?: number;
  readonly limit: number;
}

export function addFilterOptions<C extends Command>(command: C): C {
  return command
    .option('--keyspace <name>', 'only requests to this keyspace')
    .option('--store <store>', `only requests that this store served: ${storeNameHelp}`, parseStoreName)
    .option('--shard <id>', 'only requests to this shard', wholeNumber(1));
}

export async function toFilter(admin: AdminClient, { keyspace = '', store, shard = 0, limit }: FilterFlags) {
  return { keyspace, storeId: await resolveStoreId(admin, store), shardId: shard, limit };
}

export interface KeyView {
  /** In the text form that `skerry kv` accepts. Null if there is no key or it is hidden. */
  readonly key: string | null;
  /** True if the user lacks the read grant for the key. */
  readonly keyHidden: boolean;
}

export function keyView({ key, keyHidden }: { readonly key: Uint8Array; readonly keyHidden: boolean }): KeyView {
  return { key: key.length === 0 ? null : formatKey(key), keyHidden };
}

export function keyCell({ key, keyHidden }: KeyView): string {
  return key ?? (keyHidden ? '(hidden)' : '-');
}

export function formatMs(ms: number | null): string {
  if (ms === null) return '-';
  return ms >= 1_000 ? `${(ms / 1_000).toFixed(1)} s` : `${ms.toFixed(ms >= 10 || ms === 0 ? 0 : 1)} ms`;
}
