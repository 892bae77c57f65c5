import { Command, InvalidArgumentError } from 'commander';
import { plural } from '../../../base/plural.js';
import type { PlacementRecoveryPlan } from '../../../../placement/rebuild/rebuild_placement.js';
import { PlacementRecoveryError, type RecoveryErrorReason } from '../../../../placement/rebuild/recovery_error.js';
import { ConfigError } from '../../../base/config/config_schema.js';
import { nodeRuntime } from '../../../base/node_runtime.js';
import { parseHostPort } from '../../../net/transport/port/host_port.js';
import { noun } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { type Column, message, printJson, printLines, tableLines, wantsJson } from '../output.js';
import { placementMigration } from '../../../migration/placement/index.js';

/** `skerry recover placement` recovers a placement service that has permanently lost its majority. */

const confirmation = 'The other placement members are stopped permanently';

const exitCodeByReason: Readonly<Record<RecoveryErrorReason, number>> = {
  INVALID_TARGET: exitCodes.usage,
  STORE_UNAVAILABLE: exitCodes.unavailable,
  CLUSTER_MISMATCH: exitCodes.failure,
  VERSION_UNSUPPORTED: exitCodes.conflict,
  NO_CATALOG: exitCodes.conflict,
  PLACEMENT_ALIVE: exitCodes.conflict,
  PLAN_CHANGED: exitCodes.conflict,
};

const storeColumns: readonly Column<PlacementRecoveryPlan['stores'][number]>[] = [
  { title: 'STORE', value: (s) => s.storeId },
  { title: 'ADDRESS', value: (s) => s.address },
  { title: 'REPLICAS', value: (s) => s.replicas },
  { title: 'RESPONDS', value: (s) => (s.problem === '' ? 'yes' : `no: ${s.problem}`) },
];

const keyspaceColumns: readonly Column<PlacementRecoveryPlan['keyspaces'][number]>[] = [
  { title: 'KEYSPACE', value: (k) => k.name },
  { title: 'SHARDS', value: (k) => k.shards },
  { title: 'MISSING RANGES', value: (k) => k.gaps },
];

interface TargetFlags {
  readonly config?: string;
  readonly stores?: readonly string[];
}

/** @throws InvalidArgumentError, which commander reports as a usage error */
function parseAddresses(text: string): string[] {
  const addresses = text.split(',');
  if (addresses.every((address) => parseHostPort(address)?.port)) return addresses;
  throw new InvalidArgumentError('It must be a list of addresses, such as 10.0.0.4:4100.');
}

function targetCommand(name: string): Command {
  return new Command(name)
    .option('--config <file>', 'configuration file of the stopped member; SKERRY_PLACEMENT_* variables also apply')
    .option('--stores <addresses>', 'host:port of any store; required if the member has lost its data', parseAddresses);
}

async function recover(
  { config: file, stores = [] }: TargetFlags,
  planId: string | null,
): Promise<PlacementRecoveryPlan> {
  // These modules load the server's dependencies, which would slow down the start of every other command.
  const [{ recoverMember }, { MemberDirectoryError }, { placementConfigSchema: schema }, { loadConfig }] =
    await Promise.all([
      import('../../../../placement/rebuild/recover_member.js'),
      import('../../../../placement/group/member_directory.js'),
      import('../../../../placement/placement_config.js'),
      import('../../../base/config/load_config.js'),
    ]);
  try {
    const sources = { environmentPrefix: 'SKERRY_PLACEMENT_', environment: process.env, flags: { config: file } };
    const config = loadConfig({ schema, ...sources });
    return await recoverMember({
      config,
      runtime: nodeRuntime(),
      migration: placementMigration,
      seeds: stores,
      planId,
    });
  } catch (error) {
    if (error instanceof PlacementRecoveryError) throw new CommandError(exitCodeByReason[error.reason], error.message);
    if (error instanceof MemberDirectoryError) throw new CommandError(exitCodes.usage, error.message);
    if (!(error instanceof ConfigError)) throw error;
    throw new CommandError(
      exitCodes.usage,
      `the member's configuration (--config) is invalid: ${error.problems.join('; ')}`,
    );
  }
}

function formatPlan(plan: PlacementRecoveryPlan): string[] {
  const { survivor, member, access } = plan;
  const source =
    survivor === null ? 'the stores' : `this member (term ${survivor.term}, index ${survivor.index}) and the stores`;
  const lines = [
    `cluster   ${plan.clusterId}`,
    `source    ${source}`,
    `group     member ${member.memberId} at ${member.address}`,
    `access    ${access.required ? 'required' : 'open'}; ` +
      `${plural(access.users, 'user')}, ${plural(access.roles, 'role')}, ${plural(access.tokens, 'token')}`,
    `metadata  ${plural(plan.metadataEntries, 'entry', 'entries')}`,
  ];
  const warnings = plan.warnings.map((warning) => `warning: ${warning}`);
  return [
    ...lines,
    '',
    ...tableLines(plan.stores, storeColumns),
    '',
    ...tableLines(plan.keyspaces, keyspaceColumns),
    '',
    ...warnings,
  ];
}

export function recoverPlacementCommand(): Command {
  const plan = targetCommand('plan')
    .description('show what a stopped member and the stores can recover')
    .action(async (flags: TargetFlags) => {
      const found = await recover(flags, null);
      await printLines({ ...found, confirmation }, formatPlan(found));
      if (wantsJson()) return;
      const config = flags.config === undefined ? '' : ` --config ${flags.config}`;
      const stores = flags.stores === undefined ? '' : ` --stores ${flags.stores.join(',')}`;
      message('the other placement members can never rejoin with their data directories; to apply the plan:');
      message(`  skerry recover placement apply${config}${stores} --plan ${found.planId} --confirm "${confirmation}"`);
    });
  const apply = targetCommand('apply')
    .description('apply a plan: make the stopped member a group of one, and fence off all other members')
    .requiredOption('--plan <id>', 'id of the plan, as `recover placement plan` printed it')
    .requiredOption('--confirm <text>', 'the sentence that `recover placement plan` asks for')
    .action(async (flags: TargetFlags & { plan: string; confirm: string }) => {
      if (flags.confirm !== confirmation)
        throw new CommandError(exitCodes.usage, `--confirm must be "${confirmation}"`);
      const applied = await recover(flags, flags.plan);
      if (wantsJson()) await printJson(applied);
      message(`placement member ${applied.member.memberId} is now the only member of cluster ${applied.clusterId}`);
      message('start it with its usual configuration, then add the others with: skerry placement member add HOST:PORT');
      if (applied.survivor !== null) return;
      message('restore the metadata table with: skerry backup restore --from LOCATION --metadata --no-entries');
    });
  return noun('placement', 'recover a placement service that has permanently lost its majority', [plan, apply]);
}
