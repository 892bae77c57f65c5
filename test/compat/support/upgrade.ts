import type { LocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import type { ServerProcess } from '../../../src/tools/local_cluster/server_process.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { pollCommand, SkerryCommand } from './command.js';

export interface ReportedVersion {
  readonly active: number;
  readonly required: number;
  readonly held: boolean;
  readonly blockers: readonly string[];
}

/** The steps of docs/upgrading.md, carried out with the current command. */
export class UpgradeSteps {
  readonly command: SkerryCommand;

  constructor(cluster: LocalCluster) {
    this.command = new SkerryCommand(packageRoot, cluster.environment);
  }

  async restartMember(member: ServerProcess): Promise<void> {
    await member.restart();
    await this.command.waitUntilHealthy();
  }

  async drainLeaders(store: ServerProcess): Promise<void> {
    await this.command.text(`store drain ${store.address} --leaders-only --wait`);
  }

  async cancelDrain(store: ServerProcess): Promise<void> {
    await this.command.text(`store drain ${store.address} --cancel`);
    await this.command.waitUntilHealthy();
  }

  version(): Promise<ReportedVersion> {
    return this.command.json('cluster version');
  }

  /** The leader checks the servers periodically, so its list of blockers lags behind a restart. */
  versionWithBlockers(count: number): Promise<ReportedVersion> {
    return pollCommand(`${count} servers block the next version`, async () => {
      const version = await this.version();
      const areReachable = version.blockers.every((blocker) => !blocker.includes('is not reachable'));
      return areReachable && version.blockers.length === count ? version : null;
    });
  }

  async waitForVersion(version: number): Promise<void> {
    await pollCommand(`cluster version ${version}`, async () =>
      (await this.version()).active === version ? true : null,
    );
  }
}
