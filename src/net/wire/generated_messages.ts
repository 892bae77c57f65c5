import { generatedBytesMax } from './limits.js';
import { WireError } from './wire_error.js';

/** Rare messages use the generated code. Its decoders can throw any error and do not limit list lengths. */

interface Codec<T> {
  encode(message: T): { finish(): Uint8Array };
  decode(bytes: Uint8Array): T;
}

export function encodeGenerated<T>(codec: Codec<T>, message: T): Buffer {
  return asBuffer(codec.encode(message).finish());
}

/** @throws WireError */
export function decodeGenerated<T>(codec: Codec<T>, bytes: Buffer): T {
  if (bytes.length > generatedBytesMax)
    throw new WireError(`a message of ${bytes.length} bytes exceeds the size limit`);
  return decodeUnbounded(codec, bytes);
}

/** Decodes without a size limit, for large messages that have no lists. @throws WireError */
export function decodeUnbounded<T>(codec: Pick<Codec<T>, 'decode'>, bytes: Buffer): T {
  try {
    return codec.decode(bytes);
  } catch (cause) {
    throw new WireError('the message is malformed', { cause });
  }
}

export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
