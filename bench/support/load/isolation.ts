import { hasCode } from '../../../src/base/thrown.js';

/** The servers of a system, and some of its clients. */
interface Processes {
  readonly serverPids: readonly number[];
  readonly generators: readonly { readonly pid: number }[];
}

export function listPids({ serverPids, generators }: Processes): number[] {
  return [...serverPids, ...generators.map(({ pid }) => pid)];
}

/**
 * Lets one system run at a time, and stops the others with SIGSTOP. They then take no CPU time from the
 * measured one, and cannot catch up on background work while another is measured.
 */
export class Isolation implements Disposable {
  readonly #all: readonly Processes[];
  #stopped: number[] = [];
  /** A stopped server would not notice that this process has exited. */
  readonly #resumeAll = (): void => sendSignal(this.#stopped.splice(0), 'SIGCONT');

  constructor(all: readonly Processes[]) {
    this.#all = all;
    process.once('exit', this.#resumeAll);
  }

  /** Runs only these servers and all their clients. Returns whether they were stopped before. */
  switchTo({ serverPids }: Processes): boolean {
    const others = this.#all.filter((one) => one.serverPids[0] !== serverPids[0]).flatMap(listPids);
    const resumed = this.#stopped.filter((pid) => !others.includes(pid));
    sendSignal(others, 'SIGSTOP');
    sendSignal(resumed, 'SIGCONT');
    this.#stopped = others;
    return resumed.length > 0;
  }

  [Symbol.dispose](): void {
    process.removeListener('exit', this.#resumeAll);
    this.#resumeAll();
  }
}

function sendSignal(pids: readonly number[], signal: NodeJS.Signals): void {
  // A process that failed to start has the id 0, which would address the whole process group.
  for (const pid of pids.filter((one) => one > 0)) {
    try {
      process.kill(pid, signal);
    } catch (error) {
      if (!hasCode(error, 'ESRCH') || signal === 'SIGSTOP') throw error;
    }
  }
}
