import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { errorMessage } from '../../base/thrown.js';
import { type JobIdentity, JobProcesses, jobVariable } from './job_processes.js';
import { jobPollMs, jobScanMs } from './limits.js';
import { message } from './output.js';
import { listProcesses } from './process_table.js';
import { exitCodeOfSignal } from './stop_signals.js';

/** A user's command that a skerry command runs as a child process, with inherited standard input and output. */
export class ChildCommand extends JobProcesses {
  /** Resolves to the exit code of the command, as a shell would report it. */
  readonly ended: Promise<number>;

  private constructor(identity: JobIdentity, ended: Promise<number>) {
    super(identity);
    this.scan();
    this.ended = ended;
  }

  /** Starts the command, through a shell if `args` is null. Rejects if it cannot be started. */
  static async start(
    command: string,
    args: readonly string[] | null,
    environment: Readonly<Record<string, string>>,
  ): Promise<ChildCommand> {
    // On a terminal the command must stay in this process's group to read input.
    const isLeader = !process.stdin.isTTY && process.platform !== 'win32';
    const ownSession = listProcesses()?.find(({ pid }) => pid === process.pid)?.session ?? null;
    const id = randomUUID();
    const child = spawn(command, args ?? [], {
      shell: args === null,
      stdio: 'inherit',
      detached: isLeader,
      env: { ...process.env, ...environment, [jobVariable]: id },
    });
    const { pid } = child;
    if (pid === undefined) throw (await once(child, 'error'))[0];
    const ended = new Promise<number>((resolve) => {
      child.once('exit', (code, signal) => resolve(code ?? exitCodeOfSignal(signal ?? 'SIGKILL')));
    });
    const session = isLeader && ownSession !== null ? pid : ownSession;
    return new ChildCommand({ pid, isLeader, session, id }, ended);
  }

  /** Resolves to the exit code of the command, or to null as soon as `signal` is aborted. */
  async waitForExit(signal: AbortSignal): Promise<number | null> {
    if (signal.aborted) return null;
    // Without its own process group, the job is tracked through parent pids, which change as processes exit.
    const scanning = this.identity.isLeader ? undefined : setInterval(() => this.scan(), jobScanMs);
    try {
      return await Promise.race([this.ended, once(signal, 'abort').then(() => null)]);
    } finally {
      clearInterval(scanning);
    }
  }

  /** Resolves when no process of the job is left, or when `signal` is aborted. */
  async waitForAll(signal: AbortSignal): Promise<void> {
    while (!signal.aborted && this.isRunning()) await sleep(jobPollMs);
  }

  /** Terminates the job if this process dies. Returns a function that cancels this. */
  startWatchdog(graceMs: number): () => void {
    const program = fileURLToPath(new URL('./job_watchdog.js', import.meta.url));
    const watchdog = spawn(process.execPath, [program, JSON.stringify({ identity: this.identity, graceMs })], {
      stdio: ['pipe', 'ignore', 'inherit'],
      // Signals sent to skerry's process group must not reach the watchdog.
      detached: true,
    });
    watchdog.on('error', (error) =>
      message(`the command will keep running if skerry is killed: ${errorMessage(error)}`),
    );
    return () => void watchdog.kill('SIGKILL');
  }
}
