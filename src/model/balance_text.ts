import { plural } from '../base/plural.js';
import type { GetBalanceResponse } from '../gen/skerry/v1/admin.js';

type Imbalance = Pick<GetBalanceResponse, 'replicas' | 'leaders' | 'obstacles'>;

/** Says what is left in a cluster that is not balanced, and what holds it back. */
export function describeImbalance({ replicas, leaders, obstacles }: Imbalance): string {
  const moves = [plural(replicas, 'replica'), plural(leaders, 'leader')].filter((text) => !text.startsWith('0 '));
  const verb = replicas + leaders === 1 ? 'is' : 'are';
  const left =
    moves.length === 0 ? 'other changes must finish first' : `about ${moves.join(' and ')} ${verb} left to move`;
  const reasons = obstacles.map(({ wants, detail }) => `cannot ${wants}: ${detail}`);
  return [left, ...reasons].join('; ');
}
