/**
 * Returns a count with its noun, such as "1 shard" or "3 shards". Pass `many` if it is not `one` plus "s".
 */
export function plural(count: number, one: string, many = `${one}s`): string {
  return `${count} ${count === 1 ? one : many}`;
}
