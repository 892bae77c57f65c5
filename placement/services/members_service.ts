import { markReached } from '../../src/base/coverage_marks.js';
import { unreportedVersions, versionConflict } from '../../src/model/cluster_version.js';
import { MemberRole, type MembersServer, MembersService, type MemberStatus } from '../../src/gen/skerry/v1/members.js';
import { isWildcard, parseHostPort, wildcardProblem } from '../../src/net/transport/port/host_port.js';
import { handleIntroduction } from '../group/member_directories.js';
import { addressBytesMax, memberCallTimeoutMs } from '../limits.js';
import { describeLag } from '../members/member_changes.js';
import type { PlacementMember } from '../group/placement_member.js';
import { rejectArgument, rejectPrecondition, TypedFailure } from '../typed_failure.js';
import { checkCharacters } from '../calls/text_checks.js';
import { timeoutError } from '../leader/leader_call.js';
import { atLeader, findClusterError, type LeaderContext, local, serve } from '../calls/unary.js';

/** Requests about the placement group's members. The leader's Membership class carries out the changes. */
export function membersService(member: PlacementMember): MembersServer {
  const methods = MembersService;
  return {
    list: atLeader(member, methods.list, () => ({ members: listMemberStatuses(member) })),
    add: atLeader(member, methods.add, async ({ address, wait }, ctx) => {
      checkAddress(address);
      // Wait until the initial members are recorded. Otherwise their ids would be allocated again.
      await until(ctx, () => allRecorded(member));
      await checkNotLost(ctx, address);
      const memberId = await ctx.work.eventWatch.onBehalfOf(ctx.caller.author.user, [`member at ${address}`], () =>
        member.proposer.propose({ kind: 'putMember', memberId: 0, address }),
      );
      const votes = (): boolean => member.groupStatus().confState.voters.includes(memberId);
      if (wait) await until(ctx, votes);
      return { memberId };
    }),
    remove: atLeader(member, methods.remove, async ({ memberId, wait, force }, ctx) => {
      // A new leader does not know yet which members the stores know.
      const isChecked = !force && member.state.members.get(memberId)?.leaving === false;
      if (isChecked) await ctx.until(() => ctx.work.view.isWarmedUp(), ctx.remainingMs() / 2);
      const { voters } = member.groupStatus().confState;
      await ctx.work.eventWatch.onBehalfOf(ctx.caller.author.user, [`member ${memberId}`], () =>
        ctx.work.removals.remove(memberId, { voters, force }),
      );
      if (wait) await until(ctx, () => member.state.members.get(memberId) === undefined);
      return {};
    }),
    // A joining member accepts the list before it has a state, because it may know no member that could send
    // one.
    tell: serve(member, methods.tell, ({ clusterId, list, moved }) => {
      const isOwnGroup = list?.transportId === member.options.transportId;
      // A founding member may have lost power before it stored the cluster id. It needs the list to rejoin.
      const isFounding = isOwnGroup && (member.clusterId === 0 || clusterId === 0);
      const rejection = isFounding ? null : findClusterError(member.clusterId, clusterId);
      if (rejection !== null) throw new TypedFailure(rejection);
      if (member.state.clusterId === 0) markReached('stateless-member-notified');
      if (list !== undefined) member.learnMembers(list);
      if (moved !== undefined && isOwnGroup) {
        checkAddress(moved.address);
        member.locateMember(moved, list);
      }
      return {};
    }),
    meet: local(member, methods.meet, (request) => {
      if (request.transportId === member.options.transportId) {
        const supported = request.supportedVersions ?? unreportedVersions;
        const version = { ...member.state.clusterVersion, required: member.requiredVersion };
        const conflict = versionConflict(`placement member ${request.memberId}`, supported, version);
        if (conflict !== null) rejectPrecondition('VERSION_UNSUPPORTED', conflict);
      }
      return handleIntroduction(member.options, request);
    }),
  };
}

/**
 * Waits for a condition. After a timeout, the change continues and the caller may retry.
 * @throws TypedFailure if the condition does not hold in time
 */
async function until(ctx: LeaderContext, holds: () => boolean): Promise<void> {
  await ctx.until(holds);
  if (!holds()) throw timeoutError(ctx);
}

/**
 * Adding an address twice returns the same member, so that the call can be retried. But a member that has
 * already run cannot start on an empty directory, so its id is useless to a caller who wants to replace it.
 */
async function checkNotLost(ctx: LeaderContext, address: string): Promise<void> {
  const { member } = ctx;
  const { memberId: ownId, directories, transport } = member.options;
  const holder = member.state.members.all().find((one) => one.address === address && !one.leaving);
  if (holder === undefined || holder.memberId === ownId) return;
  const { memberId } = holder;
  const hasRun =
    member.groupStatus().confState.voters.includes(memberId) ||
    directories.firstDirectories.some((first) => first.memberId === memberId);
  if (!hasRun) return;
  await ctx.until(() => transport.isConnected(memberId), Math.min(memberCallTimeoutMs, ctx.remainingMs() / 2));
  if (transport.isConnected(memberId)) return;
  if (member.leading !== ctx.work) throw timeoutError(ctx);
  rejectPrecondition(
    'MEMBER_EXISTS',
    `placement member ${memberId} already has the address ${address}, and does not respond: start it with its ` +
      `data directory or, if that is lost, run skerry placement member remove ${memberId} --wait and add it again`,
  );
}

function allRecorded(member: PlacementMember): boolean {
  return member.groupStatus().confState.voters.every((id) => member.state.members.get(id) !== undefined);
}

export function listMemberStatuses(member: PlacementMember): MemberStatus[] {
  const status = member.groupStatus();
  const { voters, learners } = status.confState;
  const { memberChange } = member;
  const leaving = new Set(member.state.members.all().flatMap((m) => (m.leaving ? [m.memberId] : [])));
  return member.members().map(({ memberId: id, address }) => {
    const progress = status.progress.find((p) => p.replicaId === id);
    const leader = id === status.replicaId;
    return {
      memberId: id,
      address,
      role: voters.includes(id) ? MemberRole.VOTER : learners.includes(id) ? MemberRole.LEARNER : MemberRole.JOINING,
      leader,
      leaving: leaving.has(id),
      reachable: leader || member.options.transport.isConnected(id),
      lag: leader ? 0 : status.lastIndex - (progress?.match ?? 0),
      waitsFor:
        memberChange?.kind === 'wait' && memberChange.memberId === id
          ? memberChange.reason
          : (describeLag(status, id) ?? ''),
    };
  });
}

function checkAddress(address: string): void {
  if (!parseHostPort(address)?.port)
    rejectArgument('address', 'NOT_AN_ADDRESS', `"${address}" is not host:port, as in 10.0.0.4:4000`);
  if (isWildcard(address)) rejectArgument('address', 'ADDRESS_WILDCARD', wildcardProblem(address));
  if (Buffer.byteLength(address, 'utf8') > addressBytesMax)
    rejectArgument('address', 'ADDRESS_TOO_LONG', `an address may have at most ${addressBytesMax} bytes`);
  checkCharacters('address', 'NOT_AN_ADDRESS', [address]);
}
