import { toMapKey } from '../../../model/encoded_key.js';
import type { Keys } from '../data/keys.js';
import { Stream } from '../data/stream.js';
import { type PendingDelivery, StreamGroup } from '../data/stream_group.js';
import {
  decodeStreamId,
  encodeStreamId,
  isLess,
  isSameId,
  type StreamId,
  streamIdBytes,
  streamIdMax,
  streamIdMin,
} from '../data/stream_id.js';
import { countAddedUpTo } from '../data/stream_state.js';
import { scannedRowsMax } from '../limits.js';
import { RedisError } from '../protocol/reply.js';
import { rdbTypes, rdbVersions } from './payload.js';
import { badFormat } from './payload_cursor.js';
import type { RdbReader, RdbWriter } from './rdb_encoding.js';
import { decodeStreamNode, StreamNodeWriter } from './stream_nodes.js';

/**
 * The RDB encoding of a stream. A number in brackets is the revision of the encoding that added a part, and a
 * star is a count followed by as many items.
 *
 *   stream     (id ‖ node)* ‖ length ‖ last id ‖ [2] first id ‖ max deleted id ‖ entries added ‖ group*
 *              ‖ [4] idempotent producers
 *   group      name ‖ last id ‖ [2] entries read ‖ (id ‖ delivery time ‖ deliveries)* ‖ consumer*
 *              ‖ [5] released id*
 *   consumer   name ‖ seen time ‖ [3] active time ‖ pending id*
 */
const streamTypes: readonly number[] = [
  rdbTypes.stream,
  rdbTypes.stream2,
  rdbTypes.stream3,
  rdbTypes.redisStream4,
  rdbTypes.redisStream5,
];

export function isStreamType(type: number): boolean {
  return streamTypes.includes(type);
}

/**
 * Writes a stream and returns the RDB version that it needs. Revision 1 is used if a reader derives the same
 * counters from it. Revision 3 would exclude Redis 7.0 only to keep the active times of consumers.
 */
export async function dumpStream(body: RdbWriter, keys: Keys, key: Buffer): Promise<number> {
  const stream = await Stream.open(keys, key);
  const { firstId, lastId, maxDeletedId, entriesAdded } = stream.state;
  const groups = await StreamGroup.list(keys.tx, stream);
  const isPlain = groups.length === 0 && entriesAdded === BigInt(stream.size) && isSameId(maxDeletedId, streamIdMin);
  body.writeByte(isPlain ? rdbTypes.stream : rdbTypes.stream2);
  await dumpEntries(body, stream);
  body.writeLength(stream.size);
  for (const id of isPlain ? [lastId] : [lastId, firstId, maxDeletedId]) writeId(body, id);
  if (!isPlain) body.writeLength(entriesAdded);
  body.writeLength(groups.length);
  for (const group of groups) await dumpGroup(body, group);
  return isPlain ? rdbVersions.redis5 : rdbVersions.redis7;
}

async function dumpEntries(body: RdbWriter, stream: Stream): Promise<void> {
  const strings: Buffer[] = [];
  let node: StreamNodeWriter | null = null;
  for await (const entry of stream.scan(streamIdMin, streamIdMax, Infinity)) {
    node ??= new StreamNodeWriter(entry);
    node.add(entry);
    if (!node.isFull) continue;
    strings.push(encodeStreamId(node.id), stream.retain(node.finish()));
    node = null;
  }
  if (node !== null) strings.push(encodeStreamId(node.id), node.finish());
  body.writeLength(strings.length / 2);
  for (const string of strings) body.writeString(string);
}

async function dumpGroup(body: RdbWriter, group: StreamGroup): Promise<void> {
  body.writeString(group.name);
  writeId(body, group.position.lastId);
  body.writeLength(BigInt.asUintN(64, group.position.entriesRead ?? -1n));
  body.writeLength(group.pendingCount);
  for await (const { id, deliveredAtMs, deliveries } of group.scanPending(streamIdMin, streamIdMax, Infinity)) {
    body.writeBytes(group.stream.retain(encodeStreamId(id)));
    body.writeTime(deliveredAtMs);
    body.writeLength(BigInt.asUintN(64, deliveries));
  }
  const consumers = await group.consumers();
  body.writeLength(consumers.length);
  for (const { name, seenAtMs, pending } of consumers) {
    body.writeString(name);
    body.writeTime(seenAtMs);
    body.writeLength(pending.size);
    for await (const [id] of pending.scan(streamIdMin, streamIdMax, Infinity)) body.writeBytes(encodeStreamId(id));
  }
}

function writeId(body: RdbWriter, { ms, serial }: StreamId): void {
  body.writeLength(ms);
  body.writeLength(serial);
}

function readId(body: RdbReader): StreamId {
  return { ms: body.readBigLength(), serial: body.readBigLength() };
}

/**
 * Builds a stream under a key that does not exist. The caller saves it.
 * @throws RedisError
 */
export async function restoreStream(body: RdbReader, keys: Keys, key: Buffer, type: number): Promise<Stream> {
  const revision = streamTypes.indexOf(type) + 1;
  const stream = await Stream.open(keys, key);
  const nodes: (readonly [StreamId, Buffer])[] = [];
  await keys.forEachPaced(
    body.readEach(() => body.readString()),
    (id) => {
      if (id.length !== streamIdBytes) throw badFormat();
      nodes.push([decodeStreamId(id), stream.retain(body.readString())]);
    },
  );
  const size = body.readLength();
  const state = { ...stream.state, lastId: readId(body), entriesAdded: BigInt(size) };
  if (revision >= 2) {
    readId(body);
    state.maxDeletedId = readId(body);
    state.entriesAdded = body.readBigLength();
  }
  for (const entry of decodeNodes(nodes.slice(0, 1))) {
    if (entry === null) continue;
    state.firstId = entry.id;
    break;
  }
  const names = new Set<string>();
  for (const name of body.readEach(() => body.readString())) {
    if (names.size === names.add(toMapKey(name)).size) throw badFormat();
    const lastId = readId(body);
    const read = revision >= 2 ? BigInt.asIntN(64, body.readBigLength()) : countAddedUpTo(state, size, lastId);
    const position = { lastId, entriesRead: read === null || read < 0n ? null : read };
    await restoreGroup(body, keys, StreamGroup.create(keys.tx, stream, name, position), revision);
  }
  if (revision >= 4) skipProducers(body);
  await keys.forEachPaced(decodeNodes(nodes), (entry) => {
    if (entry === null) return;
    if (!isLess(stream.state.lastId, entry.id)) throw badFormat();
    stream.add(entry);
  });
  if (stream.size !== size || isLess(state.lastId, stream.state.lastId)) throw badFormat();
  stream.state.lastId = state.lastId;
  stream.state.maxDeletedId = state.maxDeletedId;
  stream.state.entriesAdded = state.entriesAdded;
  return stream;
}

function* decodeNodes(nodes: readonly (readonly [StreamId, Buffer])[]): ReturnType<typeof decodeStreamNode> {
  for (const [id, packed] of nodes) yield* decodeStreamNode(id, packed);
}

async function restoreGroup(body: RdbReader, keys: Keys, group: StreamGroup, revision: number): Promise<void> {
  const readRawId = (): Buffer => body.readBytes(streamIdBytes);
  const unowned = new Map<string, Omit<PendingDelivery, 'consumer'>>();
  await keys.forEachPaced(body.readEach(readRawId), (id) => {
    const entry = { id: decodeStreamId(id), deliveredAtMs: body.readTime(), deliveries: body.readBigLength() };
    if (unowned.size === unowned.set(toMapKey(group.stream.retain(id)), entry).size) throw badFormat();
  });
  const names = new Set<string>();
  const pending: PendingDelivery[] = [];
  for (const name of body.readEach(() => body.readString())) {
    if (names.size === names.add(toMapKey(group.stream.retain(name))).size) throw badFormat();
    const consumer = group.addConsumer(name, body.readTime());
    consumer.activeAtMs = revision >= 3 ? body.readTime() : consumer.seenAtMs;
    await keys.forEachPaced(body.readEach(readRawId), (id) => {
      const entry = unowned.get(toMapKey(id));
      if (entry === undefined) throw badFormat();
      unowned.delete(toMapKey(id));
      pending.push({ ...entry, consumer: name });
    });
    await keys.pace();
  }
  if (revision >= 5 && body.readLength() > 0) {
    throw new RedisError('ERR entries that XNACK has released are not supported; claim them before DUMP');
  }
  if (unowned.size > 0) throw badFormat();
  for (let at = 0; at < pending.length; at += scannedRowsMax) {
    await group.changePending(pending.slice(at, at + scannedRowsMax));
    await keys.pace();
  }
  group.save();
  await keys.pace();
}

/** Redis 8 stores two settings, the producers that it deduplicates, and two statistics. */
function skipProducers(body: RdbReader): void {
  const [, , producers] = [body.readLength(), body.readLength(), body.readLength()];
  if (producers > 0) {
    throw new RedisError('ERR streams with idempotent producers (XADD IDMP) are not supported; let their ids expire');
  }
  body.readLength();
  body.readLength();
}
