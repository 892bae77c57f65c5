import { Command } from 'commander';
import { type Logger as PinoLogger, pino } from 'pino';
import type { z } from 'zod';
import { AssertionError } from '../base/assert.js';
import { ConfigError } from '../base/config_schema.js';
import { exitCodes } from '../base/exit_codes.js';
import type { Logger } from '../base/logger.js';
import { redactSecrets } from '../base/redact.js';
import { messageOf } from '../base/thrown.js';
import { EngineError } from '../engine/engine.js';
import { AddressInUseError, BindError } from '../transport/port/host_port.js';
import { addConfigFlags, loadConfig } from './load_config.js';
import { packageVersion } from './package_root.js';
import { writeReadyFile } from './ready_file.js';

/** The process ends after this time, even if closing is not finished. */
const closeMsMax = 15_000;

/** Levels by name and times as ISO 8601: people read them, and so do all collectors of logs. */
const logFormat = {
  timestamp: pino.stdTimeFunctions.isoTime,
  formatters: { level: (level: string) => ({ level }) },
};

export interface Server {
  start(): Promise<void>;
  close(): Promise<void>;
}

/** What a server gets from its process. */
export interface OwnProcess<C> {
  readonly config: C;
  readonly logger: Logger;
  /** Disk or engine failed, or an invariant is broken: nothing is acknowledged any more, the process ends. */
  readonly fatal: (error: Error) => void;
  /** Closes in order and ends the process. */
  readonly stop: (why: string) => void;
}

/** Every server has a log. */
type ServerConfig = z.ZodObject<{ readonly logLevel: z.ZodType<string> }>;

export interface ServerProgram<C extends ServerConfig, S extends Server> {
  /** The command, for example `skerry-store`. Its variables in the environment begin with SKERRY_STORE_. */
  readonly name: string;
  readonly description: string;
  readonly schema: C;
  /** Throws ConfigError. */
  readonly create: (given: OwnProcess<z.output<C>>) => S;
  /** What the server reports when it is ready. */
  readonly ready: (server: S) => object;
  /** The exit codes of errors that only this server has; null: another error. */
  readonly chooseExitCode: (error: unknown) => number | null;
}

/**
 * A server as a command. One line of JSON on standard output says that it serves:
 *
 *     {"event":"ready","storeId":1,"clusterId":7,"address":"127.0.0.1:4711","metrics":"127.0.0.1:4712"}
 *
 * Logs go to standard error, as does one plain line if it cannot start. SIGTERM, SIGINT and SIGHUP close it
 * in order; a second signal ends it at once. Exit codes: src/base/exit_codes.ts.
 */
export async function runServer<C extends ServerConfig, S extends Server>(
  program: ServerProgram<C, S>,
  argv: readonly string[],
): Promise<void> {
  const flags = flagsOf(program, argv);
  let logger: PinoLogger | null = null;
  let serving = false;
  const fatal = (error: unknown): never => {
    const code = program.chooseExitCode(error) ?? chooseExitCode(error);
    // Most errors at the start are the user's to fix, and need no stack.
    const isOurFault = code === exitCodes.failure && (serving || error instanceof AssertionError);
    if (isOurFault && logger !== null) logger.fatal({ err: error }, 'the server failed and is exiting');
    else {
      for (const line of linesOf(error)) process.stderr.write(`${program.name}: ${redactSecrets(line)}\n`);
      logger?.debug({ err: error }, 'the server could not start');
    }
    process.exit(code);
  };
  process.on('uncaughtException', fatal);
  process.on('unhandledRejection', fatal);
  // Whoever read the log has ended. The server serves on without one.
  for (const output of [process.stdout, process.stderr]) output.on('error', () => undefined);
  try {
    const environmentPrefix = `${program.name.toUpperCase().replaceAll('-', '_')}_`;
    const config = loadConfig({ schema: program.schema, environmentPrefix, environment: process.env, flags });
    // Not pino's own way to write: its last line would be tried for ever when nobody reads the log any more.
    logger = pino({ ...logFormat, level: config.logLevel, base: { name: program.name } }, process.stderr);
    const log = logger;
    const stop = (why: string): void => closeAndExit(server, why, log);
    const server = program.create({ config, logger, fatal, stop });
    if (flags['check'] === true) process.exit(exitCodes.ok);
    stopWhenAsked(stop, flags['exitOnStdinEnd'] === true);
    await server.start();
    serving = true;
    const readyLine = `${JSON.stringify({ event: 'ready', ...program.ready(server) })}\n`;
    writeReadyFile(readyLine, logger);
    process.stdout.write(readyLine);
  } catch (error) {
    fatal(error);
  }
}

function flagsOf(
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

/** Every problem of a configuration is a line of its own; anything else is one line. */
function linesOf(error: unknown): readonly string[] {
  if (error instanceof ConfigError) return error.problems;
  return [messageOf(error).replace(/\s*\n\s*/g, '; ')];
}

function chooseExitCode(error: unknown): number {
  const taken = error instanceof AddressInUseError || (error instanceof EngineError && error.code === 'locked');
  if (taken) return exitCodes.conflict;
  return error instanceof ConfigError || error instanceof BindError ? exitCodes.usage : exitCodes.failure;
}

let closing = false;

function closeAndExit(server: Server, why: string, logger: Logger): void {
  if (closing) process.exit(exitCodes.failure);
  closing = true;
  logger.info({ why }, 'closing');
  setTimeout(() => process.exit(exitCodes.failure), closeMsMax).unref();
  server.close().then(
    () => process.exit(exitCodes.ok),
    (error: unknown) => {
      logger.error({ err: error }, 'graceful shutdown failed');
      process.exit(exitCodes.failure);
    },
  );
}

function stopWhenAsked(stop: (why: string) => void, onStdinEnd: boolean): void {
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) process.on(signal, () => stop(signal));
  if (!onStdinEnd) return;
  process.stdin.on('end', () => stop('standard input ended'));
  process.stdin.on('error', () => stop('standard input failed'));
  process.stdin.resume();
}
