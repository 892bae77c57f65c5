/**
 * The upgrade of a cluster whose version is below the supported ones. Its servers must all be stopped first.
 *
 * 1. A placement member with such a state looks for servers that still run an older release. If it finds one, it
 *    exits, and its directory still opens with that release.
 * 2. Otherwise it marks its directory. Older releases then refuse the directory, and the member refuses them as peers.
 * 3. Once marked members have a majority, their leader applies the old log and proposes `skipToVersion`, which
 *    converts the state (placement/leader/version_upgrade.ts). Until then, placement serves nothing.
 * 4. Each store waits for placement to report that version, and records it before it opens a replica
 *    (store/placement/registration.ts). From then on it refuses older peers too.
 *
 * Step 1 only spares the operator an outage. Safety rests on the marks and the handshake, so a server that was
 * unreachable or forgotten gets no entry that it could misread. Each step is one atomic write, and a restart
 * repeats those that are missing.
 */
import { MemberDirectoryError } from '../../../placement/group/member_directory.js';
import type { PlacementMember } from '../../../placement/group/placement_member.js';
import { memberCallTimeoutMs } from '../../../placement/limits.js';
import { callOnce } from '../../../placement/members/member_connections.js';
import { type GetClusterInfoResponse, PlacementService } from '../../gen/skerry/v1/placement.js';
import { DescribeStoreRequest, PlacementRecoveryService } from '../../gen/skerry/v1/placement_recovery.js';
import { supportedVersions } from '../../model/cluster_version.js';
import { type Dial, RpcError } from '../../net/rpc/channel.js';

/** The stores of earlier cluster versions may lack DescribeStore. */
const describeStoreVersion = 3;

const namedServersMax = 5;

/** Steps 1 and 2. @throws MemberDirectoryError if a server of an older release is running */
export async function prepareUpgrade(member: PlacementMember, dial: Dial): Promise<void> {
  if (!needsMark(member)) return;
  const [members, oldStores] = await Promise.all([askMembers(member, dial), findOldStores(member)]);
  const versions = members.flatMap(({ clusterVersion }) => clusterVersion ?? []);
  // Only this member is behind. It follows its group, which may be in a rolling upgrade.
  if (versions.some(({ active }) => active >= supportedVersions.min)) {
    if (versions.some(({ required }) => required >= supportedVersions.max)) await markIfOutdated(member);
    return;
  }
  const oldMembers = members
    .filter((info) => (info.supportedVersions?.max ?? 0) < supportedVersions.max)
    .map(({ memberId }) => `placement member ${memberId}`);
  const running = [...oldMembers, ...oldStores];
  if (running.length > 0) throw stillRunningError(member, running);
  await markIfOutdated(member);
}

/** Step 2. */
export async function markIfOutdated(member: PlacementMember): Promise<void> {
  if (!needsMark(member)) return;
  const { directories, logger } = member.options;
  await directories.markRequired(supportedVersions.max);
  logger.info(
    { ...member.state.clusterVersion, isHeld: member.state.isVersionHeld },
    'marked the data directory for an upgrade, which needs a majority of the members and ignores a hold',
  );
}

/** After a power cut, the state can be empty although the log is not, so `isOutdated` is not enough. */
function needsMark({ state, options: { directories } }: PlacementMember): boolean {
  const isOld = directories.takesPart && state.clusterVersion.active < supportedVersions.min;
  return isOld && directories.requiredVersion < supportedVersions.max;
}

/** Returns the responses of the other members of the group that are running. */
async function askMembers(member: PlacementMember, dial: Dial): Promise<GetClusterInfoResponse[]> {
  const { memberId, transportId } = member.options;
  const others = member.members().filter((other) => other.memberId !== memberId);
  const responses = await Promise.all(
    others.map(({ address }) => callOnce(dial(address), PlacementService.getClusterInfo, {}, memberCallTimeoutMs)),
  );
  return responses.flatMap((info) => (info?.memberList?.transportId === transportId ? info : []));
}

async function findOldStores(member: PlacementMember): Promise<string[]> {
  const stores = member.state.stores.withoutTombstones().filter(({ address }) => address !== '');
  const areOld = await Promise.all(stores.map(({ address }) => isOldStore(member, address)));
  return stores.filter((_, at) => areOld[at]).map(({ storeId, address }) => `store ${storeId} at ${address}`);
}

/** A store of this release does not respond before it has a supported version. */
async function isOldStore({ state, options }: PlacementMember, address: string): Promise<boolean> {
  const channel = options.dialStore(address);
  try {
    const [request, limits] = [DescribeStoreRequest.create(), { timeoutMs: memberCallTimeoutMs }];
    const { store, clusterVersion } = await channel.unary(PlacementRecoveryService.describeStore, request, limits);
    return store?.clusterId === state.clusterId && (clusterVersion?.active ?? 0) < supportedVersions.min;
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    return error.failure === 'unimplemented' && state.clusterVersion.required < describeStoreVersion;
  } finally {
    channel.close();
  }
}

function stillRunningError({ state }: PlacementMember, servers: readonly string[]): MemberDirectoryError {
  const unnamed = servers.length - namedServersMax;
  const names = servers.slice(0, namedServersMax).join(', ') + (unnamed > 0 ? ` and ${unnamed} more` : '');
  return new MemberDirectoryError(
    `the cluster has version ${state.clusterVersion.active}, a rolling upgrade needs version ` +
      `${supportedVersions.min}, and servers of an older release are running (${names}): stop all servers, and then ` +
      'start them with this release (docs/upgrading.md). Until then, the older release still opens this directory',
  );
}
