import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const periodMicroseconds = 100_000;

/** Limits a process to a share of one core, as a container runtime does. Returns a function that ends it. */
export function limitCpu(pid: number, cores: number): () => void {
  const isVersion2 = existsSync('/sys/fs/cgroup/cgroup.controllers');
  const root = isVersion2 ? '/sys/fs/cgroup' : '/sys/fs/cgroup/cpu';
  const membership = isVersion2 ? /^0::(.*)$/m : /^\d+:(?:\w+,)*cpu(?:,\w+)*:(.*)$/m;
  const original = join(root, membership.exec(readFileSync(`/proc/${pid}/cgroup`, 'utf8'))?.[1] ?? '');
  const group = join(root, `skerry-bench-${pid}`);
  const quota = Math.round(cores * periodMicroseconds);
  const end = (): void => {
    process.removeListener('exit', end);
    if (readFileSync(join(group, 'cgroup.procs'), 'utf8') !== '')
      writeFileSync(join(original, 'cgroup.procs'), `${pid}`);
    rmdirSync(group);
  };
  mkdirSync(group);
  process.prependListener('exit', end);
  if (isVersion2) writeFileSync(join(group, 'cpu.max'), `${quota} ${periodMicroseconds}`);
  else writeFileSync(join(group, 'cpu.cfs_quota_us'), `${quota}`);
  writeFileSync(join(group, 'cgroup.procs'), `${pid}`);
  return end;
}
