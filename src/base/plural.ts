/**
 * Returns a count with its noun, such as "1 shard" or "3 shards". Pass `pluralForm` if it is not `one` plus
 * "s".
 */
export function plural(count: number, one: string, pluralForm = `${one}s`): string {
  return `${count} ${count === 1 ? one : pluralForm}`;
}
