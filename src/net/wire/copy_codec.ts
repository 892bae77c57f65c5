import { CopyOp as CopyOpMessage, CopyPage as CopyPageMessage } from '../../gen/skerry/v1/kv.js';
import { decodeUnbounded, encodeGenerated, asBuffer } from './generated_messages.js';
import { bytesFieldSize, Writer } from './writer.js';

/** The codec of the shard copy operation and its results. kv.proto documents the fields. */

/** `sha256` is the hash of the content that the caller already has for the range, or empty. */
export type CopyOp = Readonly<Omit<CopyOpMessage, 'startKey' | 'endKey' | 'sha256'>> & {
  readonly startKey: Buffer;
  readonly endKey: Buffer;
  readonly sha256: Buffer;
};

export type CopyPage = Readonly<Omit<CopyPageMessage, 'nextKey' | 'sha256' | 'content' | 'resolved'>> & {
  /** The page has every change at or below this revision. It is 0 if the store does not report it. */
  readonly resolved: number;
  readonly nextKey: Buffer;
  readonly sha256: Buffer;
  /** Null if the caller already has the content. */
  readonly content: Buffer | null;
};

/** CopyPage.content. */
const contentTag = (6 << 3) | 2;

export function encodeCopyOp(op: CopyOp): Buffer {
  return encodeGenerated<CopyOpMessage>(CopyOpMessage, op);
}

/** @throws WireError */
export function decodeCopyOp(body: Buffer): CopyOp {
  const op = decodeUnbounded(CopyOpMessage, body);
  return { ...op, startKey: asBuffer(op.startKey), endKey: asBuffer(op.endKey), sha256: asBuffer(op.sha256) };
}

/** Encodes the fields before the page's content. `contentBytes` is null if the content is omitted. */
export function encodeCopyPageHead(page: Omit<CopyPage, 'content'>, contentBytes: number | null): Buffer {
  const head = encodeGenerated(CopyPageMessage, { ...page, content: undefined });
  if (contentBytes === null) return head;
  const writer = new Writer(head.length + bytesFieldSize(contentBytes) - contentBytes);
  writer.raw(head);
  writer.messageHeader(contentTag, contentBytes);
  return writer.finish();
}

/** @throws WireError */
export function decodeCopyPage(body: Buffer): CopyPage {
  const page = decodeUnbounded(CopyPageMessage, body);
  const content = page.content === undefined ? null : asBuffer(page.content);
  return {
    ...page,
    nextKey: asBuffer(page.nextKey),
    sha256: asBuffer(page.sha256),
    content,
    resolved: page.resolved ?? 0,
  };
}
