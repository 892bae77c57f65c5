import type { Command } from 'commander';
import { adminCommand, noun } from '../command_context.js';
import { message, printRows } from '../output.js';
import { parseStoreName, resolveStoreId, type StoreName, storeNameHelp } from '../store_argument.js';
import { storeDrainCommand } from './store_drain.js';
import { storeInspectCommand } from './store_inspect.js';
import { storeSalvageCommand } from './store_salvage.js';
import { storeListColumns, storeView } from './store_view.js';
import { whyCommand } from './why_command.js';

export function storeCommand(): Command {
  const list = adminCommand('list')
    .description('list stores')
    .run(async (admin) => printRows((await admin.listStores()).map(storeView), storeListColumns));
  const remove = adminCommand('remove')
    .description('permanently remove a stopped or lost store; it must hold no replicas')
    .argument('<store>', storeNameHelp, parseStoreName)
    .run(async (admin, provided: StoreName) => {
      const storeId = await resolveStoreId(admin, provided);
      await admin.removeStore(storeId);
      message(`store ${storeId} is removed; its data directory cannot join again`);
    });
  const reason = whyCommand(['<store>', storeNameHelp, parseStoreName], async (admin, name) =>
    admin.whyStore(await resolveStoreId(admin, name)),
  );
  const verbs = [list, storeDrainCommand(), remove, reason, storeInspectCommand(), storeSalvageCommand()];
  return noun(
    'store',
    'list, drain and remove stores; inspect or salvage the data directories of stopped stores',
    verbs,
  );
}
