import type { Mutation } from './mutation_codec.js';
import type { WriteCommand } from './write_codec.js';

/**
 * Which writes may form a write run (docs/internals/protocol.md). Clients and stores apply the same rules.
 *
 * The writes of a run are adjacent in one Raft entry, and no write may overtake one that has to be sent
 * again. The rules therefore ensure that a lock or a split that stops one write stops all later ones: all
 * write the same keys, and none checks any other key.
 *
 * From the first write with other keys on, the run is **chained** instead: each write names its predecessor
 * in `follows`, and the shard skips it unless that one has a recorded outcome.
 */

type Conditions = Pick<WriteCommand, 'checks' | 'transaction'>;

/** Touches and swaps are excluded, because they can load or return values of any size. */
export function mayBeInRun(mutations: readonly Mutation[], { checks = [], transaction }: Conditions): boolean {
  if (mutations.length === 0 || transaction !== undefined) return false;
  if (!mutations.every(({ kind }) => kind === 'set' || kind === 'delete' || kind === 'fold')) return false;
  if (checks.length === 0) return true;
  const written = new Set(mutations.map(({ key }) => key.toString('latin1')));
  return checks.every(({ key }) => written.has(key.toString('latin1')));
}

/** Whether two writes change the same keys in the same order. */
export function writesSameKeys(one: readonly Mutation[], other: readonly Mutation[]): boolean {
  if (one === other) return true;
  return one.length === other.length && one.every(({ key }, at) => other[at]?.key.equals(key) === true);
}
