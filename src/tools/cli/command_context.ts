import { resolve } from 'node:path';
import { Command, InvalidArgumentError, Option } from 'commander';
import { parseDuration, parseMilliseconds } from '../../base/duration_text.js';
import type { BackupCluster } from '../backup/backup_cluster.js';
import { nodeRuntime } from '../../base/node_runtime.js';
import { KeyspaceClient } from '../../client/core/keyspace_client.js';
import {
  AdminClient,
  connect,
  MetaClient,
  type SkerryClient,
  type ClientTls,
  type ConnectOptions,
  type Kv,
  type Locality,
} from '../../client/index.js';
import type { EmbeddedHandle } from '../../embedded/attachment.js';
import { CommandError, exitCodes } from './command_errors.js';
import type { Format } from './output.js';
import { checkPaths } from './path_arguments.js';

/** The connection options that all commands share. This file also opens and closes their clients. */
export interface CommonOptions {
  readonly placement?: string | undefined;
  readonly profileFile?: string | undefined;
  readonly database?: string;
  /** The connection to `database`, which replaces `placement` (database_option.ts). */
  readonly embedded?: EmbeddedHandle['connection'];
  /** Set instead of `embedded` if `database` is missing. The command calls it after its own checks. */
  readonly createDatabase?: () => Promise<void>;
  readonly tls?: boolean;
  readonly tlsCa?: string | undefined;
  readonly tlsCert?: string | undefined;
  readonly tlsKey?: string | undefined;
  readonly tlsServername?: string | undefined;
  /** The variable with the passphrase of the key. Default: SKERRY_TLS_PASSPHRASE. */
  readonly passphraseVariable?: string;
  readonly keyspace?: string;
  readonly locality?: Locality;
  readonly token?: string | undefined;
  readonly output: Format;
  readonly timeout: number;
}

/**
 * Returns a parser for whole numbers of at least `min`. It throws InvalidArgumentError, which commander
 * reports as a usage error.
 */
export function wholeNumber(min: number, max = Infinity): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (!/^\d+$/.test(text) || !Number.isSafeInteger(value) || value < min) {
      throw new InvalidArgumentError(`It must be a whole number of at least ${min}.`);
    }
    if (value > max) throw new InvalidArgumentError(`It must be at most ${max}.`);
    return value;
  };
}

/** Like wholeNumber(), for a number of milliseconds that may also have a unit, as in 250ms, 5s or 2h. */
export function milliseconds(min: number): (text: string) => number {
  return (text) => {
    const value = parseMilliseconds(text);
    if (value === null || value < min) {
      throw new InvalidArgumentError(`It must be a whole number of at least ${min} (ms), or a time such as 5s or 2h.`);
    }
    return value;
  };
}

/** Parses a duration such as 90d into milliseconds. */
export function duration(text: string): number {
  const durationMs = parseDuration(text);
  if (durationMs === null) throw new InvalidArgumentError('It must be a number followed by m, h or d, such as 90d.');
  return durationMs;
}

/** The flags of a connection, each with its help and its environment variable. */
const connectionFlags = [
  ['--profile-file <file>', 'profile.json of a deployed cluster, instead of --placement and --tls-*', 'SKERRY_PROFILE'],
  ['--placement <members>', 'placement members as host:port,host:port', 'SKERRY_PLACEMENT'],
  ['--database <directory>', 'directory of an embedded database, instead of --placement', 'SKERRY_DATABASE'],
  ['--token <token>', 'access token; prefer the environment variable, which other users cannot see', 'SKERRY_TOKEN'],
  ['--tls-ca <file>', 'connect with TLS, and verify servers against these CA certificates', 'SKERRY_TLS_CA'],
  ['--tls-cert <file>', 'client certificate', 'SKERRY_TLS_CERT'],
  [
    '--tls-key <file>',
    'private key of the client certificate; if it is encrypted, set SKERRY_TLS_PASSPHRASE',
    'SKERRY_TLS_KEY',
  ],
  ['--tls-servername <name>', 'name to expect in server certificates instead of the host', 'SKERRY_TLS_SERVERNAME'],
  ['--tls', 'connect with TLS, using --tls-ca or the CAs that Node.js trusts', 'SKERRY_TLS'],
] as const;

export function addCommonOptions(program: Command): Command {
  for (const [flag, help, variable] of connectionFlags) program.addOption(new Option(flag, help).env(variable));
  return program
    .addOption(new Option('--output <format>', 'how to print results').choices(['table', 'json']).default('table'))
    .option('--timeout <ms>', 'timeout of one operation', milliseconds(1), 10_000);
}

export function keyspaceOption(): Option {
  return new Option('--keyspace <name>', 'keyspace to use').default('default').env('SKERRY_KEYSPACE');
}

export function commonOptions(command: Command): CommonOptions {
  const options = command.optsWithGlobals<CommonOptions>();
  return isTurnedOff(command, 'tls', 'SKERRY_TLS') ? { ...options, tls: false } : options;
}

/** Commander turns a flag on if its variable exists, whatever the value is. */
export function isTurnedOff(command: Command, option: string, variable: string): boolean {
  const isFromEnvironment = command.getOptionValueSourceWithGlobals(option) === 'env';
  return isFromEnvironment && /^(|0|false|no|off)$/i.test(process.env[variable] ?? '');
}

function resolvePlacement(options: CommonOptions): string {
  if (options.placement === undefined || options.placement === '') {
    throw new CommandError(
      exitCodes.usage,
      'no placement members specified: pass --placement host:port or set SKERRY_PLACEMENT, or use --profile-file',
    );
  }
  return options.placement;
}

/** Any of the TLS options enables TLS. */
function resolveTls(options: CommonOptions): ClientTls | undefined {
  const { tls = false, tlsCa, tlsCert, tlsKey, tlsServername, passphraseVariable = 'SKERRY_TLS_PASSPHRASE' } = options;
  // An empty environment variable counts as unset.
  const given = [tlsCa, tlsCert, tlsKey, tlsServername].map((text) => (text === '' ? undefined : text));
  if (!tls && given.every((text) => text === undefined)) return undefined;
  const [ca, cert, key, servername] = given;
  checkPaths([ca, cert, key]);
  // The passphrase has no flag, because other users can see a command line.
  return { ca, cert, key, servername, passphrase: process.env[passphraseVariable] };
}

export function connectionOptions(
  options: CommonOptions,
): Pick<ConnectOptions, 'placement' | 'profile' | 'token' | 'timeoutMs' | 'tls' | 'dial' | 'runtime'> {
  const { token, timeout: timeoutMs, embedded, profileFile: profile = '' } = options;
  if (embedded !== undefined) return { ...embedded, token, timeoutMs };
  checkPaths([profile]);
  if (profile !== '') return { profile, token, timeoutMs };
  return { placement: resolvePlacement(options), token, timeoutMs, tls: resolveTls(options) };
}

/** Returns the variables that pass this connection on to a child command, which also inherits the environment. */
export function buildEnvironment(options: CommonOptions): Record<string, string> {
  const { tls, tlsCa, tlsCert, tlsKey, tlsServername, token } = options;
  const given = {
    TLS: tls === true ? 'true' : undefined,
    TLS_CA: tlsCa,
    TLS_CERT: tlsCert,
    TLS_KEY: tlsKey,
    TLS_SERVERNAME: tlsServername,
    TOKEN: token,
  };
  const variables = Object.entries(given).flatMap(([name, value]) =>
    value === undefined ? [] : [[`SKERRY_${name}`, value]],
  );
  const { placement, profile } = connectionOptions(options);
  const isEmbedded = options.embedded !== undefined;
  const target = {
    SKERRY_PLACEMENT: isEmbedded ? '' : String(placement ?? ''),
    SKERRY_PROFILE: profile === undefined ? '' : resolve(profile),
    SKERRY_DATABASE: isEmbedded ? resolve(options.database ?? '') : '',
  };
  return { ...target, ...(Object.fromEntries(variables) as Record<string, string>) };
}

/** Runs `use` with a client, and closes the client afterwards even if `use` fails. */
async function withClosing<C extends { close(): void | Promise<void> }, T>(
  connected: Promise<C>,
  use: (client: C) => Promise<T>,
): Promise<T> {
  const client = await connected;
  try {
    return await use(client);
  } finally {
    await client.close();
  }
}

export async function withClient<T>(command: Command, use: (client: SkerryClient) => Promise<T>): Promise<T> {
  return withKv(command, (kv) => use(kv.raw));
}

export async function withKv<T>(command: Command, use: (kv: Kv) => Promise<T>): Promise<T> {
  return withClosing(connect({ ...connectOptions(command), shedLoad: false }), async (kv) => {
    const result = await use(kv);
    await kv.raw.settled();
    return result;
  });
}

function connectOptions(command: Command): ConnectOptions {
  const options = commonOptions(command);
  const { keyspace, locality, timeout: connectTimeoutMs } = options;
  return { ...connectionOptions(options), keyspace, locality, connectTimeoutMs };
}

/** For commands that work with several keyspaces, or with the whole cluster. */
export async function withCluster<T>(command: Command, use: (cluster: BackupCluster) => Promise<T>): Promise<T> {
  // Backups, restores and mirrors use every shard, and group their writes by the cached routes.
  const fixed = { pinKeyspace: true, shedLoad: false, listedShards: Infinity };
  const connect: BackupCluster['connect'] = (keyspace, options) =>
    KeyspaceClient.connect({ ...connectOptions(command), ...options, keyspace, ...fixed });
  return withAdmin(command, (admin) =>
    withMeta(command, (meta) =>
      use({ admin, meta, runtime: { ...nodeRuntime(), wallMs: () => admin.clusterTimeMs() }, connect }),
    ),
  );
}

export async function withAdmin<T>(command: Command, use: (admin: AdminClient) => Promise<T>): Promise<T> {
  return withClosing(AdminClient.connect(connectionOptions(commonOptions(command))), use);
}

export async function withMeta<T>(command: Command, use: (meta: MetaClient) => Promise<T>): Promise<T> {
  return withClosing(MetaClient.connect(connectionOptions(commonOptions(command))), use);
}

/** A command that opens a client for its action and closes it afterwards. */
export class ClientCommand<Client> extends Command {
  readonly #withClient: (command: Command, use: (client: Client) => Promise<void>) => Promise<void>;

  constructor(name: string, connected: (command: Command, use: (client: Client) => Promise<void>) => Promise<void>) {
    super(name);
    this.#withClient = connected;
  }

  /** Like action(), but passes the client before the arguments. Commander does not type the arguments. */
  run(use: (client: Client, ...args: never[]) => Promise<void>): this {
    return this.action((...args) => this.#withClient(this, (client) => use(client, ...(args as never[]))));
  }
}

/** Creates a command group, such as `store`, with its subcommands. */
export function noun(name: string, description: string, verbs: readonly Command[]): Command {
  return verbs.reduce((all, verb) => all.addCommand(verb), new Command(name).description(description));
}

export function adminCommand(name: string): ClientCommand<AdminClient> {
  return new ClientCommand(name, withAdmin);
}

export function metadataCommand(name: string): ClientCommand<MetaClient> {
  return new ClientCommand(name, withMeta);
}

export function keysCommand(name: string): ClientCommand<SkerryClient> {
  return new ClientCommand<SkerryClient>(name, withClient).addOption(keyspaceOption());
}
