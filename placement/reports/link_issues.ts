import { plural } from '../../src/base/plural.js';
import type { HealthWarning } from '../../src/gen/skerry/v1/admin.js';
import { listedIssuesMax } from '../limits.js';
import type { ClusterView } from '../view/cluster_view.js';
import { nameStores } from '../list_text.js';

/** Names the links between running stores that fail. A store that most others cannot reach comes first. */
export function findLinkIssues({ links, state }: ClusterView): HealthWarning[] {
  const issues = [...links.broken]
    .sort(([a, toA], [b, toB]) => toB.length - toA.length || a - b)
    .map(([storeId, broken]): HealthWarning => {
      const from = nameStores(broken.map(({ fromStoreId }) => fromStoreId));
      const reason = broken.find((link) => link.reason !== '')?.reason;
      const cause = reason === undefined ? '' : ` (${reason})`;
      const target = `store ${storeId} at ${state.stores.get(storeId)?.address ?? ''}`;
      const problem = links.isUnreachable(storeId)
        ? `${target} is unreachable from ${from}${cause}: check its firewall, advertise_address and certificate`
        : `${from} cannot reach ${target}${cause}: check the network between them`;
      return { problem, command: 'skerry store list' };
    });
  if (issues.length <= listedIssuesMax) return issues;
  const more = plural(issues.length - listedIssuesMax, 'more store');
  const problem = `${more} cannot be reached from all other stores`;
  return [...issues.slice(0, listedIssuesMax), { problem, command: 'skerry store list' }];
}
