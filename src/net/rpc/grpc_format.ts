import type { IncomingHttpHeaders } from 'node:http2';

/** The header of a message is a one-byte compression flag, always 0 here, and a four-byte length. */
const headerBytes = 5;

export function frameMessage(message: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(headerBytes + message.length);
  bytes.writeUInt8(0, 0);
  bytes.writeUInt32BE(message.length, 1);
  message.copy(bytes, headerBytes);
  return bytes;
}

/** Returns the content of a chunk that is exactly one uncompressed message, and otherwise null. */
export function unframeMessage(chunk: Buffer): Buffer | null {
  const isWhole = chunk.length >= headerBytes && chunk[0] === 0 && chunk.readUInt32BE(1) === chunk.length - headerBytes;
  return isWhole ? chunk.subarray(headerBytes) : null;
}

/** Splits a byte stream into gRPC messages. */
export class MessageParser {
  readonly #bytesMax: number;
  #chunks: Buffer[] = [];
  #length = 0;
  /** The size of the next message including its header, or only the header size until that has arrived. */
  #neededBytes = headerBytes;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Returns the messages that the chunk completes. @throws Error if one is compressed or too long */
  push(chunk: Buffer): Buffer[] {
    this.#chunks.push(chunk);
    this.#length += chunk.length;
    const messages: Buffer[] = [];
    while (this.#length >= this.#neededBytes) {
      let bytes = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks, this.#length);
      while (bytes.length >= headerBytes) {
        const messageBytes = bytes.readUInt32BE(1);
        if (bytes.readUInt8(0) !== 0) throw new Error('received a compressed message, but compression is not enabled');
        if (messageBytes > this.#bytesMax) throw new Error(`a message of ${messageBytes} bytes exceeds the size limit`);
        this.#neededBytes = headerBytes + messageBytes;
        if (bytes.length < this.#neededBytes) break;
        messages.push(bytes.subarray(headerBytes, this.#neededBytes));
        bytes = bytes.subarray(this.#neededBytes);
        this.#neededBytes = headerBytes;
      }
      this.#chunks = bytes.length === 0 ? [] : [bytes];
      this.#length = bytes.length;
    }
    return messages;
  }
}

export interface GrpcStatus {
  /** The gRPC status code, which is 0 on success. */
  readonly code: number;
  readonly message: string;
}

/** The codes that services use. Importing them from grpc-js would load it in an embedded database. */
export const statusCodes = { invalidArgument: 3, unimplemented: 12, internal: 13, unavailable: 14 } as const;

/** The names of the status codes, indexed by code (grpc/grpc, doc/statuscodes.md). */
const names = (
  'OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED ' +
  'RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS ' +
  'UNAUTHENTICATED'
).split(' ');

/** Returns the status in a response's headers or trailers, or null if they contain none. */
export function parseStatus(headers: IncomingHttpHeaders): GrpcStatus | null {
  const code = headers['grpc-status'];
  const status = headers[':status'];
  if (code === undefined) {
    if (status === undefined || Number(status) === 200) return null;
    return { code: 2, message: `received HTTP status ${String(status)}: this is not a Skerry server` };
  }
  const text = String(headers['grpc-message'] ?? '').replace(/(%[0-9a-fA-F]{2})+/g, (escaped) =>
    Buffer.from(escaped.replaceAll('%', ''), 'hex').toString(),
  );
  return { code: Number(code), message: `${names[Number(code)] ?? `status ${String(code)}`}: ${text}` };
}
