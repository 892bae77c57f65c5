/**
 * Finds a maximum bipartite matching with augmenting paths. `choices` has the acceptable values of each
 * position. Returns the position to which each value is assigned. If not all positions can have a value, the
 * earlier ones do.
 */
export function findMatching<Value>(
  choices: readonly Iterable<Value>[],
  taken?: ReadonlySet<Value>,
): Map<Value, number> {
  const owners = new Map<Value, number>();
  const assign = (position: number, visited: Set<Value>): boolean => {
    for (const value of choices[position] ?? []) {
      if (visited.has(value) || taken?.has(value) === true) continue;
      visited.add(value);
      const owner = owners.get(value);
      if (owner !== undefined && !assign(owner, visited)) continue;
      owners.set(value, position);
      return true;
    }
    return false;
  };
  for (const position of choices.keys()) assign(position, new Set());
  return owners;
}
