import { TextDecoder } from 'node:util';
import { type Document, isScalar, type LineCounter, visit, type YAMLError } from 'yaml';
import { detectEncoding } from './text_encoding.js';

/**
 * Reads YAML files as editors save them, and explains their mistakes. No message quotes the file, because it
 * may contain a passphrase.
 */

/**
 * YAML allows UTF-16 and CR line ends, but the parser does not. Invalid bytes become U+FFFD, which is
 * harmless in a comment. findGarbledText() finds it elsewhere.
 */
export function decodeYaml(bytes: Uint8Array): string {
  const encoding = detectEncoding(bytes);
  if (encoding === 'utf-32') throw new Error('it is UTF-32 or binary: save it as UTF-8');
  return new TextDecoder(encoding).decode(bytes).replace(/\r\n?/g, '\n');
}

const quoting = 'quote values that contain punctuation';
const indenting = 'indent the keys of a section equally, and put a space after each colon';
const remedies: Partial<Record<YAMLError['code'], string>> = {
  TAB_AS_INDENT: 'indent with spaces',
  DUPLICATE_KEY: 'remove one of the two keys',
  MULTIPLE_DOCS: 'remove the line ---',
  BAD_INDENT: `${indenting}; close every [ and {`,
  MULTILINE_IMPLICIT_KEY: indenting,
  BLOCK_AS_IMPLICIT_KEY: `${indenting}; ${quoting}`,
  MISSING_CHAR: 'close every quote, and write each setting as key: value',
  BAD_SCALAR_START: `${quoting}, and remove the backticks of Markdown`,
  BAD_DQ_ESCAPE: 'use single quotes around a value that contains a backslash',
};

export function describeYamlError({ code, pos }: YAMLError, lines: LineCounter): string {
  const { line, col } = lines.linePos(pos[0]);
  return `${code.toLowerCase().replaceAll('_', ' ')} at line ${line}, column ${col}; ${remedies[code] ?? quoting}`;
}

/** Describes the first key or value that is valid YAML, but that an editor has evidently changed. */
export function findGarbledText(document: Document, lines: LineCounter): string | null {
  let problem: string | null = null;
  visit(document, (_key, node) => {
    if (!isScalar(node) || typeof node.value !== 'string') return undefined;
    const cause = describeGarbling(node.value, node.type === 'PLAIN');
    if (cause === null) return undefined;
    problem = `line ${lines.linePos(node.range?.[0] ?? 0).line} ${cause}`;
    return visit.BREAK;
  });
  return problem;
}

function describeGarbling(text: string, isUnquoted: boolean): string | null {
  if (text.includes('\ufffd')) return 'is not valid UTF-8: save the file as UTF-8';
  if (!isUnquoted) return null;
  if (/^\u00a0|:\u00a0|\u00a0$/.test(text)) return 'has a no-break space: replace it with an ordinary space';
  return /^[“„‘].*[”“’]$/s.test(text) ? 'has typographic quotes: replace them with straight quotes' : null;
}
