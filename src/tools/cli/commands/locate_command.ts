import type { Command } from 'commander';
import { formatKey } from '../../../model/text_form/keys.js';
import { adminCommand } from '../command_context.js';
import { parseKeyArgument, type SyntaxFlags, withLiteralOption } from '../key_arguments.js';
import { printLines, tableLines } from '../output.js';
import { rangeText, shardView } from './shard_view.js';

export function locateCommand(): Command {
  return withLiteralOption(adminCommand('locate'))
    .description('show the shard, the stores and the rules of a key, which need not exist')
    .argument('<keyspace>')
    .argument('<key>', `a string, or a tuple such as '["tenant", "acme", 1]'`)
    .run(async (admin, keyspace: string, text: string, flags: SyntaxFlags) => {
      const bytes = parseKeyArgument(text, flags);
      const found = await admin.locateKey(keyspace, bytes);
      const { source, rules, state, detail } = found;
      const key = formatKey(bytes);
      const shard = shardView(found.shard);
      const stores = found.stores.map(({ storeId, address, labels, state }) => ({
        storeId,
        role:
          storeId === shard.leaderStoreId ? 'leader' : (shard.replicas.find((r) => r.storeId === storeId)?.role ?? ''),
        state,
        address,
        labels: Object.fromEntries(labels.map(({ key, value }) => [key, value])),
      }));
      const lines = [
        `key ${key} is in shard ${shard.shardId} (${rangeText(shard)})`,
        `${source}: ${rules}; ${state}${detail === '' ? '' : `: ${detail}`}`,
        ...tableLines(stores, [
          { title: 'STORE', value: (s) => s.storeId },
          { title: 'ROLE', value: (s) => s.role },
          { title: 'STATE', value: (s) => s.state },
          { title: 'ADDRESS', value: (s) => s.address },
          {
            title: 'LABELS',
            value: (s) =>
              Object.entries(s.labels)
                .map((label) => label.join('='))
                .join(','),
          },
        ]),
      ];
      await printLines({ key, shard, stores, source, rules, state, detail }, lines);
    });
}
