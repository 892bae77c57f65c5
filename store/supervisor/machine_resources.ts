import { existsSync, readFileSync, statfsSync, statSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, resolve } from 'node:path';
import { type AvailableMemory, measureMemory } from '../../src/server/machine_memory.js';

/** What the stores of one machine share. */
export interface MachineResources extends AvailableMemory {
  readonly cores: number;
  /** Returns the file system that holds a directory, or will hold it once it is created. */
  findDisk(directory: string): { readonly device: number; readonly totalBytes: number };
}

/** Measures this machine, or this container if it has limits. */
export function measureMachine(): MachineResources {
  return {
    cores: Math.min(availableParallelism(), readCpuQuota()),
    ...measureMemory(),
    findDisk: (directory) => {
      let path = resolve(directory);
      while (!existsSync(path)) path = dirname(path);
      const { blocks, bsize } = statfsSync(path);
      return { device: statSync(path).dev, totalBytes: blocks * bsize };
    },
  };
}

/** Returns the cores that a container may use. Unlike availableParallelism(), this can be a fraction. */
function readCpuQuota(): number {
  const path = '/sys/fs/cgroup/cpu.max';
  if (!existsSync(path)) return Infinity;
  const [quota, period] = readFileSync(path, 'latin1').split(' ');
  return Number(quota) / Number(period) || Infinity;
}
