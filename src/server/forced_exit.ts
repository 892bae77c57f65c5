import { spawn } from 'node:child_process';
import { exitCodes } from '../base/config/exit_codes.js';
import type { Logger } from '../base/logger.js';

/** An exit normally takes milliseconds. The margin lets a busy machine still report the exit code. */
const exitMsMax = 5_000;
const pollMs = 50;

/** The exit code by which a shell reports SIGKILL. */
const killedExitCode = 137;

/** Exits after an error, even if a thread is blocked on the disk. */
export function exitAfterError(code: number, logger: Logger): never {
  if (process.pid !== 1) startExitWatchdog(logger);
  else {
    // No process in a container can kill its process 1, so a watchdog would not help.
    replaceProcess(code, logger);
    // An abort loses the exit code, which for other errors tells the user what to correct.
    if (code === exitCodes.failure) killProcess('process 1 cannot have a watchdog', logger);
  }
  process.exit(code);
}

/**
 * Ends the process without waiting for its threads. process.exit() joins them, and thus never returns while
 * one is blocked on the disk. No acknowledged write is lost, because every start runs crash recovery.
 */
export function killProcess(reason: string, logger: Logger): never {
  logger.error({ why: reason, pid: process.pid }, 'killing the process');
  process.kill(process.pid, 'SIGKILL');
  // Process 1 of a container ignores its own SIGKILL.
  replaceProcess(killedExitCode, logger);
  process.abort();
}

/**
 * Executes a program that only exits, which makes the kernel end all other threads. Returns if Node.js cannot
 * do that.
 */
function replaceProcess(code: number, logger: Logger): void {
  const { execve } = process as { execve?: (file: string, args: string[], env: object) => never };
  try {
    execve?.(process.execPath, [process.execPath, '--eval', `process.exit(${code})`], {});
  } catch (err) {
    logger.warn({ err }, 'could not replace the process');
  }
}

/**
 * Kills this process if the exit that follows does not finish. process.exit() stops the timers and workers,
 * and then waits for threads that may be blocked on the disk, so only another process can end it. The
 * watchdog signals this process only while it is still its parent, because a process id can be reused.
 */
function startExitWatchdog(logger: Logger): void {
  const script = `(function poll() {
    if (process.ppid !== ${process.pid}) return;
    if (performance.now() < ${exitMsMax}) setTimeout(poll, ${pollMs});
    else process.kill(${process.pid}, 'SIGKILL');
  })()`;
  const warning = 'could not start the watchdog; the exit will block if the disk hangs';
  try {
    const env = { ...process.env, NODE_OPTIONS: '' };
    // The process exits before an error event could be delivered.
    const { pid } = spawn(process.execPath, ['--eval', script], { stdio: 'ignore', cwd: '/', env });
    if (pid === undefined) logger.warn({}, warning);
  } catch (err) {
    logger.warn({ err }, warning);
  }
}
