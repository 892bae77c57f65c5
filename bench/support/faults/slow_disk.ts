import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/package_root.js';
import { UsageError } from '../workload.js';

export interface DiskDelays {
  /** The process whose disk is slow. Default: every process that uses this disk. */
  readonly pid?: number;
  /** The delay of each sync. Infinity blocks syncs until the delays change. */
  readonly syncMs?: number;
  /** The delay of each read of a table file, in addition to its transfer at 256 MB/s. */
  readonly readMs?: number;
}

const directories: string[] = [];
// A server needs the files whenever it restarts, so they last as long as this process.
process.once('exit', () => {
  for (const directory of directories) rmSync(directory, { recursive: true, force: true });
});

/** A disk whose delays can change while servers use it. It needs Linux and a C compiler. */
export class SlowDisk {
  readonly #directory = mkdtempSync(join(tmpdir(), 'slow-disk-'));
  readonly #delaysFile = join(this.#directory, 'delays');

  constructor() {
    directories.push(this.#directory);
    writeFileSync(this.#delaysFile, Buffer.alloc(12));
  }

  /** Returns the environment variables that put a store on this disk. */
  environment(): Record<string, string> {
    return { SLOW_DISK: this.#delaysFile, LD_PRELOAD: this.#compile('slow_disk_preload', '-shared', '-fPIC') };
  }

  /** Returns a command prefix that puts any program on this disk. It delays only syncs. */
  launcher(): string[] {
    return ['env', `SLOW_DISK=${this.#delaysFile}`, this.#compile('slow_disk_launcher', '-pthread')];
  }

  set({ pid = 0, syncMs = 0, readMs = 0 }: DiskDelays): void {
    const delays = Int32Array.of(pid, syncMs === Infinity ? -1 : syncMs * 1_000, readMs * 1_000);
    // The servers have mapped the file, so it must not be truncated.
    writeFileSync(this.#delaysFile, delays, { flag: 'r+' });
  }

  #compile(name: string, ...flags: string[]): string {
    const output = join(this.#directory, name);
    const source = join(packageRoot, 'bench/support/faults', `${name}.c`);
    const { status, error, stderr } = spawnSync('cc', ['-O2', ...flags, '-o', output, source], { encoding: 'utf8' });
    if (status === 0) return output;
    throw new UsageError(`a slow disk needs Linux and a C compiler, and cc failed: ${error?.message ?? stderr}`);
  }
}
