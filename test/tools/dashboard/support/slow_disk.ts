import type { ServerProcess } from '../../../../src/tools/local_cluster/server_process.js';

const preload = new URL('../../../../bench/support/stalled_disk.js', import.meta.url).href;

/** The environment of stores whose disks toggleSlowDisk() can slow down. */
export function slowDiskEnvironment(syncMs: number): Record<string, string> {
  return { NODE_OPTIONS: `--import=${preload}`, SLOW_DISK_MS: String(syncMs) };
}

export function toggleSlowDisk({ pid }: ServerProcess): void {
  process.kill(pid, 'SIGUSR2');
}
