import { must } from '../../base/assert.js';
import type { AdminClient } from '../../client/index.js';
import { hostLabelKey } from '../../model/store_labels.js';
import { wholeNumber } from './command_context.js';
import { CommandError, exitCodes } from './command_errors.js';

/** The id of a store, or its address or `host` label. */
export type StoreName = number | string;

export const storeNameHelp = 'id, address or host label';

/** A number is always an id. */
export function parseStoreName(text: string): StoreName {
  return /^-?\d*$/.test(text) ? wholeNumber(1)(text) : text;
}

/** Returns the stores that have the name. @throws CommandError if there is none */
export async function resolveStoreIds(admin: Pick<AdminClient, 'listStores'>, name: StoreName): Promise<number[]> {
  if (typeof name === 'number') return [name];
  const named = (await admin.listStores()).filter(
    ({ address, labels }) =>
      address === name || labels.some(({ key, value }) => key === hostLabelKey && value === name),
  );
  // A drained store keeps its name until it is removed, but gives way to its replacement.
  const current = named.filter(({ state }) => state !== 'tombstone');
  const storeIds = (current.length > 0 ? current : named).map(({ storeId }) => storeId);
  if (storeIds.length === 0) {
    throw new CommandError(exitCodes.notFound, `no store has the address or host ${name}: see \`skerry store list\``);
  }
  return storeIds;
}

/** Returns 0 if no name is given. @throws CommandError unless exactly one store has the name */
export async function resolveStoreId(admin: Pick<AdminClient, 'listStores'>, name: StoreName = 0): Promise<number> {
  const storeIds = await resolveStoreIds(admin, name);
  if (storeIds.length > 1) {
    throw new CommandError(exitCodes.usage, `${name} is the host of stores ${storeIds.join(', ')}: give one id`);
  }
  return must(storeIds[0], 'a store');
}
