import type { Mutation } from './mutation_codec.js';
import type { WriteCommand } from './write_codec.js';

/**
 * Which writes may form a write run (docs/internals/protocol.md). Clients and stores apply the same rules.
 *
 * The writes of a run are adjacent in one Raft entry, and no write may overtake one that has to be sent
 * again. The rules therefore ensure that a lock or a split that stops one write stops all later ones: all
 * write the same keys, and none checks any other key.
 *
 * From the first write that differs from its predecessor in that way, the run is **chained** instead: each write
 * names its predecessor in `follows`, and the shard skips it unless that one has a recorded outcome.
 */

type Conditions = Pick<WriteCommand, 'checks' | 'transaction'>;
export type RunMember = Pick<WriteCommand, 'mutations' | 'checks'>;

/** Touches and swaps are excluded, because they can load or return values of any size. */
export function mayBeInRun(mutations: readonly Mutation[], { transaction }: Conditions): boolean {
  if (mutations.length === 0 || transaction !== undefined) return false;
  return mutations.every(({ kind }) => kind === 'set' || kind === 'delete' || kind === 'fold');
}

/** Whether a lock or a split could stop one of two consecutive writes, but not the other. */
export function needsChain(previous: RunMember, write: RunMember): boolean {
  return !writesSameKeys(previous.mutations, write.mutations) || checksOtherKeys(previous) || checksOtherKeys(write);
}

/** Whether a write checks a key that it does not change. */
export function checksOtherKeys({ mutations, checks = [] }: RunMember): boolean {
  if (checks.length === 0) return false;
  const written = new Set(mutations.map(({ key }) => key.toString('latin1')));
  return checks.some(({ key }) => !written.has(key.toString('latin1')));
}

/** Whether two writes change the same keys in the same order. */
export function writesSameKeys(one: readonly Mutation[], other: readonly Mutation[]): boolean {
  if (one === other) return true;
  return one.length === other.length && one.every(({ key }, at) => other[at]?.key.equals(key) === true);
}
