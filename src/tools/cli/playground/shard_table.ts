import type { AdminClient } from '../../../client/index.js';
import { shardColumns, shardView, type ShardView } from '../commands/shard_view.js';
import { type Column, table } from '../output.js';
import { shardsShownMax } from './limits.js';

/** Returns the shards of the playground's keyspace, in the order of their keys. */
export async function readShards(admin: Pick<AdminClient, 'listShards'>): Promise<ShardView[]> {
  const shards: ShardView[] = [];
  for await (const status of admin.listShards('default')) shards.push(shardView(status));
  return shards.sort((a, b) => (a.startKey < b.startKey ? -1 : 1));
}

/** Formats the main columns of `skerry shard list`, indented. */
export function formatShards(shards: readonly ShardView[], ...moreColumns: Column<ShardView>[]): string {
  const columns = shardColumns.filter(({ title }) => ['SHARD', 'RANGE', 'LEADER', 'VOTERS'].includes(title));
  const rest = shards.length > shardsShownMax ? `and ${shards.length - shardsShownMax} more\n` : '';
  return `${table(shards.slice(0, shardsShownMax), [...columns, ...moreColumns])}${rest}`.replace(/^(?=.)/gm, '  ');
}
