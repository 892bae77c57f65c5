import { createHash } from 'node:crypto';
import type { BufferMeter } from '../../client/core/raw_types.js';
import type { WriteCaller } from '../../client/core/write_caller.js';
import * as wire from '../../gen/skerry/deno/v1/kv_connect.js';
import { parseJson } from '../../model/text_form/literals.js';
import type { AccessNeed } from '../shared/index.js';
import { atomicWrite, type DenoWrite } from './data/atomic_write.js';
import { denoMessagesPrefix } from '../../net/wire/frontend_rows.js';
import { checkRanges, checkWatchedKeys, checkWrite } from './data/request_limits.js';
import { readSnapshot, type Source } from './data/snapshot_read.js';
import { DenoKvError, encodeVersionstamp } from './data/values.js';
import { watchKeys } from './data/watch_keys.js';
import { HttpError } from './http_error.js';
import { metadataMs } from './limits.js';
import { decodeRanges, toWireEntry, decodeWrite } from './messages.js';

/** Checks the caller's current grants in the database. Its own methods throw if it is not authenticated. */
export interface DatabaseAccess extends WriteCaller {
  may(need: AccessNeed): boolean;
  /** @throws SkerryError PERMISSION_DENIED */
  require(need: AccessNeed): void;
}

/** The data path endpoints for all protocol versions. The second one serves eventually consistent reads. */
export const dataPath = '/data';
export const eventualPath = '/eventual';
/** The calls below each endpoint. */
export const dataCalls = ['/snapshot_read', '/atomic_write', '/watch'] as const;

/** Returns the id of a database in the UUID format that the protocol requires. */
export function computeDatabaseId(client: Pick<Source['client'], 'clusterId' | 'keyspaceId'>): string {
  const hex = createHash('sha256').update(`${client.clusterId}/${client.keyspaceId}`).digest('hex');
  return [hex.slice(0, 8), hex.slice(8, 12), hex.slice(12, 16), hex.slice(16, 20), hex.slice(20, 32)].join('-');
}

/** Handles the metadata exchange, which gives a client the protocol version and the endpoints. */
export function describe(database: Source, token: string, body: Buffer): string {
  const version = [3, 2].find((one) => supportedVersions(body).includes(one));
  if (version === undefined) throw new HttpError(400, 'this server supports only versions 2 and 3 of KV Connect');
  return JSON.stringify({
    version,
    databaseId: computeDatabaseId(database.client),
    endpoints: [
      { url: dataPath, consistency: 'strong' },
      { url: eventualPath, consistency: 'eventual' },
    ],
    // Return the caller's own token, which is authenticated again on each request.
    token,
    expiresAt: new Date(database.runtime.wallMs() + metadataMs).toISOString(),
  });
}

function supportedVersions(body: Buffer): readonly unknown[] {
  // Version 1 clients send no body.
  if (body.length === 0) return [];
  const request = parseJson(body.toString('utf8')) as { readonly supportedVersions?: unknown } | null | undefined;
  if (Array.isArray(request?.supportedVersions)) return request.supportedVersions;
  throw new HttpError(400, 'the metadata exchange requires a JSON body with a `supportedVersions` list');
}

export async function snapshotRead(
  database: Source,
  access: DatabaseAccess,
  body: Buffer,
  isEventual: boolean,
  meter: BufferMeter,
): Promise<Uint8Array> {
  const ranges = decodeRanges(decodeBody(wire.SnapshotRead, body));
  checkRanges(ranges);
  const mayRead = (key: Buffer): boolean => access.may({ of: 'keys', grant: 'read', keys: [key] });
  for (const { start, end, limit } of ranges) {
    // The npm package `@deno/kv` gets a key by reading the first entry at or after it. That entry may be one
    // that the caller cannot read, so the results are filtered.
    if (limit !== 1 || !mayRead(start)) access.require({ of: 'range', grant: 'read', start, end });
  }
  const found = await readSnapshot(database, ranges, isEventual ? { consistency: 'stale' } : {}, meter);
  return wire.SnapshotReadOutput.encode({
    ranges: found.map((entries) => ({
      values: entries.filter(({ key }) => mayRead(key)).map(toWireEntry),
    })),
    readDisabled: false,
    readIsStronglyConsistent: !isEventual,
    status: wire.ReadStatus.SUCCESS,
  }).finish();
}

export async function write(database: Source, access: DatabaseAccess, body: Buffer): Promise<Uint8Array> {
  const request = decodeWrite(decodeBody(wire.AtomicWrite, body));
  checkWrite(request, database.runtime.wallMs());
  authorizeWrite(request, access);
  const result = await atomicWrite(database, request, access);
  return wire.AtomicWriteOutput.encode({
    status: result.ok ? wire.WriteStatus.SUCCESS : wire.WriteStatus.CHECK_FAILURE,
    versionstamp: result.ok ? encodeVersionstamp(result.revision) : Buffer.alloc(0),
    failedChecks: result.ok ? [] : [...result.failedChecks],
  }).finish();
}

function authorizeWrite({ checks, mutations, messages }: DenoWrite, access: DatabaseAccess): void {
  access.require({ of: 'keys', grant: 'either', keys: checks.map(({ key }) => key) });
  const undelivered = messages.flatMap(({ keysIfUndelivered }) => keysIfUndelivered.map((key) => Buffer.from(key)));
  const written = [...mutations.map(({ key }) => key), ...undelivered, ...messages.map(() => denoMessagesPrefix)];
  access.require({ of: 'keys', grant: 'write', keys: written });
}

/** @throws DenoKvError */
export function decodeWatchedKeys(body: Buffer): Buffer[] {
  const keys = decodeBody(wire.Watch, body).keys.map(({ key }) => Buffer.from(key));
  checkWatchedKeys(keys);
  return keys;
}

/** Yields the states of the watched keys as length-prefixed messages. */
export async function* watch(
  database: Source,
  keys: readonly Buffer[],
  signal: AbortSignal,
  meter: BufferMeter,
): AsyncGenerator<Uint8Array, void, undefined> {
  for await (const entries of watchKeys(database, keys, signal, meter)) {
    // Always send all entries, because Deno treats one that is omitted as unchanged as if it were deleted.
    const outputs = entries.map((entry) => ({
      changed: true,
      entryIfChanged: entry === null ? undefined : toWireEntry(entry),
    }));
    yield addLengthPrefix(wire.WatchOutput.encode({ status: wire.ReadStatus.SUCCESS, keys: outputs }).finish());
  }
}

/** Adds the length prefix. An empty message is a keepalive. */
export function addLengthPrefix(message: Uint8Array): Buffer {
  const length = Buffer.alloc(4);
  length.writeUInt32LE(message.length);
  return Buffer.concat([length, message]);
}

function decodeBody<T>(type: { readonly decode: (bytes: Uint8Array) => T }, body: Buffer): T {
  try {
    return type.decode(body);
  } catch (error) {
    throw new DenoKvError(`the body is not a valid KV Connect message: ${String(error)}`);
  }
}
