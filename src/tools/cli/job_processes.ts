import { setTimeout as sleep } from 'node:timers/promises';
import { hasCode } from '../../base/thrown.js';
import { jobPollMs } from './limits.js';
import { hasVariable, listProcesses, type ProcessEntry } from './process_table.js';

/** Marks the processes of a job, so that they can be found after their parent has exited. */
export const jobVariable = 'SKERRY_JOB_ID';

export interface JobIdentity {
  /** The process of the command itself. */
  readonly pid: number;
  /** Whether that process leads its own session and process group. Otherwise it shares those of skerry. */
  readonly isLeader: boolean;
  /** The session of the job; null if the system does not report sessions. */
  readonly session: number | null;
  /** The value of `jobVariable`. */
  readonly id: string;
}

/**
 * A command and all processes that it started. A process that starts its own session, as daemons do, leaves
 * the job.
 */
export class JobProcesses {
  protected readonly identity: JobIdentity;
  /** The start times of the members at the last scan, by pid; null before the first scan. */
  #known: ReadonlyMap<number, string> | null = null;

  constructor(identity: JobIdentity) {
    this.identity = identity;
  }

  /** Returns the running members, and remembers them for the time after their parents have exited. */
  scan(): ProcessEntry[] | null {
    const all = listProcesses()?.filter(({ session }) => session === this.identity.session);
    if (all === undefined) return null;
    const members = new Set(all.filter((entry) => this.#isMember(entry)));
    // Iteration also visits the entries that are added, so this finds all descendants.
    for (const { pid } of members) for (const entry of all) if (entry.parent === pid) members.add(entry);
    this.#known = new Map([...members].map(({ pid, started }) => [pid, started]));
    return [...members];
  }

  isRunning(): boolean {
    // A process that forks and exits during a scan hides its child from that scan, but not from the next.
    const isFound = (): boolean => this.#targets().some((target) => sendSignal(target, 0));
    return isFound() || isFound();
  }

  /** Signals the command and all processes that it started. */
  send(signal: NodeJS.Signals): void {
    for (const target of this.#targets()) sendSignal(target, signal);
  }

  /** Sends SIGTERM, and SIGKILL after `graceMs`. Resolves when no member is left. */
  async terminate(graceMs: number): Promise<void> {
    const killAtMs = performance.now() + graceMs;
    this.send('SIGTERM');
    while (this.isRunning()) {
      const leftMs = killAtMs - performance.now();
      if (leftMs <= 0) this.send('SIGKILL');
      await sleep(leftMs > 0 ? Math.min(leftMs, jobPollMs) : jobPollMs);
    }
  }

  #isMember({ pid, group, session, started }: ProcessEntry): boolean {
    const job = this.identity;
    if (job.isLeader && (group === job.pid || session === job.pid)) return true;
    if (this.#known === null ? pid === job.pid : this.#known.get(pid) === started) return true;
    return hasVariable(pid, `${jobVariable}=${job.id}`);
  }

  /** Arguments for kill(2). A group is signalled as a whole, which also reaches a child that is being forked. */
  #targets(): number[] {
    const { pid, isLeader } = this.identity;
    const members = this.scan();
    if (members === null) return [isLeader ? -pid : pid];
    return [...new Set(members.map((member) => (isLeader && member.group === pid ? -pid : member.pid)))];
  }
}

/** Returns whether the target exists. A process of another user, as under sudo, can only be waited for. */
function sendSignal(target: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(target, signal);
  } catch (error) {
    if (hasCode(error, 'ESRCH')) return false;
    if (hasCode(error, 'EPERM')) return true;
    throw error;
  }
}
