import { assert } from '../../base/assert.js';
import type { Disk, DiskFile } from '../../base/disk.js';
import { Prng } from '../../base/prng.js';
import type { Runtime } from '../../base/runtime.js';

/** The unit that a disk writes atomically. After a torn write, each sector is either old or new. */
const sectorBytes = 512;

export type DiskOperation = Exclude<keyof Disk | keyof DiskFile, 'space' | 'writeThrough'>;

/** Thrown by calls on a disk after powerCut(), or once `crashAfter` has reached zero. */
export class PowerLoss extends Error {
  override readonly name = 'PowerLoss';

  constructor() {
    super('the power is off');
  }
}

interface Write {
  readonly position: number;
  readonly bytes: Buffer;
}

class Inode {
  /** The contents that reads see (the page cache). */
  current: Buffer = Buffer.alloc(0);
  /** The contents that survive a power cut. */
  durable: Buffer = Buffer.alloc(0);
  unsynced: Write[] = [];
}

/** The buffers that are followed by zeros which nothing else uses. */
const growable = new WeakSet<Buffer>();

/** Reserves twice the length, so that appends do not copy the whole file each time. */
function grow(content: Buffer, length: number): Buffer {
  const hasCapacity = growable.delete(content) && length <= content.buffer.byteLength;
  const grown = Buffer.from(hasCapacity ? content.buffer : new ArrayBuffer(length + content.length), 0, length);
  if (!hasCapacity) content.copy(grown);
  growable.add(grown);
  return grown;
}

function applyTo(content: Buffer, change: Write): Buffer {
  const end = change.position + change.bytes.length;
  const target = end > content.length ? grow(content, end) : content;
  change.bytes.copy(target, change.position);
  return target;
}

/** An unsynced change to a directory. */
type NameChange =
  | { readonly kind: 'link'; readonly path: string; readonly inode: Inode }
  | { readonly kind: 'unlink'; readonly path: string }
  | { readonly kind: 'rename'; readonly from: string; readonly to: string };

function applyName(names: Map<string, Inode>, change: NameChange): void {
  if (change.kind === 'link') names.set(change.path, change.inode);
  else if (change.kind === 'unlink') names.delete(change.path);
  else {
    const inode = names.get(change.from);
    if (inode === undefined) return;
    names.delete(change.from);
    names.set(change.to, inode);
  }
}

function parentDirectory(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('/')));
}

interface MemoryDiskOptions {
  readonly prng?: Prng;
  readonly totalBytes?: number;
  /** Returns the duration of an operation on the process's clock. By default operations take no time. */
  readonly latencyMs?: (operation: DiskOperation, path: string) => number;
}

/**
 * An in-memory disk that simulates power loss. Operations run in call order and depend only on the calls and
 * the Prng, so a seed determines the run.
 *
 * After powerCut(), a file contains its synced data plus a random subset of the sectors written since. A
 * directory has the entries of its last sync plus a random prefix of the later changes. Open handles become
 * invalid.
 *
 * A failed datasync drops dirty pages as Linux does: reads still see them, but a later sync does not write
 * them.
 */
export class MemoryDisk implements Disk {
  /** Called before each operation. Throw to make the operation fail, or return a promise to delay it. */
  intercept: ((operation: DiskOperation, path: string) => Promise<void> | void) | null = null;
  /** The number of modifying operations that still succeed. The power fails before the next operation. */
  crashAfter: number = Number.POSITIVE_INFINITY;
  /** The number of modifying operations so far. */
  changes = 0;
  readonly counts = new Map<DiskOperation, number>();
  #names = new Map<string, Inode>();
  #durableNames = new Map<string, Inode>();
  #nameChanges: NameChange[] = [];
  readonly #prng: Prng;
  /** The size of the disk. If it is set below the used space, no file can grow. */
  totalBytes: number;
  #runtime: Runtime | null = null;
  readonly #options: MemoryDiskOptions;
  /** Incremented by every power cut and kill. Handles from an earlier value are invalid. */
  #generation = 0;

  constructor(options: MemoryDiskOptions = {}) {
    this.#options = options;
    this.#prng = options.prng ?? new Prng(1);
    this.totalBytes = options.totalBytes ?? 2 ** 40;
  }

  /** Turns the power off and on again. */
  powerCut(): void {
    this.killProcess();
    const kept = this.#prng.int(0, this.#nameChanges.length);
    for (const change of this.#nameChanges.slice(0, kept)) applyName(this.#durableNames, change);
    this.#nameChanges = [];
    this.#names = new Map(this.#durableNames);
    for (const inode of new Set(this.#names.values())) this.#loseUnsynced(inode);
  }

  /** Simulates a process crash: open handles become invalid, but the page cache survives. */
  killProcess(): void {
    this.#generation++;
    this.crashAfter = Number.POSITIVE_INFINITY;
  }

  /**
   * Returns the disk as one process sees it. Its calls fail once that process is dead, so they cannot
   * interfere with the next process.
   */
  mount(runtime: Runtime | null = null): Disk {
    this.#runtime = runtime;
    const generation = this.#generation;
    const alive = async <T>(call: () => Promise<T>): Promise<T> => {
      if (generation !== this.#generation) throw new PowerLoss();
      return call();
    };
    return {
      open: (path, options) => alive(() => this.open(path, options)),
      list: (path) => alive(() => this.list(path)),
      makeDirectory: (path) => alive(() => this.makeDirectory(path)),
      rename: (from, to) => alive(() => this.rename(from, to)),
      unlink: (path) => alive(() => this.unlink(path)),
      syncDirectory: (path) => alive(() => this.syncDirectory(path)),
      space: () => alive(() => this.space()),
    };
  }

  usedBytes(): number {
    let bytes = 0;
    for (const inode of this.#names.values()) bytes += inode.current.length;
    return bytes;
  }

  /** Returns a disk with the same contents, all of them synced. */
  clone(options = this.#options): MemoryDisk {
    const cloned = new MemoryDisk(options);
    for (const [path, inode] of this.#names) {
      const copy = new Inode();
      copy.current = Buffer.from(inode.current);
      copy.durable = Buffer.from(inode.current);
      cloned.#names.set(path, copy);
    }
    cloned.#durableNames = new Map(cloned.#names);
    return cloned;
  }

  paths(): string[] {
    return [...this.#names.keys()].sort();
  }

  /** Syncs a file and returns its buffer. Changing the buffer changes the file durably. */
  contents(path: string): Buffer {
    const inode = this.#inode(path);
    growable.delete(inode.current);
    inode.durable = inode.current;
    inode.unsynced = [];
    return inode.current;
  }

  async open(path: string, options: { create: boolean }): Promise<DiskFile> {
    await this.#begin('open', path, options.create);
    let inode = this.#names.get(path);
    if (inode === undefined) {
      if (!options.create) throw notFound(path);
      inode = new Inode();
      this.#change({ kind: 'link', path, inode });
    }
    return this.#handle(path, inode);
  }

  async list(directory: string): Promise<string[]> {
    await this.#begin('list', directory, false);
    const found = [...this.#names.keys()].filter((path) => parentDirectory(path) === directory);
    return found.map((path) => path.slice(directory.length + 1)).sort();
  }

  /** Directories are not modelled: any path may hold files. */
  async makeDirectory(directory: string): Promise<void> {
    await this.#begin('makeDirectory', directory, false);
  }

  async rename(from: string, to: string): Promise<void> {
    await this.#begin('rename', from, true);
    if (!this.#names.has(from)) throw notFound(from);
    this.#change({ kind: 'rename', from, to });
  }

  async unlink(path: string): Promise<void> {
    await this.#begin('unlink', path, true);
    if (!this.#names.has(path)) throw notFound(path);
    this.#change({ kind: 'unlink', path });
  }

  async syncDirectory(directory: string): Promise<void> {
    await this.#begin('syncDirectory', directory, true);
    const rest: NameChange[] = [];
    for (const change of this.#nameChanges) {
      const path = change.kind === 'rename' ? change.to : change.path;
      if (parentDirectory(path) === directory) applyName(this.#durableNames, change);
      else rest.push(change);
    }
    this.#nameChanges = rest;
  }

  space(): Promise<{ freeBytes: number; totalBytes: number }> {
    return Promise.resolve({ freeBytes: this.totalBytes - this.usedBytes(), totalBytes: this.totalBytes });
  }

  #handle(path: string, inode: Inode): DiskFile {
    const generation = this.#generation;
    let closed = false;
    const begin = (operation: DiskOperation, changes: boolean): Promise<void> | null => {
      assert(!closed, () => `${path} is closed once, and not used after that: ${operation}`);
      // close() releases the descriptor even if it fails.
      closed = operation === 'close';
      if (generation !== this.#generation) throw new PowerLoss();
      return this.#begin(operation, path, changes);
    };
    const sync = async (): Promise<void> => {
      try {
        await begin('datasync', true);
      } catch (error) {
        if (generation === this.#generation && !(error instanceof PowerLoss)) this.#dropDirty(inode);
        throw error;
      }
    };
    return {
      size: async () => {
        await begin('size', false);
        return inode.current.length;
      },
      read: async (position, length) => {
        await begin('read', false);
        return Buffer.from(inode.current.subarray(position, position + length));
      },
      write: async (buffers, position) => {
        const bytes = Buffer.concat(buffers);
        await begin('write', true);
        this.#takeWrite(inode, bytes, position);
      },
      // As in the kernel, the bytes are visible and may be torn before they are synced. This counts as two
      // operations.
      writeThrough: async (buffers, position) => {
        const bytes = Buffer.concat(buffers);
        await begin('write', true);
        const change = this.#takeWrite(inode, bytes, position);
        await sync();
        this.#syncOne(inode, change);
      },
      datasync: async () => {
        // The sync does not cover writes that arrive while it runs.
        const covered = inode.unsynced.length;
        await sync();
        for (const change of inode.unsynced.splice(0, covered)) inode.durable = applyTo(inode.durable, change);
      },
      close: async () => {
        await begin('close', false);
      },
    };
  }

  /**
   * Syncs only this write. Older unsynced writes must not overlap it, because a power cut could apply them
   * over it.
   */
  #syncOne(inode: Inode, change: Write): void {
    const at = inode.unsynced.indexOf(change);
    const end = change.position + change.bytes.length;
    const older = inode.unsynced.slice(0, Math.max(0, at));
    if (older.some((c) => c.position < end && c.position + c.bytes.length > change.position))
      throw new Error('a write-through over bytes that are not synced is not modelled');
    if (at < 0) return;
    inode.unsynced.splice(at, 1);
    inode.durable = applyTo(inode.durable, change);
  }

  #takeWrite(inode: Inode, bytes: Buffer, position: number): Write {
    const growth = Math.max(0, position + bytes.length - inode.current.length);
    if (growth > 0 && this.usedBytes() + growth > this.totalBytes) {
      throw Object.assign(new Error('ENOSPC: no space left on device, write'), { code: 'ENOSPC' });
    }
    const change = { position, bytes };
    inode.current = applyTo(inode.current, change);
    inode.unsynced.push(change);
    return change;
  }

  /**
   * Starts an operation. Returns null if it can proceed immediately, which saves a promise in runs without
   * latency or interception.
   */
  #begin(operation: DiskOperation, path: string, changes: boolean): Promise<void> | null {
    if (this.intercept !== null || this.#options.latencyMs !== undefined)
      return this.#beginAfterLatency(operation, path, changes);
    this.#take(operation, changes);
    return null;
  }

  async #beginAfterLatency(operation: DiskOperation, path: string, changes: boolean): Promise<void> {
    const generation = this.#generation;
    const runtime = this.#runtime;
    const { latencyMs } = this.#options;
    if (runtime !== null && latencyMs !== undefined) {
      await new Promise<void>((resolve) => void runtime.after(latencyMs(operation, path), resolve));
    }
    if (generation !== this.#generation) throw new PowerLoss();
    await this.intercept?.(operation, path);
    if (generation !== this.#generation) throw new PowerLoss();
    this.#take(operation, changes);
  }

  #take(operation: DiskOperation, changes: boolean): void {
    this.counts.set(operation, (this.counts.get(operation) ?? 0) + 1);
    if (this.crashAfter <= 0) throw new PowerLoss();
    if (!changes) return;
    this.crashAfter--;
    this.changes++;
  }

  #change(change: NameChange): void {
    applyName(this.#names, change);
    this.#nameChanges.push(change);
  }

  /** Simulates a failed sync: some sectors are durable, and the rest never will be unless rewritten. */
  #dropDirty(inode: Inode): void {
    const seen = inode.current;
    this.#loseUnsynced(inode);
    inode.current = Buffer.from(seen);
  }

  #loseUnsynced(inode: Inode): void {
    // Real disks keep all unsynced writes, none of them, or a random subset of the sectors.
    const keep = [0, 0.5, 1][this.#prng.int(0, 2)] ?? 0;
    for (const { bytes, position } of inode.unsynced) this.#tear(inode, bytes, position, keep);
    inode.unsynced = [];
    inode.current = Buffer.from(inode.durable);
  }

  #tear(inode: Inode, bytes: Buffer, position: number, keep: number): void {
    for (let at = position; at < position + bytes.length;) {
      const end = Math.min(position + bytes.length, (Math.floor(at / sectorBytes) + 1) * sectorBytes);
      if (this.#prng.chance(keep)) {
        const part = bytes.subarray(at - position, end - position);
        inode.durable = applyTo(inode.durable, { position: at, bytes: part });
      }
      at = end;
    }
  }

  #inode(path: string): Inode {
    const inode = this.#names.get(path);
    if (inode === undefined) throw notFound(path);
    return inode;
  }
}

function notFound(path: string): Error {
  return Object.assign(new Error(`ENOENT: no such file, ${path}`), { code: 'ENOENT' });
}
