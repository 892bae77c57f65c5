import type { Command } from 'commander';
import type { ClusterStatus } from '../../../client/index.js';
import type { HealthWarning } from '../../../gen/skerry/v1/admin.js';
import { adminCommand, noun } from '../command_context.js';
import { exitCodes } from '../command_errors.js';
import { describePartitioning, keyspaceViews } from './keyspace_command.js';
import { describeMirror } from './mirror_view.js';
import { type Column, formatLines, message, print, table } from '../output.js';
import { storeColumns, storeView } from './store_view.js';
import { versionCommand, versionSummary, versionView } from './version_command.js';
import { balanceCommand } from './cluster_balance.js';
import { waitCommand } from './cluster_wait.js';
import { repairTimeCommand } from './repair_time_command.js';
import { settingsCommand } from './settings_command.js';
import { plural } from '../../../base/plural.js';

export type ClusterReport = ReturnType<typeof clusterView>;

/**
 * `sound` means healthy, and is kept because scripts depend on it. `not known yet` means that some stores
 * have not reported to a new placement leader, so the list of problems may change.
 */
export type Health = 'sound' | 'unsound' | 'not known yet';

const healthCodes: Readonly<Record<Health, number>> = {
  sound: exitCodes.ok,
  unsound: exitCodes.failure,
  'not known yet': exitCodes.notKnownYet,
};

/** A terminal and the tour show the standard terms. Other output keeps the words that scripts may compare. */
export function describeHealth(health: Health, isForPeople = process.stdout.isTTY): string {
  if (!isForPeople || health === 'not known yet') return health;
  return health === 'sound' ? 'healthy' : 'unhealthy';
}

function classifyHealth({ storesUnheard, findings }: ClusterStatus): Health {
  if (storesUnheard) return 'not known yet';
  return findings.length === 0 ? 'sound' : 'unsound';
}

export function clusterView(status: ClusterStatus) {
  return {
    clusterId: status.clusterId,
    clusterVersion: versionView(status),
    placementLeader: status.leaderId,
    placementMembers: status.members.map(({ memberId, address }) => ({ memberId, address })),
    stores: status.stores.map(storeView),
    keyspaces: keyspaceViews(status),
    shards: status.shards,
    shardsWithoutLeader: status.shardsWithoutLeader,
    shardsUnderReplicated: status.shardsUnderReplicated,
    operatorsRunning: status.operatorsRunning,
    health: classifyHealth(status),
    // An older server gives no commands.
    findings: status.findings.map((problem, i): HealthWarning => ({ problem, command: status.cures[i] ?? '' })),
    /** Conditions that need attention but leave the cluster healthy. */
    warnings: status.warnings.map(({ problem, command }): HealthWarning => ({ problem, command })),
    /** True if the cluster has no TLS and is reachable from other machines. */
    insecure: status.insecure,
  };
}

const issueColumns: readonly Column<HealthWarning>[] = [
  { title: 'PROBLEM', value: (f) => f.problem },
  { title: 'COMMAND', value: (f) => f.command },
];

/** Returns the problems to display. Warnings and an insecure setup are listed, but are not unhealthy. */
function listIssues({ findings, warnings, insecure }: ClusterReport): readonly HealthWarning[] {
  const listed = [...findings, ...warnings.map((one) => ({ ...one, problem: `warning: ${one.problem}` }))];
  if (!insecure) return listed;
  const problem = 'insecure: there is no TLS, so anyone who can reach a port has full control of the cluster';
  return [...listed, { problem, command: 'skerry cert --hosts HOSTS' }];
}

function healthText(view: ClusterReport): string {
  const findings = listIssues(view);
  const problems = findings.length === 0 ? '' : table(findings, issueColumns);
  return view.health === 'unsound' ? problems : `${describeHealth(view.health)}\n${problems}`;
}

export function clusterText(view: ClusterReport): string {
  const members = view.placementMembers.map(
    (m) => `${m.memberId} (${m.address}${m.memberId === view.placementLeader ? ', leads' : ''})`,
  );
  const keyspaces = view.keyspaces.map((k) =>
    k.partitioning === null
      ? `${k.name} (${k.state})`
      : `${k.name} (${describePartitioning(k.partitioning)}, ${plural(k.replicas, 'replica')}, ${k.state})`,
  );
  const lines = [
    `cluster    ${view.clusterId}`,
    `version    ${versionSummary(view.clusterVersion)}`,
    `placement  ${members.join(', ')}`,
    `keyspaces  ${keyspaces.length === 0 ? 'none' : keyspaces.join(', ')}`,
    ...view.keyspaces.flatMap((k) => (k.mirror === null ? [] : [`mirror     ${k.name}: ${describeMirror(k.mirror)}`])),
    `shards     ${view.shards}, ${view.shardsWithoutLeader} without a leader, ` +
      `${view.shardsUnderReplicated} under-replicated`,
    `operators  ${view.operatorsRunning} running`,
    `health     ${describeHealth(view.health)}`,
  ];
  const findings = listIssues(view);
  const parts = [formatLines(lines), table(view.stores, storeColumns)];
  return [...parts, ...(findings.length === 0 ? [] : [table(findings, issueColumns)])].join('\n');
}

export function clusterCommand(): Command {
  const status = adminCommand('status')
    .description('summarize members, stores, keyspaces and shards')
    .run(async (admin) => {
      const view = clusterView(await admin.clusterStatus());
      await print(view, clusterText(view));
    });
  const health = adminCommand('health')
    .description(
      `list the cluster's problems; exit code ${exitCodes.failure} if there are any, ` +
        `${exitCodes.notKnownYet} if that is not known yet`,
    )
    .run(async (admin) => {
      const view = clusterView(await admin.clusterStatus());
      const { health, findings, warnings, insecure } = view;
      const healthy = health === 'sound';
      await print({ health, healthy, sound: healthy, findings, warnings, insecure }, healthText(view));
      if (health === 'not known yet')
        message('not all stores have reported to the placement leader yet: try again in a few seconds');
      process.exitCode = healthCodes[health];
    });
  return noun(
    'cluster',
    'show the status, health and version of the cluster, change its settings, and repair its time',
    [status, health, balanceCommand(), waitCommand(), settingsCommand(), versionCommand(), repairTimeCommand()],
  );
}
