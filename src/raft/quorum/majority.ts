/*
 * A majority is more than half of the voters (Raft §5.2, §5.3). A joint quorum needs a majority in both
 * halves (thesis §4.3). A configuration that is not joint has an empty outgoing half.
 */

export type VoteResult = 'won' | 'lost' | 'pending';

/** Returns the size of a majority of `n` voters. */
export function majoritySize(n: number): number {
  return Math.floor(n / 2) + 1;
}

/**
 * Returns the highest value that a majority has reached, given one value per voter (0 if unknown; INV-4).
 * Returns Infinity if there are no voters, so that the empty half of a joint quorum does not limit the other
 * half. Sorts `values` in place.
 */
export function majorityIndex(values: number[]): number {
  const n = values.length;
  if (n === 0) return Infinity;
  // Insertion sort: n is 3 or 5, and it allocates nothing.
  for (let i = 1; i < n; i++) {
    const value = values[i] ?? 0;
    let j = i - 1;
    for (; j >= 0 && (values[j] ?? 0) > value; j--) values[j + 1] = values[j] ?? 0;
    values[j + 1] = value;
  }
  return values[n - majoritySize(n)] ?? 0;
}

/** Tallies a vote. Voters missing from `votes` have not responded. A vote with no voters is won. */
export function majorityVotes(voters: readonly number[], votes: ReadonlyMap<number, boolean>): VoteResult {
  let yes = 0;
  let unknown = 0;
  for (const id of voters) {
    const vote = votes.get(id);
    if (vote === undefined) unknown++;
    else if (vote) yes++;
  }
  const needed = majoritySize(voters.length);
  if (voters.length === 0 || yes >= needed) return 'won';
  return yes + unknown >= needed ? 'pending' : 'lost';
}

/** The highest value reached by both halves, given the value that each has reached (INV-9). */
export function jointIndex(incoming: number, outgoing: number): number {
  return Math.min(incoming, outgoing);
}

/** A joint vote is won if both halves are won, and lost if either half is lost (INV-9). */
export function jointVotes(
  incoming: readonly number[],
  outgoing: readonly number[],
  votes: ReadonlyMap<number, boolean>,
): VoteResult {
  const a = majorityVotes(incoming, votes);
  const b = majorityVotes(outgoing, votes);
  if (a === b) return a;
  return a === 'lost' || b === 'lost' ? 'lost' : 'pending';
}
