import { Command } from 'commander';
import { type Logger as PinoLogger, pino } from 'pino';
import type { z } from 'zod';
import { serverCloseMsMax } from '../base/limits.js';
import { AssertionError } from '../base/assert.js';
import { ConfigError, resolveConfig } from '../base/config/config_schema.js';
import { exitCodes } from '../base/config/exit_codes.js';
import { DirectoryInUseError } from '../base/locks/directory_lock.js';
import type { Logger } from '../base/logger.js';
import { redactSecrets } from '../base/redact.js';
import { errorMessage } from '../base/thrown.js';
import { EngineError } from '../storage/engine.js';
import { AddressInUseError, BindError } from '../net/transport/port/host_port.js';
import { addConfigFlags, readConfigSources } from '../base/config/load_config.js';
import { packageVersion } from '../base/package_root.js';
import { restrictNewFiles } from '../base/private_path.js';
import { exitAfterError, killProcess } from './forced_exit.js';
import { writeReadyFile } from './ready_file.js';

/** The limit on a shutdown if the disk is known to be stalled. It leaves time to transfer leaderships. */
const stalledCloseMsMax = 3_000;

/** Logs use level names and ISO 8601 timestamps, which both people and log collectors can read. */
const logFormat = {
  timestamp: pino.stdTimeFunctions.isoTime,
  formatters: { level: (level: string) => ({ level }) },
};

export interface Server {
  start(): Promise<void>;
  close(): Promise<void>;
  /** Whether a thread is known to be blocked on the disk, so that a normal exit cannot finish. */
  isDiskStalled?(): boolean;
}

/** The facilities that the process provides to a server. */
export interface OwnProcess<C> {
  readonly config: C;
  /** The settings that do not come from a default, by their name in the file. */
  readonly explicitSettings: ReadonlySet<string>;
  readonly logger: Logger;
  /**
   * Exits the process without acknowledging anything more, after a disk or engine failure or a violated
   * invariant.
   */
  readonly fatal: (error: Error) => void;
  /** Shuts the server down gracefully and exits the process. */
  readonly stop: (reason: string) => void;
}

/** The configuration of every server includes a log level. */
type ServerConfig = z.ZodObject<{ readonly logLevel: z.ZodType<string> }>;

export interface ServerProgram<C extends ServerConfig, S extends Server> {
  /** The command name. For `skerry-store`, the environment variables start with SKERRY_STORE_. */
  readonly name: string;
  readonly description: string;
  readonly schema: C;
  /** Throws ConfigError. */
  readonly create: (provided: OwnProcess<z.output<C>>) => S | Promise<S>;
  /** Returns the fields of the server's ready line. */
  readonly ready: (server: S) => object;
  /** Returns the exit code for an error that is specific to this server, or null for any other error. */
  readonly chooseExitCode: (error: unknown) => number | null;
}

/**
 * Runs a server as a command. When the server is ready, it prints one line of JSON to standard output:
 *
 *     {"event":"ready","storeId":1,"clusterId":7,"address":"127.0.0.1:4711","metrics":"127.0.0.1:4712"}
 *
 * Logs go to standard error, and so does a plain-text message if the server cannot start. SIGTERM, SIGINT and
 * SIGHUP start a graceful shutdown, and a second signal kills the process. The exit codes are defined in
 * src/base/config/exit_codes.ts.
 */
export async function runServer<C extends ServerConfig, S extends Server>(
  program: ServerProgram<C, S>,
  argv: readonly string[],
): Promise<void> {
  const flags = parseFlags(program, argv);
  restrictNewFiles();
  let logger: PinoLogger | null = null;
  let serving = false;
  let created: Server | null = null;
  const fatal = (error: unknown): never => {
    const code = program.chooseExitCode(error) ?? chooseExitCode(error);
    // Most startup errors are for the user to fix and need no stack trace.
    const isOurFault = code === exitCodes.failure && (serving || error instanceof AssertionError);
    if (isOurFault && logger !== null) logger.fatal({ err: error }, 'the server failed and is exiting');
    else {
      for (const line of formatErrorLines(error)) process.stderr.write(`${program.name}: ${redactSecrets(line)}\n`);
      logger?.debug({ err: error }, 'the server could not start');
    }
    if (logger !== null && created?.isDiskStalled?.() === true) killProcess('the disk is stalled', logger);
    // Only a server that has been created can have blocked threads.
    return logger === null || created === null ? process.exit(code) : exitAfterError(code, logger);
  };
  process.on('uncaughtException', fatal);
  process.on('unhandledRejection', fatal);
  // If the process that reads the log exits, the server keeps running without a log.
  for (const output of [process.stdout, process.stderr]) output.on('error', () => undefined);
  try {
    const environmentPrefix = `${program.name.toUpperCase().replaceAll('-', '_')}_`;
    const sources = readConfigSources({ schema: program.schema, environmentPrefix, environment: process.env, flags });
    const config = resolveConfig(program.schema, sources);
    const explicitSettings = new Set(sources.flatMap(({ values }) => [...values.keys()]));
    // pino's default destination would retry its last line forever once the log has no reader.
    logger = pino({ ...logFormat, level: config.logLevel, base: { name: program.name } }, process.stderr);
    const log = logger;
    const stop = (reason: string): void => closeAndExit(server, reason, log);
    const server = await program.create({ config, explicitSettings, logger, fatal, stop });
    created = server;
    if (flags['check'] === true) {
      process.stderr.write(`${program.name}: the configuration is valid\n`, () => process.exit(exitCodes.ok));
      return;
    }
    stopOnSignal(stop, flags['exitOnStdinEnd'] === true);
    await server.start();
    if (closing) return;
    serving = true;
    const readyLine = `${JSON.stringify({ event: 'ready', ...program.ready(server) })}\n`;
    writeReadyFile(readyLine, logger);
    process.stdout.write(readyLine);
  } catch (error) {
    fatal(error);
  }
}

function parseFlags(
  { name, description, schema }: Pick<ServerProgram<ServerConfig, never>, 'name' | 'description' | 'schema'>,
  argv: readonly string[],
): Record<string, unknown> {
  const command = new Command(name)
    .description(description)
    .version(packageVersion)
    .option('--exit-on-stdin-end', 'stop when standard input ends, for a server that must not outlive its parent')
    .option('--check', 'validate the configuration and certificates, then exit (code 0 if they are valid)')
    .configureOutput({ outputError: (text, write) => write(redactSecrets(text)) })
    .exitOverride((error) => process.exit(error.exitCode === 0 ? exitCodes.ok : exitCodes.usage));
  addConfigFlags(command, schema);
  return command.parse([...argv], { from: 'user' }).opts();
}

/** Formats an error as one line per configuration problem, or as a single line for any other error. */
function formatErrorLines(error: unknown): readonly string[] {
  if (error instanceof ConfigError) return error.problems;
  return [errorMessage(error).replace(/\s*\n\s*/g, '; ')];
}

function chooseExitCode(error: unknown): number {
  const isInUse = error instanceof AddressInUseError || (error instanceof EngineError && error.code === 'locked');
  if (isInUse || error instanceof DirectoryInUseError) return exitCodes.conflict;
  return error instanceof ConfigError || error instanceof BindError ? exitCodes.usage : exitCodes.failure;
}

let closing = false;

function closeAndExit(server: Server, reason: string, logger: Logger): void {
  if (closing) killProcess('a second request to stop arrived', logger);
  closing = true;
  logger.info({ why: reason }, 'closing');
  setTimeout(() => killProcess('graceful shutdown did not finish in time', logger), serverCloseMsMax).unref();
  const killIfStalled = (): void => {
    if (server.isDiskStalled?.() === true) killProcess('the disk is stalled', logger);
  };
  setInterval(killIfStalled, stalledCloseMsMax).unref();
  server.close().then(
    () => process.exit(exitCodes.ok),
    (error: unknown) => {
      logger.error({ err: error }, 'graceful shutdown failed');
      killIfStalled();
      exitAfterError(exitCodes.failure, logger);
    },
  );
}

function stopOnSignal(stop: (reason: string) => void, onStdinEnd: boolean): void {
  let signals = 0;
  // A parent that gets the same signal also ends the standard input. That is not a second request to stop.
  const stopOnce = (reason: string): void => {
    if (!closing) stop(reason);
  };
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) {
    process.on(signal, () => (++signals > 1 ? stop(signal) : stopOnce(signal)));
  }
  if (!onStdinEnd) return;
  process.stdin.on('end', () => stopOnce('standard input ended'));
  process.stdin.on('error', () => stopOnce('standard input failed'));
  process.stdin.resume();
}
