/**
 * The system calls with which the servers keep their files, and the threads on which they can run. They take
 * descriptors, because Yarn's Plug'n'Play replaces FileHandle with one that cannot sync.
 */
import * as fs from 'node:fs';
import { promisify } from 'node:util';

export interface FileCalls {
  open(path: string, flags: number): Promise<number>;
  close(fd: number): Promise<void>;
  size(fd: number): Promise<number>;
  /** Returns the number of bytes read. */
  read(fd: number, into: Buffer, position: number): Promise<number>;
  /** It runs for every batch, and a callback is cheaper than a promise. The write may be short. */
  write(
    fd: number,
    buffers: readonly Buffer[],
    position: number,
    done: (error: Error | null, written: number) => void,
  ): void;
  fsync(fd: number): Promise<void>;
  fdatasync(fd: number): Promise<void>;
  readdir(path: string): Promise<string[]>;
  /** Also creates the parents. Returns the first directory that was missing. */
  mkdir(path: string): Promise<string | undefined>;
  rename(from: string, to: string): Promise<void>;
  unlink(path: string): Promise<void>;
  statfs(path: string): Promise<Pick<fs.StatsFs, 'bavail' | 'blocks' | 'bsize'>>;
}

/** The maximum number of buffers per writev call, which is the kernel's IOV_MAX. */
const writevBuffersMax = 1024;

const statFd = promisify(fs.fstat);

/** The calls in libuv's pool, which all threads of a process share. */
export const pooledCalls: FileCalls = {
  open: promisify(fs.open),
  close: promisify(fs.close),
  size: async (fd) => (await statFd(fd)).size,
  read: (fd, into, position) =>
    new Promise((resolve, reject) =>
      fs.read(fd, into, 0, into.length, position, (error, bytes) => (error === null ? resolve(bytes) : reject(error))),
    ),
  write: (fd, buffers, position, done) => {
    const only = buffers.length === 1 ? buffers[0] : undefined;
    if (only !== undefined) fs.write(fd, only, 0, only.length, position, done);
    else fs.writev(fd, buffers.slice(0, writevBuffersMax), position, done);
  },
  fsync: promisify(fs.fsync),
  fdatasync: promisify(fs.fdatasync),
  readdir: (path) => fs.promises.readdir(path),
  mkdir: (path) => fs.promises.mkdir(path, { recursive: true }),
  rename: fs.promises.rename,
  unlink: fs.promises.unlink,
  statfs: (path) => fs.promises.statfs(path),
};

/** The calls on the calling thread. Their arguments and results can be sent to another thread. */
export const blockingCalls = {
  open: (path: string, flags: number): number => fs.openSync(path, flags),
  close: (fd: number): void => fs.closeSync(fd),
  size: (fd: number): number => fs.fstatSync(fd).size,
  read: (fd: number, length: number, position: number): Uint8Array => {
    const bytes = new Uint8Array(length);
    return bytes.subarray(0, fs.readSync(fd, bytes, 0, length, position));
  },
  write: (fd: number, bytes: Uint8Array, position: number): number =>
    fs.writeSync(fd, bytes, 0, bytes.length, position),
  fsync: (fd: number): void => fs.fsyncSync(fd),
  fdatasync: (fd: number): void => fs.fdatasyncSync(fd),
  readdir: (path: string): string[] => fs.readdirSync(path),
  mkdir: (path: string): string | undefined => fs.mkdirSync(path, { recursive: true }),
  rename: (from: string, to: string): void => fs.renameSync(from, to),
  unlink: (path: string): void => fs.unlinkSync(path),
  statfs: (path: string): fs.StatsFs => fs.statfsSync(path),
};
export type BlockingCalls = typeof blockingCalls;

/** Makes the names in a directory durable. */
export async function syncDirectory(path: string, calls = pooledCalls): Promise<void> {
  const fd = await calls.open(path, fs.constants.O_RDONLY);
  await calls.fsync(fd).finally(() => calls.close(fd));
}

/** Makes a file, or the names in a directory, durable. It blocks the calling thread. */
export function syncPath(path: string): void {
  const fd = fs.openSync(path, 'r');
  try {
    fs.fsyncSync(fd);
  } finally {
    fs.closeSync(fd);
  }
}
