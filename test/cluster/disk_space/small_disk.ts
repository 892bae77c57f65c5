import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, rmdirSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freeBytes } from '../../../src/storage/directory_space.js';

/** Returns why this process cannot mount a tmpfs, or null if it can. */
export function findMountObstacle(): string | null {
  if (process.platform !== 'linux') return 'this is not Linux';
  const path = mkdtempSync(join(tmpdir(), 'skerry-mount-'));
  const { status, stderr, error } = spawnSync('mount', ['-t', 'tmpfs', 'tmpfs', path], { encoding: 'utf8' });
  if (status === 0) execFileSync('umount', [path]);
  rmdirSync(path);
  return status === 0 ? null : (error?.message ?? stderr.trim());
}

/** A data directory on a file system of its own. Unlike ext4, a tmpfs keeps no blocks in reserve for root. */
export class SmallDisk {
  readonly path: string;
  /** The least free space that was seen since this field was last reset. */
  lowestFreeBytes = Infinity;
  readonly #bytes: number;
  readonly #timer: NodeJS.Timeout;
  readonly #onExit = (): void => this.unmount();

  constructor(path: string, bytes: number) {
    this.path = path;
    this.#bytes = Math.ceil(bytes);
    mkdirSync(path);
    execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${this.#bytes},mode=700`, 'tmpfs', path]);
    process.once('exit', this.#onExit);
    this.#timer = setInterval(() => (this.lowestFreeBytes = Math.min(this.lowestFreeBytes, this.freeBytes)), 20);
  }

  get freeBytes(): number {
    return freeBytes(this.path);
  }

  /** The bytes of the engine's table and blob files. */
  get dataBytes(): number {
    const engine = join(this.path, 'engine');
    return readdirSync(engine)
      .filter((name) => /\.(sst|blob)$/.test(name))
      .reduce((total, name) => total + (statSync(join(engine, name), { throwIfNoEntry: false })?.size ?? 0), 0);
  }

  /** Returns a function that restores the size. */
  enlarge(addedBytes: number): () => void {
    const resize = (bytes: number): void => void execFileSync('mount', ['-o', `remount,size=${bytes}`, this.path]);
    resize(this.#bytes + addedBytes);
    return () => resize(this.#bytes);
  }

  unmount(): void {
    clearInterval(this.#timer);
    process.removeListener('exit', this.#onExit);
    // Unmount lazily, so that open files cannot prevent the cleanup.
    execFileSync('umount', ['--lazy', this.path]);
  }
}
