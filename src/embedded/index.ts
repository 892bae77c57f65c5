/**
 * Skerry as an embedded database.
 *
 *     import { open } from 'skerry/embedded';
 *     const kv = await open('./data');   // the same API as connect()
 *
 * The first process that opens a directory locks it and becomes its owner. It runs an ordinary placement
 * member and store in a thread, with Unix sockets in place of TCP ports. Every open() returns an ordinary
 * client of those sockets.
 *
 *     owner process                                        other processes
 *     Kv ──┬─▶ run/placement.sock ─▶ PlacementServer ◀──┬── Kv, the skerry command
 *          └─▶ run/store.sock ─────▶ StoreServer ◀──────┘
 *
 * - attachment.ts: finds the owner, and takes over when it has gone.
 * - owner.ts, embedded_thread.ts: the thread of the servers, from outside and from inside.
 * - server_pair.ts: the two servers of a directory, which `skerry serve` runs over TCP.
 * - advice.ts: the remedies for a directory that has the only copy of its data.
 * - threaded_calls.ts, file_thread.ts: file calls that do not wait for the application's thread pool.
 * - sockets/: calls over Unix sockets.
 * - idle_runtime.ts: timers that slow down while the database is idle.
 *
 * An owner that is paused keeps its lock, so the calls of other processes time out until it continues.
 * @module
 */
import { fileURLToPath } from 'node:url';
import { resolve } from 'node:path';
import { checkOptionNames, validateTimeoutMs } from '../client/core/arguments.js';
import { toCoreOptions } from '../client/core/connect_options.js';
import type { KeyspaceClient } from '../client/core/keyspace_client.js';
import { type KeyspaceOptions, openKeyspace } from '../client/core/open_keyspace.js';
import { invalidArgument, SkerryError } from '../client/errors.js';
import { codecs } from '../client/kv/codecs.js';
import { createScope, Kv, type KvOptions } from '../client/kv/kv.js';
import { ValueCodec } from '../client/kv/value_codec.js';
import { attach, type EmbeddedHandle } from './attachment.js';
import { embeddedAddresses, hasStore, isDatabase } from './layout.js';
import { openTimeoutMsDefault } from './limits.js';
import { CallAbort } from '../client/core/call_abort.js';

const optionNames = [
  'keyspace',
  'codec',
  'timeoutMs',
  'connectTimeoutMs',
  'signal',
  'token',
  'pinKeyspace',
  'inFlightOps',
  'inFlightBytes',
  'waitingBytes',
  'shedLoad',
] as const;

/**
 * The options of `connect()` that apply to a directory. A missing keyspace is created. `connectTimeoutMs`
 * limits the wait for another process that is opening the directory, and defaults to 60 s.
 */
export type OpenOptions<T = unknown> = Pick<KvOptions<T>, (typeof optionNames)[number]> & {
  /** If false, open() fails with the reason DATABASE_MISSING instead of creating a database. */
  readonly create?: boolean | undefined;
};

/**
 * Opens the database in a directory, which is created if it is missing. Any number of processes of one user
 * may open it at the same time. The database keeps the process alive only while a call, watch, lock, lease or
 * consumer is open, so close() is optional. See docs/embedded.md.
 * @throws SkerryError INVALID_ARGUMENT, or FAILED_PRECONDITION with the reason DIRECTORY_UNUSABLE,
 * DIRECTORY_IN_USE, DIRECTORY_SERVED, JOINED_CLUSTER, ENGINE_UNSUPPORTED, DATABASE_MISSING or DATABASE_FAILED
 */
export async function open<T = unknown>(directory: string | URL, options: OpenOptions<T> = {}): Promise<Kv<T>> {
  checkOptionNames(options, new Set([...optionNames, 'create']));
  const { codec, keyspace = 'default', create = true, ...others } = options;
  if (typeof create !== 'boolean') throw invalidArgument('create', 'WRONG_TYPE', 'create must be true or false');
  const clientOptions = { ...others, keyspace };
  const values = new ValueCodec(codec ?? codecs.json, null);
  // Invalid options must not leave a new directory behind.
  toCoreOptions({ ...clientOptions, placement: embeddedAddresses.placement });
  const path = toPath(directory);
  if (!create) checkExists(path);
  const timeoutMs = validateTimeoutMs(options.connectTimeoutMs ?? openTimeoutMsDefault);
  const database = await attach(path, timeoutMs, new CallAbort(options.signal));
  const client = await connectTo(database, clientOptions);
  client.onClose = () => database.release();
  const scope = createScope(client, values);
  void database.failed.then((error) => {
    for (const consumer of scope.consumers) consumer.fail(error);
    client.close(error.message);
    scope.leases.fail(error);
  });
  return new Kv(scope);
}

/** Connects to the keyspace, and releases the database if that fails. */
async function connectTo(
  database: EmbeddedHandle,
  options: Omit<KeyspaceOptions, 'placement'>,
): Promise<KeyspaceClient> {
  const opening = openKeyspace({ ...options, ...database.connection, connectTimeoutMs: database.connectTimeoutMs });
  try {
    const first = await Promise.race([opening, database.failed]);
    if (!(first instanceof SkerryError)) return first;
    // Nothing else would close a client that has connected just before the failure.
    opening.then(
      (client) => client.close(),
      () => undefined,
    );
    throw first;
  } catch (error) {
    await database.release();
    throw database.explain(error);
  }
}

function checkExists(path: string): void {
  if (isDatabase(path) || hasStore(path)) return;
  const problem = `there is no database that this user can read in ${resolve(path)}`;
  const details = { reason: 'DATABASE_MISSING' };
  throw new SkerryError('FAILED_PRECONDITION', `${problem}: correct the path, or omit create: false`, { details });
}

function toPath(directory: unknown): string {
  if (directory instanceof URL && directory.protocol === 'file:') return fileURLToPath(directory);
  if (typeof directory !== 'string' || directory === '' || directory.includes('\0')) {
    throw invalidArgument('directory', 'WRONG_TYPE', "open() takes the path of a directory, such as './data'");
  }
  if (directory === ':memory:' || /^\w+:\/\//.test(directory)) {
    const remedy = 'use skerry/testing for a database in memory, and connect() for a cluster';
    throw invalidArgument('directory', 'NOT_A_PATH', `"${directory}" is not the path of a directory: ${remedy}`);
  }
  if (/^~(\/|$)/.test(directory)) {
    const message = `only a shell expands the ~ in "${directory}": build the path with homedir() of node:os`;
    throw invalidArgument('directory', 'NOT_A_PATH', message);
  }
  return directory;
}
