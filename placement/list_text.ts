import { listedIssuesMax } from './limits.js';

/** Names the first items, and counts the others. */
export function shortenList(items: readonly (number | string)[], itemsMax: number = listedIssuesMax): string {
  return items.slice(0, itemsMax).join(', ') + (items.length > itemsMax ? ` and ${items.length - itemsMax} more` : '');
}

export function nameStores(storeIds: Iterable<number>): string {
  const sorted = [...storeIds].sort((a, b) => a - b);
  return `${sorted.length === 1 ? 'store' : 'stores'} ${shortenList(sorted)}`;
}
