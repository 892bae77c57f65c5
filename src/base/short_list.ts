/**
 * Appends an item to a list that usually has at most one, and returns the list. It avoids the first push(),
 * which allocates capacity for 17 items and would waste memory for every log entry in flight.
 */
export function appendCompact<T>(list: T[], item: T): T[] {
  const first = list[0];
  if (first === undefined) return [item];
  if (list.length === 1) return [first, item];
  list.push(item);
  return list;
}
