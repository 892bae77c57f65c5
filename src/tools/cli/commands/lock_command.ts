import type { Command } from 'commander';
import type { Kv, Lock } from '../../../client/index.js';
import { ChildCommand } from '../child_command.js';
import {
  ClientCommand,
  commonOptions,
  buildEnvironment,
  keyspaceOption,
  milliseconds,
  withKv,
} from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { lockKillShare } from '../limits.js';
import { message } from '../output.js';
import { exitCodeOfSignal, onStopSignal } from '../stop_signals.js';
import { lockVariables } from './kv_conditions.js';

/** Further signals that would end this process and leave the command running. */
const otherSignals = ['SIGQUIT', 'SIGUSR2', 'SIGALRM'] as const;
/** A terminal sends these to the command as well. */
const keyboardSignals: readonly NodeJS.Signals[] = ['SIGINT', 'SIGQUIT'];

interface LockFlags {
  readonly ttl: number;
  readonly wait: boolean;
}

/**
 * `skerry lock` runs a command while holding a lock.
 *
 *     renewal ├────────── ... ──────────┤ SIGTERM ──┤ SIGKILL ─┤ others can acquire the lock
 *             0                        3/4         7/8       ttl
 *
 * The lock is held until the command and all processes that it started have exited. If this process is
 * killed, a watchdog terminates them. Nothing terminates them while this process is paused, so the command
 * also gets the lock's fencing token for its writes.
 */
export function lockCommand(): Command {
  return new ClientCommand<Kv>('lock', withKv)
    .description('run a command while holding a lock: skerry lock NAME -- COMMAND ...')
    .argument('<name>')
    .argument('<command...>', 'command to run; skerry exits with its exit code')
    .addOption(keyspaceOption())
    .option('--ttl <ms>', 'time after which the lock expires if its holder crashes', milliseconds(1), 15_000)
    .option('--no-wait', `exit with code ${exitCodes.conflict} if the lock is held`)
    .run(async (kv, name: string, line: readonly string[], flags: LockFlags, command: Command) => {
      process.exitCode = await run(kv, name, line, flags, command);
    });
}

async function run(
  kv: Kv,
  name: string,
  [file = '', ...args]: readonly string[],
  { ttl, wait }: LockFlags,
  command: Command,
): Promise<number> {
  let child: ChildCommand | null = null;
  const waiting = new AbortController();
  const release = onStopSignal((signal) => {
    if (child === null) waiting.abort(signal);
    else if (!keyboardSignals.includes(signal) || !process.stdin.isTTY) child.send(signal);
  }, otherSignals);
  let lock: Lock | null = null;
  try {
    lock = await kv.lock(name, { ttl, wait, value: { pid: process.pid }, signal: waiting.signal });
    if (lock === null)
      throw new CommandError(exitCodes.conflict, `another client holds the lock ${name} or is waiting for it`);
    child = await ChildCommand.start(file, args, {
      ...buildEnvironment(commonOptions(command)),
      SKERRY_KEYSPACE: commonOptions(command).keyspace ?? '',
      [lockVariables.name]: name,
      [lockVariables.token]: lock.token,
    });
    return await supervise(child, name, lock.signal, ttl * lockKillShare);
  } catch (error) {
    if (!waiting.signal.aborted) throw error;
    return exitCodeOfSignal(waiting.signal.reason as NodeJS.Signals);
  } finally {
    release();
    await lock?.release();
  }
}

/** Returns the exit code of the command once no process of the job is left. */
async function supervise(child: ChildCommand, name: string, lost: AbortSignal, graceMs: number): Promise<number> {
  const stopWatchdog = child.startWatchdog(graceMs);
  try {
    if ((await child.waitForExit(lost)) !== null && child.isRunning()) {
      message(`the command has exited; the lock ${name} is held until the processes that it started have exited`);
      await child.waitForAll(lost);
    }
    if (!lost.aborted) return await child.ended;
    await child.terminate(graceMs);
    message(`the lock ${name} was lost, and the command was terminated`);
    return await child.ended;
  } catch (error) {
    // The caller releases the lock next.
    await child.terminate(graceMs);
    throw error;
  } finally {
    stopWatchdog();
  }
}
