import * as fs from 'node:fs';
import { assert } from '../../base/assert.js';
import type { Disk, DiskFile } from '../../base/disk.js';
import { ignoreCodes } from '../../base/thrown.js';
import { type FileCalls, pooledCalls, syncDirectory } from '../../base/file_calls.js';

/** Opens an existing file read-only. */
export async function openReadOnly(path: string): Promise<DiskFile> {
  return new NodeFile(pooledCalls, await pooledCalls.open(path, fs.constants.O_RDONLY), false);
}

/** The real file system. */
export class NodeDisk implements Disk {
  readonly #calls: FileCalls;

  constructor(calls = pooledCalls) {
    this.#calls = calls;
  }

  rename(from: string, to: string): Promise<void> {
    return this.#calls.rename(from, to);
  }

  unlink(path: string): Promise<void> {
    return this.#calls.unlink(path);
  }

  async open(path: string, options: { create: boolean }): Promise<DiskFile> {
    const flags = fs.constants.O_RDWR | (options.create ? fs.constants.O_CREAT : 0);
    return new NodeFile(this.#calls, await this.#calls.open(path, flags), true);
  }

  async list(directory: string): Promise<string[]> {
    const names = await this.#calls.readdir(directory).catch(ignoreCodes('ENOENT'));
    return names?.sort() ?? [];
  }

  /** Creates the directory and its parents, and syncs their directory entries. */
  async makeDirectory(directory: string): Promise<void> {
    const first = await this.#calls.mkdir(directory);
    if (first === undefined) return;
    const parts = directory.split('/');
    for (let n = parts.length - 1; n >= 0; n--) {
      const path = parts.slice(0, n + 1).join('/');
      const parent = parts.slice(0, n).join('/') || (directory.startsWith('/') ? '/' : '.');
      await this.syncDirectory(parent);
      if (path === first || parent === '/' || parent === '.') break;
    }
  }

  syncDirectory(directory: string): Promise<void> {
    return syncDirectory(directory, this.#calls);
  }

  async space(path: string): Promise<{ freeBytes: number; totalBytes: number }> {
    const s = await this.#calls.statfs(path);
    return { freeBytes: s.bavail * s.bsize, totalBytes: s.blocks * s.bsize };
  }
}

class NodeFile implements DiskFile {
  readonly #calls: FileCalls;
  readonly #fd: number;
  /** A second descriptor, opened with O_DSYNC. Undefined until first use, and null if unavailable. */
  #syncedFd: number | null | undefined;
  #closed = false;

  constructor(calls: FileCalls, fd: number, isWritable: boolean) {
    this.#calls = calls;
    this.#fd = fd;
    this.#syncedFd = isWritable ? undefined : null;
  }

  async size(): Promise<number> {
    return this.#calls.size(this.#descriptor());
  }

  write(buffers: readonly Buffer[], position: number): Promise<void> {
    return this.#writeAll(this.#fd, buffers, position);
  }

  /** With O_DSYNC, the write and the sync take one round trip to another thread instead of two. */
  writeThrough(buffers: readonly Buffer[], position: number): Promise<void> {
    if (this.#syncedFd === undefined && !this.#closed) this.#syncedFd = openSynced(this.#fd);
    if (typeof this.#syncedFd === 'number') return this.#writeAll(this.#syncedFd, buffers, position);
    return this.write(buffers, position).then(() => this.datasync());
  }

  #writeAll(fd: number, buffers: readonly Buffer[], position: number): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#checkOpen();
      const done = (error: Error | null, written: number): void => {
        // The kernel may perform a short write.
        const rest = error === null ? skipBytes(buffers, written) : [];
        if (error !== null) reject(error);
        else if (rest.length === 0) resolve();
        else if (written === 0) reject(new Error('the write call wrote 0 bytes'));
        else this.#writeAll(fd, rest, position + written).then(resolve, reject);
      };
      if (buffers.length === 0) resolve();
      else this.#calls.write(fd, buffers, position, done);
    });
  }

  async read(position: number, length: number, into?: Buffer): Promise<Buffer> {
    const buffer = into?.subarray(0, length) ?? Buffer.allocUnsafeSlow(length);
    let filled = 0;
    while (filled < length) {
      const bytesRead = await this.#calls.read(this.#descriptor(), buffer.subarray(filled), position + filled);
      if (bytesRead === 0) break;
      filled += bytesRead;
    }
    return filled === length ? buffer : buffer.subarray(0, filled);
  }

  async datasync(): Promise<void> {
    await this.#calls.fdatasync(this.#descriptor());
  }

  async close(): Promise<void> {
    this.#checkOpen();
    this.#closed = true;
    // Node.js tracks a descriptor in the thread that has opened it. This one has nothing left to write.
    if (typeof this.#syncedFd === 'number') fs.closeSync(this.#syncedFd);
    await this.#calls.close(this.#fd);
  }

  /** Descriptor numbers are reused, so a call after close() could access a different file. */
  #checkOpen(): void {
    assert(!this.#closed, 'a file is closed once, and not used after that');
  }

  #descriptor(): number {
    this.#checkOpen();
    return this.#fd;
  }
}

/**
 * Reopens a file with O_DSYNC. Returns null if that is not possible, in which case the caller writes and
 * syncs separately. The call is synchronous so that the write can start immediately; it needs no disk I/O.
 */
function openSynced(fd: number): number | null {
  if (process.platform !== 'linux') return null;
  try {
    // Open it through its descriptor, because a segment is renamed while it is open.
    return fs.openSync(`/proc/self/fd/${fd}`, fs.constants.O_WRONLY | fs.constants.O_DSYNC);
  } catch {
    return null;
  }
}

/** The buffers without their first `bytes` bytes. */
function skipBytes(buffers: readonly Buffer[], bytes: number): Buffer[] {
  const rest: Buffer[] = [];
  let skip = bytes;
  for (const buffer of buffers) {
    if (skip >= buffer.length) skip -= buffer.length;
    else {
      rest.push(skip > 0 ? buffer.subarray(skip) : buffer);
      skip = 0;
    }
  }
  return rest;
}
