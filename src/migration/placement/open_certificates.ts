/**
 * Below cluster version 14, every certificate had full access until `skerry access require`. The applications of such
 * a cluster may have no users, so TLS must not begin to imply access control before they have.
 *
 * - A rolling upgrade raises the version only once every known certificate has a user.
 * - The upgrade of a stopped cluster cannot know the applications that will return. It leaves the cluster open to
 *   certificates until `skerry access require`, and health says so.
 *
 * Each server reports the certificates that have connected to it, whether or not they have made a call. The leader
 * records those without a user as expected users, where placement has also kept every name that has opened a session.
 * A name therefore outlasts a failover, a restart, and its application's connection.
 */
import type { PlacementMember, UpgradeGate } from '../../../placement/group/placement_member.js';
import type { LeaderWork } from '../../../placement/leader/leader_work.js';
import { memberCallTimeoutMs, versionCheckMs } from '../../../placement/limits.js';
import { responseOrNull } from '../../../placement/members/member_connections.js';
import { expectedUsersMax, findUserNumber } from '../../../placement/state/user_sessions.js';
import { TypedFailure } from '../../../placement/typed_failure.js';
import type { TimerHandle } from '../../base/runtime.js';
import { toError } from '../../base/thrown.js';
import type { HealthWarning } from '../../gen/skerry/v1/admin.js';
import { PlacementService } from '../../gen/skerry/v1/placement.js';
import { userNamePattern } from '../../model/identity.js';

/** The time that clients get to connect to the server that was upgraded last, and that servers get to report them. */
export const reconnectWaitMs = 30_000;
const namedCertificatesMax = 100;
const enforceNow = 'skerry access require';

export class OpenCertificates implements UpgradeGate {
  readonly #member: PlacementMember;
  readonly #work: LeaderWork;
  readonly #timer: TimerHandle;
  /** What the servers reported at the last check. */
  #reported: readonly string[] = [];
  /** Since when every server has reported, or null. */
  #completeSinceMs: number | null = null;
  #hasWaited = false;
  #isChecking = false;

  constructor(member: PlacementMember, work: LeaderWork) {
    this.#member = member;
    this.#work = work;
    this.#timer = member.options.runtime.every(versionCheckMs, () => this.#check());
  }

  listBlockers(): string[] {
    if (!this.#isOpen) return [];
    const problems = this.#listCertificates().map(({ problem }) => problem);
    if (problems.length > 0 || this.#hasWaited) return problems;
    return [`certificates without a user have ${reconnectWaitMs / 1000} s to connect to the upgraded servers`];
  }

  listWarnings(): HealthWarning[] {
    if (!this.#isOpen) return [];
    const problem = 'every certificate still has full access';
    // Enforcing the grants now could lock out an application whose server has not reported it yet.
    const advice = this.#hasWaited
      ? { problem: `${problem}: give each application a user, and then enforce the grants`, command: enforceNow }
      : { problem: `${problem}, and not all servers have named theirs yet`, command: 'skerry cluster version' };
    return [...this.#listCertificates(), advice];
  }

  close(): void {
    this.#timer.cancel();
  }

  get #isOpen(): boolean {
    return this.#member.access.hasTls && !this.#member.access.isEnforced && this.#member.state.clusterId !== 0;
  }

  #listCertificates(): HealthWarning[] {
    const { users, sessions } = this.#member.state.access.rules;
    const expected = sessions?.expectedUsers.map(({ name }) => name) ?? [];
    const known = new Set(users.map(({ name }) => name));
    const names = [...new Set([...expected, ...this.#reported]).difference(known)].sort();
    const warnings = names.slice(0, namedCertificatesMax).map(describeCertificate);
    // The list of expected users has overflowed, so some names are lost.
    const areSomeLost = sessions?.hasHashedIds === true || sessions?.hashOwners !== undefined;
    if (!areSomeLost && names.length <= namedCertificatesMax) return warnings;
    return [...warnings, { problem: 'further certificates have connected without a user', command: enforceNow }];
  }

  #check(): void {
    if (this.#isChecking || !this.#isOpen) return;
    this.#isChecking = true;
    const { logger, fatal } = this.#member.options;
    this.#collect()
      .catch((error: unknown) => {
        if (error instanceof TypedFailure) logger.debug({ err: error }, 'cannot record a certificate yet');
        else fatal(toError(error));
      })
      .finally(() => (this.#isChecking = false));
  }

  async #collect(): Promise<void> {
    const { options, proposer } = this.#member;
    const { view } = this.#work;
    const reports = await Promise.all(this.#member.members().map(({ memberId }) => this.#askMember(memberId)));
    for (const { storeId } of view.state.stores.withoutTombstones())
      reports.push(view.isConnected(storeId) ? view.report(storeId)?.certificates?.names : undefined);
    this.#reported = [...new Set(reports.flatMap((names) => names ?? []))];
    const nowMs = options.runtime.nowMs();
    this.#completeSinceMs = reports.includes(undefined) ? null : (this.#completeSinceMs ?? nowMs);
    this.#hasWaited = nowMs - (this.#completeSinceMs ?? nowMs) >= reconnectWaitMs;
    for (const user of this.#reported.filter((name) => userNamePattern.test(name))) {
      const { rules } = this.#member.state.access;
      if (this.#member.leading !== this.#work || (rules.sessions?.expectedUsers.length ?? 0) >= expectedUsersMax)
        return;
      // Members of release 0.7.0 understand this command, and the unused session costs nothing.
      if (findUserNumber(rules, user) === 0)
        await proposer.propose({ kind: 'allocateUserSession', user, wallMs: options.runtime.wallMs() });
    }
  }

  /** Returns undefined if the member does not respond, or runs an older release. */
  async #askMember(id: number): Promise<readonly string[] | undefined> {
    const { connections, memberId, seenCertificates } = this.#member.options;
    if (id === memberId) return seenCertificates?.report(this.#member.access)?.names ?? [];
    const info = await responseOrNull(connections.unary(id, PlacementService.getClusterInfo, {}, memberCallTimeoutMs));
    return info?.certificates?.names;
  }
}

function describeCertificate(name: string): HealthWarning {
  if (userNamePattern.test(name))
    return {
      problem: `the certificate of ${name} has connected without a user`,
      command: `skerry user set ${name} ROLE`,
    };
  return { problem: `the certificate ${name} names no user: replace it`, command: 'skerry cert --users NAME' };
}
