import { closeSync, fchmodSync, fstatSync, openSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { resolve } from 'node:path';
import {
  DirectoryInUseError,
  type DirectoryLock,
  findDirectoryHolder,
  lockEmbeddedDirectory,
} from '../base/locks/directory_lock.js';
import { LockAttemptError } from '../base/locks/kernel_lock.js';
import { libraryRuntime } from '../base/node_runtime.js';
import { realTimers } from '../base/real_time.js';
import type { Runtime } from '../base/runtime.js';
import { errorMessage, tryCall } from '../base/thrown.js';
import { backoffMs } from '../base/backoff.js';
import { SkerryError } from '../client/errors.js';
import type { Dial } from '../net/rpc/channel.js';
import {
  checkUser,
  DatabaseUnusableError,
  embeddedAddresses,
  findPaths,
  findSocketPath,
  identifyDirectory,
  prepareLayout,
  replacedError,
} from './layout.js';
import {
  doubtfulRestartsMax,
  openTimeoutMsDefault,
  ownerPollMs,
  restartDelays,
  restartMemoryMs,
  takeoverRetryMs,
} from './limits.js';
import { type Outlook, Owner, type OwnerSettings, releaseLock } from './owner.js';
import { SocketChannel } from './sockets/socket_channel.js';
import { shortenSocketDirectory } from './sockets/short_path.js';
import { findDescriptorShortage, isShortage } from './shortage.js';
import { CallAbort } from '../client/core/call_abort.js';

/** The connections of a client do not keep the process alive, so its timers must. */
const runtime: Runtime = { ...libraryRuntime(), keepAlive: () => realTimers.interval(2 ** 30, () => undefined) };

/** The attachments of this thread, by the real path of their directory. */
const attachments = new Map<string, Attachment>();

/** One use of an embedded database. */
export interface EmbeddedHandle {
  /** The options with which any client reaches the database. */
  readonly connection: { readonly placement: string; readonly dial: Dial; readonly runtime: Runtime };
  /** Resolves if the database fails. It then stays unusable through this handle. */
  readonly failed: Promise<SkerryError>;
  /** How long a client may take to connect. A paused owner accepts connections, but does not respond. */
  readonly connectTimeoutMs: number;
  /** Returns the error of a client that could not connect, in the terms of a directory. */
  explain(error: unknown): unknown;
  /** The last release stops the servers, if this thread owns them. It is idempotent. */
  release(): Promise<void>;
}

/**
 * Resolves once some process serves the directory, which is created if it is missing.
 * @throws SkerryError FAILED_PRECONDITION, ABORTED
 */
export async function attach(directory: string, timeoutMs: number, abort = new CallAbort()): Promise<EmbeddedHandle> {
  abort.check();
  const { attachment, handle } = await useAttachment(resolve(directory), timeoutMs).catch((error: unknown) => {
    throw toSkerryError(error, resolve(directory));
  });
  try {
    await attachment.waitUntilServed(timeoutMs, abort);
    return handle;
  } catch (error) {
    await handle.release();
    throw error;
  }
}

async function useAttachment(
  path: string,
  timeoutMs: number,
): Promise<{ attachment: Attachment; handle: EmbeddedHandle }> {
  if (process.platform === 'win32') {
    const message = 'no RocksDB binding is supported on Windows: use WSL, or use connect() with a cluster';
    throw new DatabaseUnusableError('ENGINE_UNSUPPORTED', message);
  }
  for (;;) {
    prepareLayout(path);
    const root = realpathSync(path);
    const attachment = attachments.get(root) ?? new Attachment(root);
    if (attachment.isUsable()) return { attachment, handle: attachment.use(timeoutMs) };
    await attachment.stop();
  }
}

/**
 * The link between this thread and a directory. All clients, the owner's too, use the sockets of the
 * directory. Whenever a connection fails, the attachment tries to lock the directory and become the owner.
 * The clients retry meanwhile, and the store deduplicates their writes as after any restart.
 * Servers that fail for a reason that may pass are replaced in the same way as those of a killed owner.
 */
class Attachment {
  readonly #settings: OwnerSettings;
  /** The open directory of the sockets. While it is open, no other directory gets its inode. */
  readonly #descriptor: number;
  readonly #users = new Set<(error: SkerryError) => void>();
  #owner: Owner | null = null;
  #failure: SkerryError | null = null;
  #stopping: Promise<void> | null = null;
  #nextAttemptMs = 0;
  /** Why the last attempt to become the owner failed, if a later one may succeed. */
  #attemptFailure: SkerryError | null = null;
  #wasServed = false;
  /** The recent failures of the own servers. */
  #failures = { all: 0, doubtful: 0, lastMs: -Infinity };

  constructor(root: string) {
    const { run } = findPaths(root);
    const shortPath = findShortPath(root);
    const directoryId = identifyDirectory(run);
    const descriptor = (this.#descriptor = openSync(run, 'r'));
    try {
      // A copy or a recursive chmod may have opened the sockets to other users.
      if ((fstatSync(descriptor).mode & 0o077) !== 0) fchmodSync(descriptor, 0o700);
    } catch (error) {
      closeSync(descriptor);
      throw error;
    }
    // The path of a socket has only about 100 bytes.
    this.#settings = { root, directoryId, socketDirectory: shortPath ?? `/proc/self/fd/${descriptor}` };
    attachments.set(root, this);
  }

  /** Fails the attachment if its directory has been deleted or replaced. */
  isUsable(): boolean {
    const { root, directoryId } = this.#settings;
    if (this.#stopping === null && identifyDirectory(findPaths(root).run) !== directoryId) {
      this.#fail(replacedError(root));
    }
    return this.#stopping === null;
  }

  use(timeoutMs: number): EmbeddedHandle {
    let onFailure: (error: SkerryError) => void = () => undefined;
    const failed = new Promise<SkerryError>((resolve) => (onFailure = resolve));
    this.#users.add(onFailure);
    const release = async (): Promise<void> => {
      this.#users.delete(onFailure);
      if (this.#users.size === 0) await this.stop();
    };
    const isOwner = (): boolean => this.#owner !== null;
    const isSilence = (error: unknown): boolean =>
      error instanceof SkerryError && error.code === 'PLACEMENT_UNAVAILABLE' && !isOwner();
    return {
      connection: { placement: embeddedAddresses.placement, dial: this.#dial, runtime },
      failed,
      get connectTimeoutMs() {
        return isOwner() ? Math.max(timeoutMs, openTimeoutMsDefault) : timeoutMs;
      },
      explain: (error) => (isSilence(error) ? unservedError(this.#settings.root) : error),
      release,
    };
  }

  /** The time limit applies only to another owner, because this thread learns if its own servers fail. */
  async waitUntilServed(timeoutMs: number, abort: CallAbort): Promise<void> {
    const deadlineMs = runtime.nowMs() + timeoutMs;
    const channel = this.#dial(embeddedAddresses.store);
    try {
      for (;;) {
        await abort.run(async () => this.#owner?.started);
        if (this.#failure !== null) throw this.#failure;
        if ((await abort.run(() => channel.connected(timeoutMs))) === null) return;
        if (this.#attemptFailure?.retryable === true) throw this.#attemptFailure;
        if (this.#owner === null && runtime.nowMs() >= deadlineMs) break;
        await abort.sleep(runtime, ownerPollMs);
      }
    } finally {
      channel.close();
    }
    throw this.#attemptFailure ?? unservedError(this.#settings.root);
  }

  stop(): Promise<void> {
    return (this.#stopping ??= (this.#owner?.stop(runtime, this.#failure === null) ?? Promise.resolve()).then(() => {
      attachments.delete(this.#settings.root);
      // The thread removes its sockets through this descriptor, so the number must not be reused before that.
      void (this.#owner?.exited ?? Promise.resolve()).then(() => closeSync(this.#descriptor));
    }));
  }

  readonly #dial: Dial = (address) => {
    const findPath = (): string => {
      if (this.#stopping !== null) throw this.#failure ?? new Error('the database was closed');
      return findSocketPath(findShortPath(this.#settings.root) ?? this.#settings.socketDirectory, address);
    };
    return new SocketChannel(
      { findPath, onUnreachable: () => this.#tryToOwn(), explainAbsence: () => this.#attemptFailure?.message },
      runtime,
    );
  };

  #tryToOwn(): void {
    if (this.#owner !== null || runtime.nowMs() < this.#nextAttemptMs) return;
    let lock: DirectoryLock | null = null;
    this.#attemptFailure = null;
    try {
      if (!this.isUsable()) return;
      lock = this.#lock();
      if (lock === null) return;
      const shortage = findDescriptorShortage();
      if (shortage !== null) throw shortage;
      checkUser(this.#settings.root);
      rmSync(findPaths(this.#settings.root).served, { force: true });
      this.#owner = new Owner(this.#settings, lock, (error, outlook) => this.#ownerFailed(error, outlook));
    } catch (error) {
      if (lock !== null) releaseLock(lock);
      // Another owner may be healthy, so the clients continue, and their next failure causes another attempt.
      if (isInconclusive(error)) this.#attemptFailure = toSkerryError(error, this.#settings.root);
      else this.#fail(error);
    }
    this.#nextAttemptMs = runtime.nowMs() + takeoverRetryMs;
  }

  #ownerFailed(error: DatabaseUnusableError, outlook: Outlook): void {
    const nowMs = runtime.nowMs();
    const { all, doubtful } =
      nowMs - this.#failures.lastMs < restartMemoryMs ? this.#failures : { all: 0, doubtful: 0 };
    const isDoubtful = outlook === 'doubtful' && findDescriptorShortage() === null;
    this.#failures = { all: all + 1, doubtful: doubtful + Number(isDoubtful), lastMs: nowMs };
    if (outlook === 'final' || this.#failures.doubtful > doubtfulRestartsMax) {
      this.#fail(error);
      return;
    }
    this.#attemptFailure = toSkerryError(error, this.#settings.root);
    this.#nextAttemptMs = nowMs + backoffMs(all, restartDelays, runtime.random());
    void this.#owner?.exited.then(() => (this.#owner = null));
  }

  /** Returns null if another process has the lock. @throws DatabaseUnusableError if that is `skerry serve` */
  #lock(): DirectoryLock | null {
    const { root } = this.#settings;
    try {
      return lockEmbeddedDirectory(root);
    } catch (error) {
      if (!(error instanceof DirectoryInUseError)) throw error;
    }
    const address = readServedAddress(root);
    // A new owner needs a moment to remove the file of a server that was killed, so one look is not enough.
    if (address !== null && this.#wasServed) {
      const remedy = `call connect({ placement: ['${address}'] }) instead of open()`;
      throw new DatabaseUnusableError('DIRECTORY_SERVED', `skerry serve is running in ${root}: ${remedy}`);
    }
    this.#wasServed = address !== null;
    return null;
  }

  #fail(error: unknown): void {
    if (this.#stopping !== null) return;
    const failure = (this.#failure = toSkerryError(error, this.#settings.root));
    for (const onFailure of this.#users) onFailure(failure);
    void this.stop();
  }
}

/** Returns null on Linux, where an open directory has a short name in /proc. */
function findShortPath(root: string): string | null {
  return process.platform === 'linux' ? null : shortenSocketDirectory(findPaths(root).run);
}

/** Whether this process lacks something that it needs to try the lock, while the directory may be intact. */
function isInconclusive(error: unknown): boolean {
  return error instanceof LockAttemptError || isShortage(error);
}

function unservedError(root: string): SkerryError {
  const pid = findDirectoryHolder(root);
  const holder = pid === null ? 'another process' : `process ${pid}`;
  const problem = `${holder} has locked ${root}, but has not responded in time`;
  const message = `${problem}: resume or stop that process, or raise connectTimeoutMs or --timeout`;
  return toSkerryError(new DatabaseUnusableError('DIRECTORY_IN_USE', message), root);
}

function readServedAddress(root: string): string | null {
  return tryCall(() => readFileSync(findPaths(root).served, 'utf8').trim(), 'ENOENT');
}

function toSkerryError(cause: unknown, root: string): SkerryError {
  const remedy = isInconclusive(cause)
    ? 'remove the cause, and try again'
    : 'use a directory on a local disk that this user can write to';
  const { reason, message } =
    cause instanceof DatabaseUnusableError
      ? cause
      : { reason: 'DIRECTORY_UNUSABLE', message: `cannot open ${root} (${errorMessage(cause)}): ${remedy}` };
  const retryable = reason === 'DIRECTORY_IN_USE' || isInconclusive(cause);
  return new SkerryError('FAILED_PRECONDITION', message, { cause, retryable, details: { reason } });
}
