import { plural } from '../base/plural.js';
import type { GetBalanceResponse } from '../gen/skerry/v1/admin.js';

type Imbalance = Pick<GetBalanceResponse, 'replicas' | 'leaders' | 'obstacles'>;

/** Says what is left in a cluster that is not balanced, and what holds it back. */
export function describeImbalance({ replicas, leaders, obstacles }: Imbalance): string {
  const left =
    replicas + leaders === 0
      ? 'other changes must finish first'
      : `about ${plural(replicas, 'replica')} and ${plural(leaders, 'leader')} are left to move`;
  const reasons = obstacles.map(({ wants, detail }) => `cannot ${wants}: ${detail}`);
  return [left, ...reasons].join('; ');
}
