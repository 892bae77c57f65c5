import type { PlacementDetail } from '../../src/model/dashboard_responses.js';
import { MemberRole } from '../../src/gen/skerry/v1/members.js';
import { listMemberStatuses } from '../services/members_service.js';
import { enumName, type PageContext } from './page_query.js';

export function buildPlacementPage({ member, work }: PageContext): PlacementDetail {
  return {
    clusterVersion: member.state.clusterVersion.active,
    members: listMemberStatuses(member).map(({ memberId, address, role, leader, leaving, reachable, lag }) => ({
      memberId,
      address,
      role: leader ? 'leader' : enumName(MemberRole, role),
      leaving,
      reachable,
      lag,
    })),
    settings: work.settings.list(),
  };
}
