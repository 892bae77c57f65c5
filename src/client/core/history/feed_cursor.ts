import { crc32 } from 'node:zlib';
import { inRange, noKey } from '../../../model/encoded_key.js';
import { FeedCursor } from '../../../gen/skerry/v1/history.js';
import { decodeUnbounded, encodeGenerated } from '../../../net/wire/generated_messages.js';
import { parseRevision } from '../../../net/wire/row_codec.js';
import { invalidArgument, type SkerryError } from '../../errors.js';
import type { SpanPosition } from './change_reader.js';
import { highest, type Selection } from './history_calls.js';
import { cursorSpansMax } from './limits.js';

/** The position of a change feed. */
export interface FeedPosition {
  /** Adjacent spans from the start of the feed's range. */
  readonly spans: readonly SpanPosition[];
  /** The key from which the initial entries are still to be delivered, or null if none are. */
  readonly snapshotFrom: Buffer | null;
}

/** A position, and the digest of the timelines on which it lies, if that is known. */
export interface SavedPosition extends FeedPosition {
  readonly timeline: number | null;
}

/** The format version. It also distinguishes a cursor from a revision, which consists of hex digits. */
const formatPrefix = 'v1.';
const checksumBytes = 4;

/** Converts the positions of one feed to and from URL-safe text. */
export class CursorCodec {
  readonly #selection: Selection;
  readonly #subject: number;

  constructor(clusterId: number, keyspaceId: number, selection: Selection) {
    this.#selection = selection;
    const keys = [selection.startKey, selection.endKey, selection.prefix].map((key) => key.toString('hex'));
    this.#subject = crc32([clusterId, keyspaceId, ...keys].join());
  }

  encode({ spans, snapshotFrom }: FeedPosition, timeline: number | null): string {
    const encoded: FeedCursor['spans'] = [];
    const starts = findGroupStarts(spans);
    let previous: SpanPosition | undefined;
    for (const [index, at] of starts.entries()) {
      const group = spans.slice(at, starts[index + 1]);
      const lowest = group.reduce((one, other) => (compareProgress(one, other) <= 0 ? one : other));
      if (previous === undefined || compareProgress(previous, lowest) !== 0) {
        const startKey = at === 0 ? noKey : (group[0]?.startKey ?? noKey);
        encoded.push({ startKey, after: lowest.after, position: lowest.position ?? noKey });
      }
      previous = lowest;
    }
    if (snapshotFrom !== null) encoded.push({ startKey: spans.length === 0 ? noKey : snapshotFrom, position: noKey });
    const content = encodeGenerated(FeedCursor, {
      subject: this.#subject,
      spans: encoded,
      timeline: timeline ?? undefined,
    });
    // A truncated cursor could otherwise be valid, and would skip changes.
    const checksum = Buffer.alloc(checksumBytes);
    checksum.writeUInt32BE(crc32(content));
    return formatPrefix + Buffer.concat([checksum, content]).toString('base64url');
  }

  /** Also accepts a revision. @throws SkerryError INVALID_ARGUMENT */
  decode(text: unknown): SavedPosition {
    const { startKey, endKey } = this.#selection;
    if (typeof text !== 'string') throw malformedCursorError();
    const revision = parseRevision(text);
    if (revision !== null)
      return { spans: [{ startKey, endKey, after: revision }], snapshotFrom: null, timeline: null };
    const cursor = parse(text);
    if (cursor.subject !== this.#subject) {
      const message = 'the cursor belongs to another cluster, keyspace or key range: start again from a snapshot';
      throw invalidArgument('after', 'CURSOR_MISMATCH', message);
    }
    const { timeline = null } = cursor;
    const starts = cursor.spans.map((span, at) => (at === 0 ? startKey : Buffer.from(span.startKey)));
    const spans: SpanPosition[] = [];
    for (const [at, start] of starts.entries()) {
      const next = starts[at + 1];
      const { after, position = noKey } = cursor.spans[at] ?? {};
      const within = position.length === 0 ? {} : { position: Buffer.from(position) };
      if (!inRange(start, startKey, endKey) || (next !== undefined && next.compare(start) <= 0))
        throw malformedCursorError();
      if (after !== undefined) spans.push({ startKey: start, endKey: next ?? endKey, after, ...within });
      else if (next === undefined) return { spans, snapshotFrom: start, timeline };
      else throw malformedCursorError();
    }
    if (spans.length === 0) throw malformedCursorError();
    return { spans, snapshotFrom: null, timeline };
  }
}

function compareProgress(one: SpanPosition, other: SpanPosition): number {
  return one.after - other.after || (one.position ?? noKey).compare(other.position ?? noKey);
}

/**
 * Divides spans into groups, which a cursor stores with their lowest revision. The span with the highest
 * revision stays alone. An ordered feed would otherwise resume as if all spans were at one revision, and
 * deliver transactions to a copy that has later entries.
 */
function findGroupStarts(spans: readonly SpanPosition[]): number[] {
  const groupSize = Math.ceil(spans.length / cursorSpansMax);
  const highestRevision = highest(spans.map(({ after }) => after));
  const top = spans.findIndex(({ after }) => after === highestRevision);
  return [...spans.keys()].filter((at) => at % groupSize === 0 || at === top || at === top + 1);
}

function parse(text: string): FeedCursor {
  const bytes = Buffer.from(text.slice(formatPrefix.length), 'base64url');
  const content = bytes.subarray(checksumBytes);
  if (!text.startsWith(formatPrefix) || content.length === 0 || bytes.readUInt32BE() !== crc32(content))
    throw malformedCursorError();
  try {
    return decodeUnbounded(FeedCursor, content);
  } catch {
    throw malformedCursorError();
  }
}

function malformedCursorError(): SkerryError {
  return invalidArgument(
    'after',
    'MALFORMED',
    'after must be the cursor of an earlier batch of changes, or a revision',
  );
}
