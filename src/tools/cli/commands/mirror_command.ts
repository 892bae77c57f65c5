import { Command, Option } from 'commander';
import type { MirrorState } from '../../../client/core/history/mirror_access.js';
import { KeyspaceClient } from '../../../client/core/keyspace_client.js';
import { hasErrorCode } from '../../../client/errors.js';
import { AdminClient, type ConnectOptions, MetaClient, SkerryError } from '../../../client/index.js';
import { describePeer, isStandby } from '../../../model/mirror_state.js';
import { type MirrorRecord, MirrorRole } from '../../../gen/skerry/v1/mirror.js';
import { toEnumName } from '../../../model/enum_names.js';
import { revisionText } from '../../../net/wire/row_codec.js';
import { compareSettings, type Difference } from '../../mirror/copy_settings.js';
import { takeoverMs } from '../../mirror/limits.js';
import { runMirror } from '../../mirror/mirror.js';
import { formatTime } from '../../mirror/pair_checks.js';
import {
  checkForcedPromotion,
  forcePromotion,
  type Promotion,
  rehearseSwitchover,
  switchOver,
} from '../../mirror/promote.js';
import { readProblem } from '../../mirror/report.js';
import { atSource, isSourceError, type SourceOptions } from '../../mirror/source.js';
import { checkStandbyOf, connectStandby, inspect, resetStandby, type StandbyOptions } from '../../mirror/standby.js';
import {
  classifyDataLoss,
  describeLoss,
  describePromotion,
  isLineageChecked,
  listStatusNotes,
  reportLineage,
} from '../../mirror/statements.js';
import {
  commonOptions,
  connectionOptions,
  isTurnedOff,
  keyspaceOption,
  wholeNumber,
  withCluster,
} from '../command_context.js';
import { chooseExitCode, CommandError, exitCodes } from '../command_errors.js';
import { type Column, message, printLines, printOne, ProgressBar } from '../output.js';
import { onStopSignal } from '../stop_signals.js';

/** The commands of `skerry mirror`. The common options name the standby's cluster. */

interface MirrorFlags {
  readonly keyspace: string;
  readonly source?: string;
  readonly sourceKeyspace?: string;
  readonly sourceToken?: string;
  readonly sourceTls?: boolean;
  readonly sourceTlsCa?: string;
  readonly sourceTlsCert?: string;
  readonly sourceTlsKey?: string;
  readonly sourceTlsServername?: string;
}

const sourceFlags = [
  ['--source <members>', 'placement members of the source cluster', 'PLACEMENT'],
  ['--source-keyspace <name>', 'keyspace of the source cluster (default: the same name)', 'KEYSPACE'],
  ['--source-token <token>', 'access token for the source; prefer the environment variable', 'TOKEN'],
  ['--source-tls-ca <file>', 'like --tls-ca, for the source', 'TLS_CA'],
  ['--source-tls-cert <file>', 'like --tls-cert, for the source', 'TLS_CERT'],
  ['--source-tls-key <file>', 'like --tls-key; if it is encrypted, set SKERRY_SOURCE_TLS_PASSPHRASE', 'TLS_KEY'],
  ['--source-tls-servername <name>', 'like --tls-servername, for the source', 'TLS_SERVERNAME'],
  ['--source-tls', 'like --tls, for the source', 'TLS'],
] as const;

function pairCommand(name: string): Command {
  const command = new Command(name).addOption(keyspaceOption());
  for (const [flag, help, variable] of sourceFlags)
    command.addOption(new Option(flag, help).env(`SKERRY_SOURCE_${variable}`));
  return command;
}

/** The source inherits no credential of the standby, so neither cluster ever sees the other's. */
function sourceConnection(flags: MirrorFlags, command: Command, alternative = ''): ConnectOptions {
  if (flags.source === undefined || flags.source === '') {
    const problem = 'no source cluster specified: pass --source host:port or set SKERRY_SOURCE_PLACEMENT';
    throw new CommandError(exitCodes.usage, problem + alternative);
  }
  const { output, timeout } = commonOptions(command);
  return connectionOptions({
    output,
    timeout,
    placement: flags.source,
    token: flags.sourceToken,
    tls: flags.sourceTls === true && !isTurnedOff(command, 'sourceTls', 'SKERRY_SOURCE_TLS'),
    tlsCa: flags.sourceTlsCa,
    tlsCert: flags.sourceTlsCert,
    tlsKey: flags.sourceTlsKey,
    tlsServername: flags.sourceTlsServername,
    passphraseVariable: 'SKERRY_SOURCE_TLS_PASSPHRASE',
  });
}

function toSourceOptions({ keyspace, sourceKeyspace = '' }: MirrorFlags, connection: ConnectOptions): SourceOptions {
  const sourceName = sourceKeyspace === '' ? keyspace : sourceKeyspace;
  const options = { ...connection, keyspace: sourceName, connectTimeoutMs: connection.timeoutMs };
  return {
    sourceName,
    connectSource: () =>
      KeyspaceClient.connect({ ...options, pinKeyspace: true, shedLoad: false, listedShards: Infinity }),
  };
}

async function withSourceAdmin<T>(connection: ConnectOptions, use: (admin: AdminClient) => Promise<T>): Promise<T> {
  const admin = await atSource(AdminClient.connect(connection));
  return use(admin).finally(() => admin.close());
}

function findClusterId(connection: ConnectOptions): Promise<number> {
  return withSourceAdmin(connection, ({ clusterId }) => Promise.resolve(clusterId));
}

function withStandby<T>(
  flags: MirrorFlags,
  command: Command,
  use: (options: StandbyOptions) => Promise<T>,
): Promise<T> {
  return withCluster(command, (cluster) => use({ cluster, name: flags.keyspace, log: message }));
}

function recordView(keyspace: string, record: MirrorRecord | undefined, isChecked: boolean) {
  const role = record?.role ?? MirrorRole.UNSPECIFIED;
  const complete = role === MirrorRole.STANDBY || role === MirrorRole.PROMOTED ? record : undefined;
  return {
    keyspace,
    role: role === MirrorRole.UNSPECIFIED ? 'ordinary' : toEnumName(MirrorRole, role),
    peer: record?.peer ?? null,
    completeUpTo: complete === undefined ? null : formatTime(complete.completeAtMs),
    sourceRevision: complete === undefined ? null : revisionText(complete.cursor),
    // Scripts use this to tell a switchover from a forced promotion. `dataLoss` says what was proved.
    lossless: role === MirrorRole.PROMOTED ? record?.isLossless === true : null,
    dataLoss: classifyDataLoss(record),
    lineage: reportLineage(record, isChecked),
  };
}

function statusView(keyspace: string, state: MirrorState, isChecked: boolean) {
  const { record, timeMs, claimAgeMs, isUniform, hasRecoveredShard } = state;
  return {
    ...recordView(keyspace, record, isChecked),
    lagMs: record?.role === MirrorRole.STANDBY ? Math.max(0, timeMs - record.completeAtMs) : null,
    mirrorRunning: isStandby(record) ? claimAgeMs < takeoverMs : null,
    roleChanging: !isUniform && !hasRecoveredShard,
    damaged: isStandby(record) && hasRecoveredShard,
  };
}

const yesNo = (value: boolean | null): string => (value === null ? '-' : value ? 'yes' : 'no');

const recordColumns: readonly Column<ReturnType<typeof recordView>>[] = [
  { title: 'KEYSPACE', value: (r) => r.keyspace },
  { title: 'ROLE', value: (r) => r.role },
  { title: 'PEER', value: (r) => (r.peer === null ? '-' : describePeer(r.peer)) },
  { title: 'COMPLETE UP TO', value: (r) => r.completeUpTo ?? '-' },
  { title: 'SOURCE REVISION', value: (r) => r.sourceRevision ?? '-' },
];

const statusColumns: readonly Column<ReturnType<typeof statusView>>[] = [
  ...recordColumns,
  { title: 'LAG', value: (s) => (s.lagMs === null ? '-' : `${(s.lagMs / 1000).toFixed(1)} s`) },
  { title: 'MIRROR RUNNING', value: (s) => yesNo(s.mirrorRunning) },
  { title: 'LINEAGE', value: (s) => s.lineage ?? '-' },
];

interface RunFlags extends MirrorFlags {
  readonly replicas?: number;
  readonly policies: boolean;
  readonly recopy?: boolean;
  readonly keepRunning?: boolean;
}

const keepRunningVariable = 'SKERRY_MIRROR_KEEP_RUNNING';

function runCommand(): Command {
  return pairCommand('run')
    .description('keep a standby keyspace in step with its source, until this process is stopped')
    .option('--replicas <count>', 'replicas of each shard, if the standby has to be created', wholeNumber(1))
    .option('--no-policies', "create the standby without the source's policy, even if that confines its data")
    .option('--recopy', "copy again if the source's history no longer reaches the standby's cursor")
    .addOption(
      new Option('--keep-running', 'wait instead of exiting after a promotion, or until a reset').env(
        keepRunningVariable,
      ),
    )
    .action(async (flags: RunFlags, command: Command) => {
      const connection = sourceConnection(flags, command);
      const findSourceClusterId = () => findClusterId(connection);
      const named = toSourceOptions(flags, connection);
      const readPolicy = () => withSourceAdmin(connection, (admin) => admin.getKeyspacePolicy(named.sourceName));
      const source = { ...named, findSourceClusterId, readSourcePolicy: flags.policies ? readPolicy : undefined };
      const stopping = new AbortController();
      // A second signal ends the process immediately.
      const removeHandlers = onStopSignal(() => {
        removeHandlers();
        stopping.abort();
      });
      let bar: ProgressBar | null = null;
      const progress = (entries: number): void =>
        (bar ??= new ProgressBar('entries copied', 0, 'entry copied')).add(entries);
      const log = (text: string): void => {
        bar?.finish();
        bar = null;
        message(text);
      };
      const { replicas, recopy } = flags;
      const keepRunning = flags.keepRunning === true && !isTurnedOff(command, 'keepRunning', keepRunningVariable);
      await withStandby(flags, command, (standby) =>
        runMirror({ ...standby, ...source, replicas, recopy, keepRunning, progress, log, signal: stopping.signal }),
      ).finally(removeHandlers);
    });
}

/** Reading the standby needs no grant on the metadata table, so the status does not fail without one. */
async function findProblem(standby: StandbyOptions, keyspaceId: number): Promise<string | null> {
  try {
    return await readProblem(standby, keyspaceId);
  } catch (error) {
    if (!(error instanceof SkerryError)) throw error;
    message(`it is unknown whether the mirror has reported a problem: ${error.message}`);
    return null;
  }
}

function statusCommand(): Command {
  return new Command('status')
    .description('show the role of a keyspace, and how far a standby is behind its source')
    .addOption(keyspaceOption())
    .action((flags: MirrorFlags, command: Command) =>
      withStandby(flags, command, async (standby) => {
        const client = await connectStandby(standby);
        const state = await inspect(client).finally(() => client.close());
        const problem = isStandby(state.record) ? await findProblem(standby, client.keyspaceId) : null;
        const problemColumns = problem === null ? [] : [{ title: 'PROBLEM', value: () => problem }];
        const view = statusView(standby.name, state, isLineageChecked(state, problem));
        await printOne({ ...view, problem }, [...statusColumns, ...problemColumns]);
        for (const note of listStatusNotes(state)) message(note);
      }),
    );
}

interface PromoteFlags extends MirrorFlags {
  readonly force?: boolean;
  readonly confirm?: string;
  readonly dryRun?: boolean;
}

function findDifferences(
  flags: MirrorFlags,
  connection: ConnectOptions,
  { cluster, name }: StandbyOptions,
): Promise<Difference[]> {
  const { sourceName } = toSourceOptions(flags, connection);
  return withSourceAdmin(connection, (admin) =>
    compareSettings({ admin, name: sourceName }, { admin: cluster.admin, name }, cluster.runtime.wallMs()),
  );
}

const unknownSettings = 'it is unknown whether applications would miss users, roles or limits';

/** Returns the standby's state, and what applications would miss, or null if that is unknown. */
async function rehearse(flags: PromoteFlags, command: Command, standby: StandbyOptions) {
  if (flags.force === true) {
    const client = await connectStandby(standby);
    const state = await inspect(client).finally(() => client.close());
    checkForcedPromotion(state, standby.name, flags.confirm === standby.name);
    if (state.record?.role === MirrorRole.STANDBY) message(describeLoss(state.record));
    message(`${unknownSettings}, because --force does not contact the source`);
    return { state, differences: null };
  }
  const connection = sourceConnection(flags, command, '; if the source is lost, use --force');
  const state = await rehearseSwitchover({ ...standby, ...toSourceOptions(flags, connection) });
  try {
    return { state, differences: await findDifferences(flags, connection, standby) };
  } catch (error) {
    if (!hasErrorCode(error, 'PERMISSION_DENIED')) throw error;
    message(`${unknownSettings}: ${error.message}`);
    return { state, differences: null };
  }
}

async function printDryRun(flags: PromoteFlags, command: Command): Promise<void> {
  const { state, differences } = await withStandby(flags, command, (standby) => rehearse(flags, command, standby));
  const missing = differences?.map(({ problem }) => problem) ?? null;
  const none = missing === null ? 'unknown' : 'no users, roles or limits';
  const isChecked = flags.force !== true || isLineageChecked(state, null);
  await printOne({ ...statusView(flags.keyspace, state, isChecked), dryRun: true, missing }, [
    ...statusColumns,
    ...(missing === null || missing.length === 0 ? [none] : missing).map((text) => ({
      title: 'MISSING',
      value: () => text,
    })),
  ]);
  for (const note of listStatusNotes(state)) message(note);
  if (differences?.some(({ copy }) => copy !== undefined) === true)
    message('to copy them, run `skerry mirror copy-settings`');
  message('nothing was changed');
}

function copySettingsCommand(): Command {
  return pairCommand('copy-settings')
    .description("copy the users, tokens, roles and limits of the source keyspace to the standby's cluster")
    .option('--confirm <name>', 'repeat the keyspace name to copy to a keyspace that was promoted')
    .action((flags: MirrorFlags & { readonly confirm?: string }, command: Command) => {
      const connection = sourceConnection(flags, command);
      return withStandby(flags, command, async (standby) => {
        const clusterId = await findClusterId(connection);
        const record = await checkStandbyOf(standby, {
          clusterId,
          name: toSourceOptions(flags, connection).sourceName,
        });
        if (!isStandby(record) && flags.confirm !== flags.keyspace) {
          const problem = `keyspace ${flags.keyspace} was promoted, and may be in use`;
          const effect = 'this replaces its limits, and can restore revoked tokens';
          throw new CommandError(exitCodes.usage, `${problem}: ${effect}; to do so, add --confirm ${flags.keyspace}`);
        }
        const [copied, left]: [string[], string[]] = [[], []];
        for (const { problem, copy } of await findDifferences(flags, connection, standby)) {
          await copy?.();
          (copy === undefined ? left : copied).push(problem);
        }
        const lines = [...copied.map((text) => `fixed: ${text}`), ...left.map((text) => `left: ${text}`)];
        await printLines({ copied, left }, lines.length > 0 ? lines : ['nothing to copy']);
        if (left.length > 0) message('an administrator must decide on the differences that are left');
      });
    });
}

async function promote(flags: PromoteFlags, command: Command): Promise<Promotion> {
  if (flags.force === true)
    return withStandby(flags, command, (standby) => forcePromotion(standby, flags.confirm === flags.keyspace));
  const connection = sourceConnection(flags, command, '; if the source is lost, use --force');
  const sourceMeta = await atSource(MetaClient.connect(connection));
  return withStandby(flags, command, (standby) =>
    switchOver({ ...standby, ...toSourceOptions(flags, connection), sourceMeta }),
  ).finally(() => sourceMeta.close());
}

/** A source that rejects the credentials is alive, and forcing would leave both keyspaces writable. */
function suggestForce(error: unknown): never {
  if (isSourceError(error) && chooseExitCode(error) === exitCodes.unavailable)
    message('a switchover needs the source; if it is lost, promote the standby with --force');
  throw error;
}

function promoteCommand(): Command {
  return pairCommand('promote')
    .description('stop writes at the source, catch up, and make the standby writable')
    .option('--force', 'do not contact the source, and lose the writes that have not been mirrored')
    .option('--confirm <name>', "with --force at a switchover's source: confirm that its standby is lost")
    .option('--dry-run', 'change nothing; make the checks, and list what applications would miss')
    .action(async (flags: PromoteFlags, command: Command) => {
      if (flags.dryRun === true) return printDryRun(flags, command).catch(suggestForce);
      const promotion = await promote(flags, command).catch(suggestForce);
      await printOne(recordView(flags.keyspace, promotion, promotion.isLossless), recordColumns);
      for (const line of describePromotion(promotion, flags.keyspace)) message(line);
    });
}

function resetCommand(): Command {
  return pairCommand('reset')
    .description('make a keyspace a standby whose entries the mirror deletes and copies again')
    .option('--confirm <name>', 'repeat the keyspace name to confirm that its entries are lost')
    .action(async (flags: MirrorFlags & { readonly confirm?: string }, command: Command) => {
      const source = toSourceOptions(flags, sourceConnection(flags, command));
      const confirm = (record: MirrorRecord | undefined): void => {
        if (flags.confirm === flags.keyspace) return;
        const where = `keyspace ${flags.keyspace} at ${commonOptions(command).placement ?? ''}`;
        const warning = isStandby(record) ? '' : ', which is not a standby and may be in use';
        throw new CommandError(
          exitCodes.usage,
          `this deletes all entries of ${where}${warning}: to do so, add --confirm ${flags.keyspace}`,
        );
      };
      await withStandby(flags, command, (standby) => resetStandby({ ...standby, ...source }, confirm));
      message(`keyspace ${flags.keyspace} serves no requests until \`skerry mirror run\` has copied its source`);
    });
}

/** The default command would take a misspelled one for its own argument. */
function rejectUnknownCommand({ args: [word], commands }: Command): void {
  const names = commands.map((command) => command.name());
  if (word === undefined || word.startsWith('-') || word === 'help' || names.includes(word)) return;
  throw new CommandError(exitCodes.usage, `unknown command '${word}': use one of ${names.join(', ')}`);
}

export function mirrorCommand(): Command {
  return new Command('mirror')
    .description('keep a standby of a keyspace in this cluster, and promote it')
    .hook('preSubcommand', rejectUnknownCommand)
    .addCommand(runCommand(), { isDefault: true })
    .addCommand(statusCommand())
    .addCommand(copySettingsCommand())
    .addCommand(promoteCommand())
    .addCommand(resetCommand());
}
