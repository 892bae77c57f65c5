import { Command, Option } from 'commander';
import type { MirrorState } from '../../../client/core/history/mirror_access.js';
import { KeyspaceClient } from '../../../client/core/keyspace_client.js';
import { type ConnectOptions, MetaClient } from '../../../client/index.js';
import { isStandby } from '../../../model/mirror_state.js';
import { type MirrorRecord, MirrorRole } from '../../../net/gen/skerry/v1/mirror.js';
import { revisionText } from '../../../net/wire/row_codec.js';
import { takeoverMs } from '../../mirror/limits.js';
import { runMirror } from '../../mirror/mirror.js';
import { describePeer, formatTime } from '../../mirror/pair_checks.js';
import { forcePromotion, switchOver } from '../../mirror/promote.js';
import { atSource, type SourceOptions } from '../../mirror/source.js';
import { inspect, resetStandby, type StandbyOptions } from '../../mirror/standby.js';
import {
  commonOptions,
  connectionOptions,
  isTurnedOff,
  keyspaceOption,
  wholeNumber,
  withCluster,
} from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { type Column, enumName, message, printOne, ProgressBar } from '../output.js';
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
    connectSource: () => KeyspaceClient.connect({ ...options, pinKeyspace: true, shedLoad: false }),
  };
}

function withStandby<T>(
  flags: MirrorFlags,
  command: Command,
  use: (options: StandbyOptions) => Promise<T>,
): Promise<T> {
  return withCluster(command, (cluster) => use({ cluster, name: flags.keyspace, log: message }));
}

function recordView(keyspace: string, record: MirrorRecord | undefined) {
  const role = record?.role ?? MirrorRole.UNSPECIFIED;
  const complete = role === MirrorRole.STANDBY || role === MirrorRole.PROMOTED ? record : undefined;
  return {
    keyspace,
    role: role === MirrorRole.UNSPECIFIED ? 'ordinary' : enumName(MirrorRole, role),
    peer: record?.peer ?? null,
    completeUpTo: complete === undefined ? null : formatTime(complete.completeAtMs),
    sourceRevision: complete === undefined ? null : revisionText(complete.cursor),
    lossless: role === MirrorRole.PROMOTED ? record?.isLossless === true : null,
  };
}

function statusView(keyspace: string, { record, timeMs, claimAgeMs, isUniform, hasRecoveredShard }: MirrorState) {
  return {
    ...recordView(keyspace, record),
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
];

function runCommand(): Command {
  return pairCommand('run')
    .description('keep a standby keyspace in step with its source, until this process is stopped')
    .option('--replicas <count>', 'replicas of each shard, if the standby has to be created', wholeNumber(1))
    .option('--recopy', "copy again if the source's history no longer reaches the standby's cursor")
    .action(
      async (flags: MirrorFlags & { readonly replicas?: number; readonly recopy?: boolean }, command: Command) => {
        const source = toSourceOptions(flags, sourceConnection(flags, command));
        const stopping = new AbortController();
        // A second signal ends the process immediately.
        const removeHandlers = onStopSignal(() => {
          removeHandlers();
          stopping.abort();
        });
        let bar: ProgressBar | null = null;
        const progress = (entries: number): void => (bar ??= new ProgressBar('entries copied', 0)).add(entries);
        const log = (text: string): void => {
          bar?.finish();
          bar = null;
          message(text);
        };
        const { replicas, recopy } = flags;
        await withStandby(flags, command, (standby) =>
          runMirror({ ...standby, ...source, replicas, recopy, progress, log, signal: stopping.signal }),
        ).finally(removeHandlers);
      },
    );
}

function statusCommand(): Command {
  return new Command('status')
    .description('show the role of a keyspace, and how far a standby is behind its source')
    .addOption(keyspaceOption())
    .action((flags: MirrorFlags, command: Command) =>
      withStandby(flags, command, async ({ cluster, name }) => {
        const client = await cluster.connect(name);
        const state = await inspect(client).finally(() => client.close());
        const view = statusView(name, state);
        await printOne(view, statusColumns);
        if (view.role === 'copying') message('the standby cannot be read or promoted until its copy is complete');
        if (view.role === 'frozen')
          message('a switchover has stopped its writes: repeat `skerry mirror promote` at its peer');
        if (view.roleChanging) message('some shards have another role: if a command was interrupted, repeat it');
        if (view.damaged) message('the standby may have lost entries in an unsafe recovery: run `skerry mirror reset`');
      }),
    );
}

async function promote(
  flags: MirrorFlags & { readonly force?: boolean; readonly confirm?: string },
  command: Command,
): Promise<MirrorRecord> {
  if (flags.force === true)
    return withStandby(flags, command, (standby) => forcePromotion(standby, flags.confirm === flags.keyspace));
  const connection = sourceConnection(flags, command, '; if the source is lost, use --force');
  const sourceMeta = await atSource(MetaClient.connect(connection)).catch(suggestForce);
  return withStandby(flags, command, (standby) =>
    switchOver({ ...standby, ...toSourceOptions(flags, connection), sourceMeta }),
  ).finally(() => sourceMeta.close());
}

function suggestForce(error: unknown): never {
  message('a switchover needs the source; if it is lost, promote the standby with --force');
  throw error;
}

function promoteCommand(): Command {
  return pairCommand('promote')
    .description('stop writes at the source, catch up, and make the standby writable')
    .option('--force', 'do not contact the source, and lose the writes that have not been mirrored')
    .option('--confirm <name>', "with --force at a switchover's source: confirm that its standby is lost")
    .action(async (flags: MirrorFlags, command: Command) => {
      const record = await promote(flags, command);
      const view = recordView(flags.keyspace, record);
      await printOne(view, recordColumns);
      const source = describePeer(record.peer);
      if (view.lossless === null) message(`keyspace ${flags.keyspace} accepts writes again`);
      else if (view.lossless)
        message(`no write was lost; to keep ${source} in step, run a mirror in the other direction`);
      else message(`later writes to ${source} are missing, and it was not stopped: keep applications away from it`);
      if (record.isDamaged) message('warning: earlier entries may be missing too, because of an unsafe recovery');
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

export function mirrorCommand(): Command {
  return new Command('mirror')
    .description('keep a standby of a keyspace in this cluster, and promote it')
    .addCommand(runCommand(), { isDefault: true })
    .addCommand(statusCommand())
    .addCommand(promoteCommand())
    .addCommand(resetCommand());
}
