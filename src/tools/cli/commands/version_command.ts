import type { ClusterStatus } from '../../../client/index.js';
import { must } from '../../../base/assert.js';
import type { Command } from 'commander';
import { supportedVersions, versionHoldKey } from '../../../model/cluster_version.js';
import { adminCommand, metadataCommand, withMeta } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { print, printLines } from '../output.js';

export interface VersionView {
  /** The version whose features are in use. */
  readonly active: number;
  /** Servers that do not support this version are rejected. */
  readonly required: number;
  readonly held: boolean;
  /** The servers that keep the version from rising. */
  readonly blockers: readonly string[];
}

export function versionView(status: ClusterStatus): VersionView {
  const { active, required } = must(status.clusterVersion, 'the version in the status');
  return { active, required, held: status.versionHeld, blockers: status.versionBlockers };
}

/** A summary in one line, such as `1 (held)`. */
export function versionSummary({ active, required, held, blockers }: VersionView): string {
  if (required > active) return `${active} (rising to ${required})`;
  if (held) return `${active} (held)`;
  return blockers.length === 0 ? `${active}` : `${active} (\`skerry cluster version\` shows why it does not rise)`;
}

function printVersion(view: VersionView): Promise<void> {
  const title = view.required > view.active || view.held ? versionSummary(view) : `${view.active}`;
  return printLines(view, [`cluster version ${title}`, ...view.blockers.map((line) => `  ${line}`)]);
}

/** `skerry cluster version` shows the cluster version, and its subcommands hold and release it. */
export function versionCommand(): Command {
  const hold = adminCommand('hold')
    .description('keep the current cluster version, so that upgraded servers can be rolled back')
    .run(async (admin, _flags: unknown, command: Command) => {
      await withMeta(command, (meta) => meta.set(versionHoldKey, 'held'));
      // The status is read after the hold is committed, so a raise that came first is visible in it.
      const view = { ...versionView(await admin.clusterStatus()), held: true };
      await printVersion(view);
      if (view.required === view.active) return;
      const problem = `the cluster already requires version ${view.required}, so a rollback is no longer possible`;
      throw new CommandError(exitCodes.failure, `${problem}; the hold applies to later versions`);
    });
  const release = metadataCommand('release')
    .description('let the cluster version rise once all servers support a newer one; a raise cannot be undone')
    .run(async (meta) => {
      const wasHeld = await meta.delete(versionHoldKey);
      const text = wasHeld ? 'released the hold on the cluster version' : 'the cluster version was not held';
      await print({ wasHeld }, `${text}\n`);
    });
  return adminCommand('version')
    .description(`show the cluster version; this release supports versions up to ${supportedVersions.max}`)
    .addCommand(hold)
    .addCommand(release)
    .run(async (admin) => printVersion(versionView(await admin.clusterStatus())));
}
