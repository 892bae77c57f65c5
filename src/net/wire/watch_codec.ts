import { keyRowsSize, readKeyRow, writeKeyRows, type KeyRow } from './read_codec.js';
import { Reader } from './reader.js';
import { numberFieldSize, Writer } from './writer.js';

/** The codecs of the messages of an open watch. */

export interface WatchResult {
  /** The latest state of each changed key. A removed key has a tombstone as its row (row_codec.ts). */
  readonly changes: readonly KeyRow[];
  /** If it is not 0, the client must read the range now. All changes with a higher revision will follow. */
  readonly sinceRevision: number;
}

const moreResultsTag = (1 << 3) | 0;

/** Grants credit for more results. Zero cancels the watch. */
export function encodeWatchMore(results: number): Buffer {
  const writer = new Writer(numberFieldSize(results));
  writer.numberField(moreResultsTag, results);
  return writer.finish();
}

/** @throws WireError */
export function decodeWatchMore(body: Buffer): number {
  const reader = new Reader(body);
  let results = 0;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === moreResultsTag) results = reader.uint32();
    else reader.skip(tag);
  }
  return results;
}

const changesTag = (1 << 3) | 2;
const sinceRevisionTag = (2 << 3) | 0;

export function encodeWatchResult({ changes, sinceRevision }: WatchResult): Buffer {
  const writer = new Writer(keyRowsSize(changes) + numberFieldSize(sinceRevision));
  writeKeyRows(writer, changes);
  writer.numberField(sinceRevisionTag, sinceRevision);
  return writer.finish();
}

/** @throws WireError */
export function decodeWatchResult(body: Buffer): WatchResult {
  const reader = new Reader(body);
  const changes: KeyRow[] = [];
  let sinceRevision = 0;
  while (reader.more()) {
    const tag = reader.tag();
    if (tag === changesTag) changes.push(reader.nested(readKeyRow));
    else if (tag === sinceRevisionTag) sinceRevision = reader.varint();
    else reader.skip(tag);
  }
  return { changes, sinceRevision };
}
