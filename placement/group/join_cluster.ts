import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import {
  initialClusterVersion,
  readableVersions,
  supportedVersions,
  type VersionRange,
  versionConflict,
} from '../../src/model/cluster_version.js';
import { MemberDirectoryError } from './member_directory.js';
import { callOnce } from '../members/member_connections.js';
import type { Dial } from '../../src/net/rpc/channel.js';
import { type Runtime, sleep } from '../../src/base/runtime.js';
import { joinAttemptsMax, joinPauseMs, memberCallTimeoutMs } from '../limits.js';
import type { MemberAddress } from '../../src/gen/skerry/v1/members.js';

/** What a joining member learns about its cluster. */
export interface ClusterToJoin {
  readonly clusterId: number;
  readonly transportId: number;
  readonly members: readonly MemberAddress[];
  /** The id of the member that was added at the joining member's address, or 0 if there is none. */
  readonly memberId: number;
}

/**
 * Asks the members at `addresses` which cluster they belong to. Retries until one of them lists a member at
 * `ownAddress`, because they may not have applied its addition yet. Returns null if no member responds or
 * none has a cluster id yet. A member that already `takesPart` asks once, because the others may be waiting
 * for it.
 * @throws MemberDirectoryError if this binary does not support the version of the cluster.
 */
export async function findCluster(
  dial: Dial,
  addresses: readonly string[],
  ownAddress: string,
  runtime: Runtime,
  takesPart = false,
): Promise<ClusterToJoin | null> {
  // The others may need this member for the majority that upgrades the cluster.
  const versions = takesPart ? readableVersions : supportedVersions;
  for (let attempt = 1; ; attempt++) {
    const known = await queryAll(dial, addresses, ownAddress, versions);
    if ((known !== null && known.memberId !== 0) || takesPart || attempt === joinAttemptsMax) return known;
    await sleep(runtime, joinPauseMs);
  }
}

async function queryAll(
  dial: Dial,
  addresses: readonly string[],
  ownAddress: string,
  versions: VersionRange,
): Promise<ClusterToJoin | null> {
  let known: ClusterToJoin | null = null;
  for (const address of addresses) {
    const info = await callOnce(dial(address), PlacementService.getClusterInfo, {}, memberCallTimeoutMs);
    const list = info?.memberList;
    if (info === null || list === undefined || info.clusterId === 0) continue;
    const conflict = versionConflict('this placement member', versions, info.clusterVersion ?? initialClusterVersion);
    if (conflict !== null) throw new MemberDirectoryError(conflict);
    const { members } = list;
    const memberId = members.find((m) => m.address === ownAddress)?.memberId ?? 0;
    known = { clusterId: info.clusterId, transportId: list.transportId, members, memberId };
    // Otherwise continue, because another member may already have applied the addition.
    if (memberId !== 0) return known;
  }
  return known;
}
