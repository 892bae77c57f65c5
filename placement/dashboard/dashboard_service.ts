import { BoundedMap } from '../../src/base/bounded_map.js';
import type { Permissions } from '../../src/access/permissions.js';
import type { ClusterNamed } from '../../src/model/dashboard_responses.js';
import { DashboardService, type LookRequest, type LookResponse } from '../../src/gen/skerry/v1/dashboard.js';
import type { Dial } from '../../src/net/rpc/channel.js';
import type { PlacementMember } from '../group/placement_member.js';
import type { LeaderWork } from '../leader/leader_work.js';
import { responseCacheMs, cachedResponsesMax, responseTimeShare } from '../limits.js';
import { atLeader, type UnaryHandler } from '../calls/unary.js';
import { readDataPage } from './data.js';
import { buildPage } from './pages.js';

interface CachedResponse {
  readonly json: Promise<string>;
  /** Infinite while the response is being built. */
  untilMs: number;
  /** The permissions for which it was built. They decide which keys it reveals. */
  readonly permissions: Permissions | null;
}

// This is a type alias because grpc-js does not accept an interface as a service implementation.
export type DashboardHandlers = Readonly<Record<'look', UnaryHandler<LookRequest, LookResponse>>>;

/**
 * Serves the data of the dashboard's pages. In a cluster with many shards, a response is expensive to
 * compute. The leader therefore caches each response, for a time proportional to its cost. This limits the
 * dashboard to a small share of the leader's time, regardless of the number of browsers of each user.
 */
export function dashboardService(member: PlacementMember, dial: Dial, clusterName = ''): DashboardHandlers {
  const toJson = (page: object): string => {
    const named: ClusterNamed = { clusterName: clusterName === '' ? `cluster ${member.state.clusterId}` : clusterName };
    return JSON.stringify({ ...page, ...named });
  };
  const cache = new BoundedMap<string, CachedResponse>(cachedResponsesMax);
  let cached: LeaderWork | null = null;
  return {
    look: atLeader(member, DashboardService.look, async ({ page, about }, context) => {
      // Entries are read from the stores, and are never cached.
      if (page === 'data') return { json: toJson(await readDataPage(context, about, dial)) };
      const { work } = context;
      if (cached !== work) cache.clear();
      cached = work;
      const { runtime } = member.options;
      const beganMs = runtime.nowMs();
      const { permissions = null } = context.caller.admission;
      const name = JSON.stringify([page, about, permissions?.user]);
      const known = cache.get(name);
      if (known?.permissions === permissions && beganMs < known.untilMs) return { json: await known.json };
      const json = member.paced.run(buildPage(context, page, about)).then(toJson);
      const response: CachedResponse = { json, permissions, untilMs: Infinity };
      cache.set(name, response);
      try {
        await json;
      } catch (error) {
        if (cache.get(name) === response) cache.delete(name);
        throw error;
      }
      const nowMs = runtime.nowMs();
      response.untilMs = nowMs + Math.max(responseCacheMs, (nowMs - beganMs) / responseTimeShare);
      return { json: await json };
    }),
  };
}
