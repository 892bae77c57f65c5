import { readFileSync } from 'node:fs';
import { redactSecrets } from '../../base/redact.js';

/** The path of a PEM file, or PEM text as a string or as bytes. */
export type PemSource = string | Uint8Array;

/** A certificate, key or CA that cannot be used. The message never contains key material. */
export class TlsFilesError extends Error {
  override readonly name = 'TlsFilesError';
}

/** Encoded keys contain no dot, so a single line that ends with a file extension is safe to quote. */
const fileName = /^[^\n\r]{0,512}\.[a-z]{2,5}$/i;

/**
 * Returns the PEM text of the option `name`, or undefined if it is not set. The items of an array are
 * concatenated. Callers without types may pass anything. @throws TlsFilesError
 */
export function readPem(name: string, source: unknown): string | undefined {
  if (source === undefined || source === null) return undefined;
  if (!Array.isArray(source)) return readOne(name, source);
  if (source.length === 0) throw new TlsFilesError(`${name} is an empty array`);
  if (name === 'key' && source.length > 1) throw new TlsFilesError('key must be a single private key');
  return source.map((item) => readOne(name, item)).join('\n');
}

function readOne(name: string, source: unknown): string {
  if (typeof source !== 'string' && !ArrayBuffer.isView(source)) {
    throw new TlsFilesError(`${name} must be the path of a PEM file, or PEM text as a string or a Buffer`);
  }
  const text =
    typeof source === 'string' ? source : Buffer.from(source.buffer, source.byteOffset, source.byteLength).toString();
  if (text.includes('-----BEGIN ')) return removeByteOrderMarks(text);
  try {
    return removeByteOrderMarks(readFileSync(text, 'utf8'));
  } catch (error) {
    // The message of the system error quotes the path, which may be a key in another encoding.
    const code = (error as NodeJS.ErrnoException).code ?? 'unknown error';
    if (fileName.test(text)) throw new TlsFilesError(`cannot read ${redactSecrets(text)}: ${code} (option ${name})`);
    throw new TlsFilesError(
      `cannot read ${name}: it is neither PEM text nor the path of a readable file (${code}). ` +
        'Convert base64 or DER to PEM first. The value is not shown because it may be a secret',
    );
  }
}

/** OpenSSL silently skips a certificate that follows a mark in the middle of concatenated files. */
function removeByteOrderMarks(text: string): string {
  return text.replaceAll('\ufeff', '');
}
