import {
  describeVersionRange,
  supportedVersions,
  unreportedVersions,
  type VersionRange,
} from '../../src/model/cluster_version.js';
import type { Authenticator } from '../../src/access/authenticator.js';
import type { Logger } from '../../src/base/logger.js';
import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import { toError } from '../../src/base/thrown.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import type { Proposer } from '../group/proposer.js';
import { versionCheckMs, memberCallTimeoutMs } from '../limits.js';
import { responseOrNull, type MemberConnections } from '../members/member_connections.js';
import type { PlacementCommand } from '../state/commands.js';
import { TypedFailure } from '../typed_failure.js';
import type { ClusterView } from '../view/cluster_view.js';

export interface VersionUpgradeOptions {
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly view: ClusterView;
  readonly proposer: Pick<Proposer, 'propose'>;
  readonly connections: Pick<MemberConnections, 'unary'>;
  readonly memberId: number;
  /** The ids of all placement members, including this one. */
  readonly memberIds: () => readonly number[];
  /** The reasons to wait that do not concern the servers. */
  readonly listOtherBlockers: () => readonly string[];
  readonly fatal: (error: Error) => void;
}

/**
 * Raises the cluster version on the placement leader, in the two steps that src/model/cluster_version.ts
 * describes. Every store that has not been removed and every placement member must be reachable: a server
 * that is down may come back with an old binary.
 */
export class VersionUpgrade {
  /** What kept the version from rising at the last check, one sentence each. */
  blockers: readonly string[] = [];
  readonly #options: VersionUpgradeOptions;
  readonly #timer: TimerHandle;
  #isChecking = false;
  #isClosed = false;

  constructor(options: VersionUpgradeOptions) {
    this.#options = options;
    this.#timer = options.runtime.every(versionCheckMs, () => this.check());
  }

  /** Takes the next step if all servers are ready for it. */
  check(): void {
    const { view, logger, fatal } = this.#options;
    if (view.state.clusterVersion.active >= supportedVersions.max) this.blockers = [];
    else if (!this.#isChecking && !this.#isClosed && view.state.clusterId !== 0) {
      this.#isChecking = true;
      this.#step()
        .catch((error: unknown) => {
          if (error instanceof TypedFailure) logger.debug({ err: error }, 'cannot raise the cluster version yet');
          else fatal(toError(error));
        })
        .finally(() => (this.#isChecking = false));
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#timer.cancel();
  }

  async #step(): Promise<void> {
    const { view, proposer, logger } = this.#options;
    const { active, required } = view.state.clusterVersion;
    const command = required > active ? this.#planActivation(required) : await this.#planRequirement(required + 1);
    if (command === null || this.#isClosed) return;
    await proposer.propose(command);
    const { clusterVersion } = view.state;
    if (clusterVersion.active > active || clusterVersion.required > required) {
      logger.info({ ...clusterVersion }, 'raised the cluster version');
    }
  }

  async #planRequirement(version: number): Promise<PlacementCommand | null> {
    const { view, memberIds } = this.#options;
    const { nextStoreId, membersVersion } = view.state.metaRecord;
    const members = await Promise.all(
      memberIds().map(async (id) => [`placement member ${id}`, await this.#queryMember(id)] as const),
    );
    const stores = this.#storeIds().map((id) => [`store ${id}`, this.#reportedByStore(id)] as const);
    this.blockers = [...members, ...stores].flatMap(([server, range]) => {
      if (range === null) return [`${server} is not reachable`];
      return range.max < version ? [`${server} supports only ${describeVersionRange(range)}`] : [];
    });
    this.blockers = [...this.blockers, ...this.#options.listOtherBlockers()];
    // Members are recorded shortly after the bootstrap. Until then `membersVersion` is about to change.
    const areMembersRecorded = memberIds().every((id) => view.state.members.get(id) !== undefined);
    if (this.blockers.length > 0 || view.state.isVersionHeld || !areMembersRecorded) return null;
    return { kind: 'requireVersion', version, nextStoreId, membersVersion };
  }

  #planActivation(version: number): PlacementCommand | null {
    const { view } = this.#options;
    this.blockers = this.#storeIds()
      .filter((storeId) => (view.report(storeId)?.clusterVersion?.required ?? 0) < version)
      .map((storeId) => `store ${storeId} has not recorded cluster version ${version} yet`)
      .concat(this.#options.listOtherBlockers());
    const { nextStoreId } = view.state.metaRecord;
    return this.blockers.length === 0 ? { kind: 'activateVersion', version, nextStoreId } : null;
  }

  #storeIds(): number[] {
    return this.#options.view.state.stores.withoutTombstones().map(({ storeId }) => storeId);
  }

  /** Returns null if the store is not connected. */
  #reportedByStore(storeId: number): VersionRange | null {
    const { view } = this.#options;
    const report = view.isConnected(storeId) ? view.report(storeId) : undefined;
    return report === undefined ? null : (report.supportedVersions ?? unreportedVersions);
  }

  /** Returns null if the member does not respond. */
  async #queryMember(id: number): Promise<VersionRange | null> {
    const { connections, memberId } = this.#options;
    if (id === memberId) return supportedVersions;
    const info = await responseOrNull(connections.unary(id, PlacementService.getClusterInfo, {}, memberCallTimeoutMs));
    if (info === null || info.error !== undefined || info.memberId !== id) return null;
    return info.supportedVersions ?? unreportedVersions;
  }
}

interface OutdatedLeader {
  readonly requiredVersion: number;
  readonly access: Pick<Authenticator, 'hasTls' | 'isEnforced'>;
  readonly proposer: Pick<Proposer, 'propose'>;
  readonly options: Pick<VersionUpgradeOptions, 'logger' | 'fatal'>;
}

/**
 * Takes a cluster from an unsupported version to the latest one, before its leader serves. It waits for no
 * server, because the handshake keeps those of other releases away from every server that has the new version.
 */
export function proposeSkip({
  requiredVersion: version,
  access,
  proposer,
  options: { logger, fatal },
}: OutdatedLeader): void {
  if (version < supportedVersions.max) {
    const remedy = 'stop all servers, and then start them with this release (docs/upgrading.md)';
    fatal(new Error(`the cluster version is below ${supportedVersions.min}, and older members may run: ${remedy}`));
    return;
  }
  // No application can connect yet, so nothing shows which of them lack a user.
  const awaitsUsers = access.hasTls && !access.isEnforced;
  proposer.propose({ kind: 'skipToVersion', version, awaitsUsers }).then(
    (active) => logger.info({ active }, 'upgraded the cluster'),
    (error: unknown) => {
      if (error instanceof TypedFailure) logger.debug({ err: error }, 'cannot upgrade the cluster yet');
      else fatal(toError(error));
    },
  );
}
