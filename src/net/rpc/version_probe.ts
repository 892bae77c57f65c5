import { type ClusterVersion, initialClusterVersion } from '../../model/cluster_version.js';
import { MembersMeetRequest, MembersService } from '../../gen/skerry/v1/members.js';
import { type RpcChannel, RpcError } from './channel.js';

/**
 * Finds the version of a cluster whose placement member reports none. Only versions 0 and 1 do that, and
 * version 0 has no Members.Meet. An empty request names no group, so it changes nothing on version 1.
 * @throws RpcError if the member does not respond.
 */
export async function probeUnreportedVersion(channel: RpcChannel, timeoutMs: number): Promise<ClusterVersion> {
  try {
    await channel.unary(MembersService.meet, MembersMeetRequest.create(), { timeoutMs });
    return initialClusterVersion;
  } catch (error) {
    if (error instanceof RpcError && error.failure === 'unimplemented') return { active: 0, required: 0 };
    throw error;
  }
}
