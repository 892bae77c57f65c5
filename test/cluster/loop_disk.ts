import { spawnSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { assert } from '../../src/base/assert.js';
import { hasCode } from '../../src/base/thrown.js';
import { eventually } from './support.js';

/**
 * EXT4_IOC_SHUTDOWN, _IOR('X', 125, __u32), and EXT4_GOING_FLAGS_NOLOGFLUSH: nothing more reaches the disk,
 * not even the journal.
 */
const shutdownRequest = 0x8004587d;
const noLogFlush = 2;

/**
 * Node.js has no ioctl, but these programs do. Their arguments are the directory, the request, the flags, and
 * the processes to kill immediately before the call. Perl is preferred because it starts faster.
 */
const ioctlPrograms: readonly (readonly [string, ...string[]])[] = [
  [
    'perl',
    '-e',
    `my ($path, $request, $flags, @pids) = @ARGV;
sysopen(D, $path, 0) or die "$!";
kill(9, @pids) == @pids or die "$!";
my $packed = pack("I", $flags);
defined(ioctl(D, $request + 0, $packed)) or die "$!"`,
  ],
  [
    'python3',
    '-c',
    `import fcntl, os, struct, sys
directory = os.open(sys.argv[1], os.O_RDONLY)
for pid in sys.argv[4:]: os.kill(int(pid), 9)
fcntl.ioctl(directory, int(sys.argv[2]), struct.pack("I", int(sys.argv[3])))`,
  ],
];

/** This machine cannot create a loop disk. The message gives the reason. */
export class NoLoopDiskError extends Error {
  override readonly name = 'NoLoopDiskError';
}

function run(command: string, ...args: string[]): void {
  const { status, stderr, error } = spawnSync(command, args, { encoding: 'utf8' });
  if (status !== 0) throw new Error(`${command} ${args.join(' ')}: ${error?.message ?? stderr.trim()}`);
}

function ioctlProgram(): readonly [string, ...string[]] {
  const found = ioctlPrograms.find(([name]) => spawnSync(name, ['--version']).status === 0);
  if (found === undefined) throw new NoLoopDiskError('neither python3 nor perl is there to call ioctl');
  return found;
}

/** A server that is not running has the id 0, and a signal to that id would go to the whole process group. */
function checked(pids: readonly number[]): readonly number[] {
  assert(
    pids.every((pid) => pid > 0),
    'every writer is running',
  );
  return pids;
}

function signalAll(pids: readonly number[], signal: NodeJS.Signals): void {
  for (const pid of checked(pids)) process.kill(pid, signal);
}

/** A thread that receives SIGSTOP during a sync stops only after the sync has returned. */
function areAllThreadsStopped(pid: number): boolean {
  try {
    const threads = readdirSync(`/proc/${pid}/task`);
    return threads.every((id) => /^State:\s+T/m.test(readFileSync(`/proc/${pid}/task/${id}/status`, 'utf8')));
  } catch (error) {
    // A thread has exited since the listing.
    if (hasCode(error, 'ENOENT') || hasCode(error, 'ESRCH')) return false;
    throw error;
  }
}

/**
 * An ext4 file system in an image file that simulates power failures. A power cut loses all unsynced data, as
 * it would on a disk that honours fsync.
 *
 * A sync that is in progress while ext4 shuts down can report success although its data is lost. No writer
 * may see such a result, so both kinds of failure take the ids of the processes that write to the disk.
 */
export class LoopDisk {
  readonly path: string;
  readonly #root: string;
  readonly #image: string;
  readonly #program: readonly [string, ...string[]];
  #mounted = false;
  readonly #onExit = (): void => this.destroy();

  private constructor(root: string, program: readonly [string, ...string[]]) {
    this.#root = root;
    this.path = join(root, 'mounted');
    this.#image = join(root, 'image');
    this.#program = program;
    process.once('exit', this.#onExit);
  }

  /** @throws NoLoopDiskError without root, loop devices or the required tools */
  static create(bytes: number): LoopDisk {
    if (process.platform !== 'linux') throw new NoLoopDiskError('this is not Linux');
    if (process.getuid?.() !== 0) throw new NoLoopDiskError('only root may mount');
    if (!existsSync('/dev/loop-control')) throw new NoLoopDiskError('there are no loop devices');
    const disk = new LoopDisk(mkdtempSync(join(tmpdir(), 'skerry-disk-')), ioctlProgram());
    try {
      mkdirSync(disk.path);
      writeFileSync(disk.#image, '');
      truncateSync(disk.#image, bytes);
      run('mkfs.ext4', '-q', disk.#image);
      disk.#mount();
    } catch (error) {
      disk.destroy();
      throw new NoLoopDiskError('an image file cannot be mounted', { cause: error });
    }
    return disk;
  }

  /** Kills the writers, possibly in the middle of a sync, and discards everything that was not synced. */
  cutPower(writers: readonly number[]): void {
    this.#shutDown(writers);
  }

  /** Discards everything that was not synced. The writers keep running, and their writes and syncs fail. */
  async disconnect(writers: readonly number[]): Promise<void> {
    signalAll(writers, 'SIGSTOP');
    try {
      await eventually('the writers have stopped', () => writers.every(areAllThreadsStopped) || null);
      this.#shutDown([]);
    } finally {
      signalAll(writers, 'SIGCONT');
    }
  }

  #shutDown(pidsToKill: readonly number[]): void {
    const [command, ...args] = this.#program;
    run(command, ...args, this.path, ...[shutdownRequest, noLogFlush, ...checked(pidsToKill)].map(String));
  }

  /** Remounts the disk. No process may have a file open on it. */
  restorePower(): void {
    run('umount', this.path);
    this.#mounted = false;
    this.#mount();
  }

  /** Idempotent. */
  destroy(): void {
    process.removeListener('exit', this.#onExit);
    // Unmount lazily, so that open files cannot prevent the cleanup.
    if (this.#mounted) run('umount', '--lazy', this.path);
    this.#mounted = false;
    rmSync(this.#root, { recursive: true, force: true });
  }

  /**
   * Unmounting also releases the loop device. `commit=300` stops ext4 from flushing its journal every five
   * seconds.
   */
  #mount(): void {
    run('mount', '-t', 'ext4', '-o', 'loop,commit=300', this.#image, this.path);
    this.#mounted = true;
  }
}
