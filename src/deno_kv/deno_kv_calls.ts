import { createHash } from 'node:crypto';
import type { Admission } from '../access/authenticator.js';
import type { KeyspaceRights } from '../access/rights.js';
import * as wire from '../gen/skerry/deno/v1/kv_connect.js';
import { atomicWrite, type DenoWrite } from './data/atomic_write.js';
import { messagesPrefix } from './data/queue_rows.js';
import { checkRanges, checkWatchedKeys, checkWrite } from './data/request_limits.js';
import { type ReadRange, readSnapshot, type Source } from './data/snapshot_read.js';
import { DenoKvError, versionstampOf } from './data/values.js';
import { watchKeys } from './data/watch_keys.js';
import { HttpRefusal } from './http_refusal.js';
import { metadataMs } from './limits.js';
import { rangesOf, wireEntry, writeOf } from './messages.js';

/** What a caller may do, by the rules of this moment. @throws HttpRefusal */
export type DatabasePermissions = () => KeyspaceRights | null;

/** Where the data path begins, for all versions. Clients that may read in the past use the second one. */
export const dataPath = '/data';
export const eventualPath = '/eventual';

/** Names a database in the form that the protocol wants. */
export function databaseIdOf({ client }: Source): string {
  const hex = createHash('sha256').update(`${client.clusterId}/${client.keyspaceId}`).digest('hex');
  return [hex.slice(0, 8), hex.slice(8, 12), hex.slice(12, 16), hex.slice(16, 20), hex.slice(20, 32)].join('-');
}

/** The metadata exchange: what a client has to know. */
export function describe(database: Source, token: string, body: Buffer): string {
  const version = [3, 2].find((one) => supportedVersions(body).includes(one));
  if (version === undefined) throw new HttpRefusal(400, 'this server supports only versions 2 and 3 of KV Connect');
  return JSON.stringify({
    version,
    databaseId: databaseIdOf(database),
    endpoints: [
      { url: dataPath, consistency: 'strong' },
      { url: eventualPath, consistency: 'eventual' },
    ],
    // That of the caller: it is judged again with each call.
    token,
    expiresAt: new Date(database.runtime.wallMs() + metadataMs).toISOString(),
  });
}

function supportedVersions(body: Buffer): readonly unknown[] {
  // Without a body it is version 1.
  if (body.length === 0) return [];
  try {
    const request = JSON.parse(body.toString('utf8')) as { readonly supportedVersions?: unknown } | null;
    if (Array.isArray(request?.supportedVersions)) return request.supportedVersions;
  } catch {
    // Told below.
  }
  throw new HttpRefusal(400, 'the metadata exchange requires a JSON body with a `supportedVersions` list');
}

export async function snapshotRead(
  database: Source,
  rights: DatabasePermissions,
  body: Buffer,
  isEventual: boolean,
): Promise<Uint8Array> {
  const ranges = rangesOf(decoded(wire.SnapshotRead, body));
  checkRanges(ranges);
  const { read = null } = rights() ?? {};
  // The npm package `@deno/kv` reads an entry as the first one from its key on, which may be of others.
  const mayRead = ({ start, end, limit }: ReadRange): boolean =>
    read === null || read.hasRange(start, end) || (limit === 1 && read.has(start));
  if (!ranges.every(mayRead)) throw denied('read');
  const found = await readSnapshot(database, ranges, isEventual ? { consistency: 'stale' } : {});
  return wire.SnapshotReadOutput.encode({
    ranges: found.map((entries) => ({
      values: entries.filter(({ key }) => read === null || read.has(key)).map(wireEntry),
    })),
    readDisabled: false,
    readIsStronglyConsistent: !isEventual,
    status: wire.ReadStatus.SUCCESS,
  }).finish();
}

export async function write(database: Source, rights: DatabasePermissions, body: Buffer): Promise<Uint8Array> {
  const request = writeOf(decoded(wire.AtomicWrite, body));
  checkWrite(request, database.runtime.wallMs());
  judgeWrite(request, rights());
  const result = await atomicWrite(database, request);
  return wire.AtomicWriteOutput.encode({
    status: result.ok ? wire.WriteStatus.SUCCESS : wire.WriteStatus.CHECK_FAILURE,
    versionstamp: result.ok ? versionstampOf(result.revision) : Buffer.alloc(0),
    failedChecks: result.ok ? [] : [...result.failedChecks],
  }).finish();
}

function judgeWrite({ checks, mutations, messages }: DenoWrite, rights: KeyspaceRights | null): void {
  if (rights === null) return;
  if (!checks.every(({ key }) => rights.read.has(key) || rights.write.has(key))) throw denied('read');
  const undelivered = messages.flatMap(({ keysIfUndelivered }) => keysIfUndelivered.map((key) => Buffer.from(key)));
  const written = [...mutations.map(({ key }) => key), ...undelivered, ...messages.map(() => messagesPrefix)];
  if (!written.every((key) => rights.write.has(key))) throw denied('write');
}

/** The states of the watched keys, each message with its length in front. */
export async function* watch(
  database: Source,
  rights: DatabasePermissions,
  body: Buffer,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void, undefined> {
  const keys = decoded(wire.Watch, body).keys.map(({ key }) => Buffer.from(key));
  checkWatchedKeys(keys);
  for await (const entries of watchKeys(database, keys, signal)) {
    const { read = null } = rights() ?? {};
    if (read !== null && !keys.every((key) => read.has(key))) throw denied('read');
    // Deno takes an entry that is left out as unchanged for one that is gone.
    const outputs = entries.map((entry) => ({
      changed: true,
      entryIfChanged: entry === null ? undefined : wireEntry(entry),
    }));
    yield framed(wire.WatchOutput.encode({ status: wire.ReadStatus.SUCCESS, keys: outputs }).finish());
  }
}

/** Of nothing it is a sign of life. */
export function framed(message: Uint8Array): Buffer {
  const length = Buffer.alloc(4);
  length.writeUInt32LE(message.length);
  return Buffer.concat([length, message]);
}

/** What a caller is told who is known and lacks a grant. */
function denied(grant: 'read' | 'write'): HttpRefusal {
  return new HttpRefusal(403, `this user needs the ${grant} grant for these keys`);
}

export function rightsIn({ error, rights }: Admission, keyspaceId: number): KeyspaceRights | null {
  if (error !== undefined) throw new HttpRefusal(401, error.message);
  return rights === null ? null : rights.in(keyspaceId);
}

function decoded<T>(type: { readonly decode: (bytes: Uint8Array) => T }, body: Buffer): T {
  try {
    return type.decode(body);
  } catch (error) {
    throw new DenoKvError(`the body is not a valid KV Connect message: ${String(error)}`);
  }
}
