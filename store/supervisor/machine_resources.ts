import { existsSync, readFileSync, statfsSync, statSync } from 'node:fs';
import { availableParallelism, totalmem } from 'node:os';
import { dirname, resolve } from 'node:path';

/** What the stores of one machine share. */
export interface MachineResources {
  readonly cores: number;
  readonly memoryBytes: number;
  /** Returns the file system that holds a directory, or will hold it once it is created. */
  findDisk(directory: string): { readonly device: number; readonly totalBytes: number };
}

/** Measures this machine, or this container if it has limits. */
export function measureMachine(): MachineResources {
  return {
    cores: Math.min(availableParallelism(), readCpuQuota()),
    // Without a limit, constrainedMemory() returns 0 or a huge number, depending on the version of Node.js.
    memoryBytes: Math.min(totalmem(), process.constrainedMemory() || Infinity),
    findDisk: (directory) => {
      let path = resolve(directory);
      while (!existsSync(path)) path = dirname(path);
      const { blocks, bsize } = statfsSync(path);
      return { device: statSync(path).dev, totalBytes: blocks * bsize };
    },
  };
}

/** Returns the cores that a container may use. availableParallelism() of Node.js 20 ignores this limit. */
function readCpuQuota(): number {
  const path = '/sys/fs/cgroup/cpu.max';
  if (!existsSync(path)) return Infinity;
  const [quota, period] = readFileSync(path, 'latin1').split(' ');
  return Number(quota) / Number(period) || Infinity;
}
