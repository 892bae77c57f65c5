import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { cpus, totalmem } from 'node:os';
import { join } from 'node:path';
import { type ELDHistogram, monitorEventLoopDelay } from 'node:perf_hooks';

/** The unit of CPU times in /proc. */
const ticksPerSecond = 100;

/** Returns the CPU time (user and system) of all threads of this process, in milliseconds. */
export function ownCpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1e3;
}

/** Returns the CPU seconds that a process has used, or NaN if /proc or the process does not exist. */
export function cpuSeconds(pid: number): number {
  const file = `/proc/${pid}/stat`;
  if (!existsSync(file)) return NaN;
  const stat = readFileSync(file, 'utf8');
  // Skip the command name, which may contain spaces. utime and stime are fields 14 and 15 of the whole line.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[11]) + Number(fields[12])) / ticksPerSecond;
}

/** Reads the scheduler's nanoseconds, because the ticks of /proc/PID/stat are too coarse for an idle server. */
export function sumCpuUs(servers: readonly { readonly pid: number }[]): number {
  const threads = servers.flatMap(({ pid }) => readdirSync(`/proc/${pid}/task`).map((id) => `/proc/${pid}/task/${id}`));
  return threads.reduce((sum, thread) => sum + readThreadCpuUs(thread), 0);
}

function readThreadCpuUs(thread: string): number {
  try {
    return Number(readFileSync(`${thread}/schedstat`, 'utf8').split(' ')[0]) / 1_000;
  } catch (error) {
    // The thread has ended.
    if (error instanceof Error && 'code' in error && ['ENOENT', 'ESRCH'].includes(String(error.code))) return 0;
    throw error;
  }
}

/** Returns the CPU seconds that all processes and the kernel have used, or NaN if /proc does not exist. */
export function machineCpuSeconds(): number {
  if (!existsSync('/proc/stat')) return NaN;
  const [user = 0, nice = 0, system = 0, , , irq = 0, softIrq = 0] = readFileSync('/proc/stat', 'utf8')
    .split(/\s+/, 8)
    .slice(1)
    .map(Number);
  return (user + nice + system + irq + softIrq) / ticksPerSecond;
}

/** Returns the resident size of a process in bytes, or NaN if /proc or the process does not exist. */
export function rssBytes(pid: number): number {
  return readStatusBytes(pid, 'VmRSS');
}

/** Like rssBytes(), but returns the largest resident size since the process started. */
export function peakRssBytes(pid: number): number {
  return readStatusBytes(pid, 'VmHWM');
}

function readStatusBytes(pid: number, field: string): number {
  const file = `/proc/${pid}/status`;
  if (!existsSync(file)) return NaN;
  return Number(new RegExp(`^${field}:\\s+(\\d+) kB$`, 'm').exec(readFileSync(file, 'utf8'))?.[1] ?? NaN) * 1024;
}

/** Returns the bytes that a process has read from the disk, or NaN if /proc or the process does not exist. */
export function diskReadBytes(pid: number): number {
  return readIoBytes(pid, 'read_bytes');
}

/** Like diskReadBytes(), but returns the bytes of all write calls, including those to sockets. */
export function writtenBytes(pid: number): number {
  return readIoBytes(pid, 'wchar');
}

function readIoBytes(pid: number, field: string): number {
  const file = `/proc/${pid}/io`;
  return existsSync(file)
    ? Number(new RegExp(`^${field}: (\\d+)$`, 'm').exec(readFileSync(file, 'utf8'))?.[1] ?? NaN)
    : NaN;
}

/**
 * Returns the bytes that all programs have written to the block device of a directory, or NaN if Linux does not
 * tell. The figure of a process is useless for this: it counts a whole folio for each small write to the Raft log.
 */
export function deviceWrittenBytes(directory: string): number {
  const { dev } = statSync(directory);
  const file = `/sys/dev/block/${(dev >> 8) & 0xfff}:${(dev & 0xff) | ((dev >> 12) & 0xfff00)}/stat`;
  const sectorBytes = 512;
  return existsSync(file) ? sectorBytes * Number(readFileSync(file, 'utf8').trim().split(/\s+/)[6]) : NaN;
}

/** Returns the total size of the files in a directory and its subdirectories. */
export function directoryBytes(directory: string): number {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' });
  // A running store may have deleted a file since the directory was listed.
  return names.reduce((sum, name) => sum + (statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0), 0);
}

const mainThread = `/proc/self/task/${process.pid}/schedstat`;

/** Returns the CPU time of the event loop thread in milliseconds, or its busy time if there is no /proc. */
export function loopCpuMs(): number {
  if (!existsSync(mainThread)) return performance.eventLoopUtilization().active;
  return Number(readFileSync(mainThread, 'utf8').split(' ')[0]) / 1e6;
}

/** Describes the machine for the header of a report. */
export function describeMachine(): string {
  const list = cpus();
  return `${list.length} x ${list[0]?.model.trim() ?? 'unknown CPU'}, ${Math.round(totalmem() / 2 ** 30)} GiB, Node ${process.versions.node}, ${process.platform}`;
}

const resolutionMs = 1;
/** Sample rarely, because reading the resident size blocks the monitored loop for a millisecond or more. */
const sampleMs = 200;

export interface Watched {
  readonly blockedMs: number;
  readonly rssMax: number;
  /** The CPU time of all threads. `loopMs` is that of the event loop thread alone. */
  readonly cpuMs: number;
  readonly loopMs: number;
}

/** Monitors the event loop and memory of this process from construction until stop(). */
export class LoopAndMemory {
  readonly #delays: ELDHistogram = monitorEventLoopDelay({ resolution: resolutionMs });
  #rssMax = process.memoryUsage.rss();
  readonly #startCpuMs = ownCpuMs();
  readonly #startLoopMs = loopCpuMs();
  readonly #timer = setInterval(() => this.#sample(), sampleMs);

  constructor() {
    this.#delays.enable();
  }

  /** Returns the measurements. `blockedMs` is the longest event loop delay. */
  stop(): Watched {
    this.#sample();
    clearInterval(this.#timer);
    this.#delays.disable();
    const cpuMs = ownCpuMs() - this.#startCpuMs;
    const blockedMs = Math.max(0, this.#delays.max / 1e6 - resolutionMs);
    return { blockedMs, rssMax: this.#rssMax, cpuMs, loopMs: loopCpuMs() - this.#startLoopMs };
  }

  #sample(): void {
    this.#rssMax = Math.max(this.#rssMax, process.memoryUsage.rss());
  }
}
