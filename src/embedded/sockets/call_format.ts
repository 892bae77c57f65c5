/**
 * Calls over a Unix socket. Each call has its own connection, so the kernel provides flow control,
 * cancellation and failure detection, and an idle connection needs no keepalive.
 *
 *     caller ─▶ header (JSON), then the requests
 *     server ─▶ the replies, then a status (JSON) unless the call is unary and has succeeded
 *
 * Messages have gRPC's length prefix. Those of the server begin with a byte that says what they are.
 */
import type { Headers } from '../../net/rpc/channel.js';

export interface CallHeader {
  readonly path: string;
  readonly headers: Headers;
  /** Absent for streams. */
  readonly timeoutMs?: number;
}

export const replyKinds = { reply: 0, status: 1 } as const;

const prefixBytes = 5;

export function encodeReply(kind: keyof typeof replyKinds, payload: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(prefixBytes + 1 + payload.length);
  bytes.writeUInt8(0, 0);
  bytes.writeUInt32BE(1 + payload.length, 1);
  bytes.writeUInt8(replyKinds[kind], prefixBytes);
  payload.copy(bytes, prefixBytes + 1);
  return bytes;
}

export function encodeJson(value: object): Buffer {
  return Buffer.from(JSON.stringify(value));
}
