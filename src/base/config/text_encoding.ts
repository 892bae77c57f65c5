/** Recognizes the Unicode encodings in which editors and spreadsheets save text files. */

export type UnicodeEncoding = 'utf-8' | 'utf-16le' | 'utf-16be' | 'utf-32';

/** The bytes that detectEncoding() needs, unless the file is shorter. */
export const encodingSampleBytes = 4;

/**
 * Uses the byte order mark, or else the zero bytes of an ASCII character at the start (RFC 4627 §3, YAML 1.2
 * §5.2). Everything else is taken for UTF-8, which the decoder then has to verify.
 */
export function detectEncoding([first, second, third, fourth]: Uint8Array): UnicodeEncoding {
  const isLittle = (first === 0xff && second === 0xfe) || second === 0;
  if (isLittle && (first === 0 || (third === 0 && fourth === 0))) return 'utf-32';
  if (isLittle) return 'utf-16le';
  return (first === 0xfe && second === 0xff) || first === 0 ? 'utf-16be' : 'utf-8';
}

/** Counts LF, CRLF and CR. */
export function countLineBreaks(text: string): number {
  return text.match(/\r\n?|\n/g)?.length ?? 0;
}
