import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { callOnce } from '../members/member_lines.js';
import type { Dial } from '../../src/rpc/channel.js';
import { type Runtime, sleep } from '../../src/base/runtime.js';
import { joinAttemptMs, joinAttemptsMax, joinPauseMs } from '../limits.js';
import type { MemberAddress } from '../../src/gen/skerry/v1/members.js';

/** What a joining member learns of its cluster. */
export interface ClusterToJoin {
  readonly clusterId: number;
  readonly transportId: number;
  readonly members: readonly MemberAddress[];
  /** Id of the member at the asker's address; 0: none was added there. */
  readonly memberId: number;
}

/**
 * Asks the members at these addresses which cluster they belong to. Repeats this until one of them knows a
 * member at the asker's address, since they may be about to hear of it. null: none of them answered, or none
 * knows a cluster yet.
 */
export async function findCluster(
  dial: Dial,
  addresses: readonly string[],
  ownAddress: string,
  runtime: Runtime,
): Promise<ClusterToJoin | null> {
  for (let attempt = 1; ; attempt++) {
    const known = await askAll(dial, addresses, ownAddress);
    if ((known !== null && known.memberId !== 0) || attempt === joinAttemptsMax) return known;
    await sleep(runtime, joinPauseMs);
  }
}

async function askAll(dial: Dial, addresses: readonly string[], ownAddress: string): Promise<ClusterToJoin | null> {
  let known: ClusterToJoin | null = null;
  for (const address of addresses) {
    const info = await callOnce(dial(address), PlacementService.getClusterInfo, {}, joinAttemptMs);
    const list = info?.memberList;
    if (info === null || list === undefined || info.clusterId === 0) continue;
    const { members } = list;
    const memberId = members.find((m) => m.address === ownAddress)?.memberId ?? 0;
    known = { clusterId: info.clusterId, transportId: list.transportId, members, memberId };
    // Another member may already have heard of the new one.
    if (memberId !== 0) return known;
  }
  return known;
}
