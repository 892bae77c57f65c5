import { spawn } from 'node:child_process';
import type { Logger } from '../base/logger.js';

/** An exit normally takes milliseconds. The margin lets a busy machine still report the exit code. */
const exitMsMax = 5_000;
const pollMs = 50;

/**
 * Kills this process if the exit that follows does not finish. process.exit() stops the timers and workers,
 * and then waits for threads that may be blocked on the disk, so only another process can end it. The
 * watchdog signals this process only while it is still its parent, because a process id can be reused.
 */
export function startExitWatchdog(logger: Logger): void {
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
