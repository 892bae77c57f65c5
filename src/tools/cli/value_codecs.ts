import { isUtf8 } from 'node:buffer';
import { inspect } from 'node:util';
import { type Command, InvalidArgumentError, Option } from 'commander';
import { escapeUnprintable, parseJson } from '../../model/text_form/literals.js';
import { codecTagMax, codecTags, formatValue } from '../../model/text_form/values.js';
import { codecs } from '../../client/index.js';

/** Converts between the content that a user sees or types, and the bytes that each codec stores. */

export interface CodecFlags {
  readonly json?: boolean;
  readonly codec?: number;
}

export interface TaggedValue {
  readonly value: Buffer;
  readonly tag: number;
}

export function withCodecOptions<C extends Command>(command: C, fallback: string): C {
  const description = `${Object.keys(codecTags).join(', ')}, or the tag of a custom codec (default: ${fallback})`;
  return command
    .addOption(new Option('--codec <codec>', description).argParser(parseCodec))
    .addOption(new Option('--json', 'same as --codec json').conflicts('codec'));
}

function parseCodec(text: string): number {
  const tag = Object.entries(codecTags).find(([name]) => name === text)?.[1] ?? (/^\d+$/.test(text) ? +text : NaN);
  if (tag <= codecTagMax) return tag;
  throw new InvalidArgumentError(`It must be ${Object.keys(codecTags).join(', ')}, or a tag up to ${codecTagMax}.`);
}

export function chosenTag({ json, codec }: CodecFlags): number | undefined {
  return json === true ? codecTags.json : codec;
}

/** Returns the argument of --codec that selects the tag. */
export function codecName(tag: number): string {
  return Object.entries(codecTags).find(([, known]) => known === tag)?.[0] ?? String(tag);
}

/** Returns the bytes to store, or a phrase that says why the codec does not accept the content. */
export function encodeContent(content: Buffer, tag: number): Buffer | string {
  switch (tag) {
    case codecTags.json: {
      const parsed = isUtf8(content) ? parseJson(content.toString()) : undefined;
      if (parsed === null) return 'is null, which cannot be stored';
      return parsed === undefined ? 'is not JSON (a JSON string needs its double quotes)' : content;
    }
    case codecTags.text:
      return isUtf8(content) ? content : 'is not UTF-8 text';
    case codecTags.v8:
      return describeV8(content) === null ? 'is not in the format of the V8 codec' : content;
    case codecTags.counter: {
      const digits = content.toString().trim();
      const number = /^-?\d{1,19}$/.test(digits) ? BigInt(digits) : null;
      const fits = number !== null && BigInt.asIntN(64, number) === number;
      return fits ? Buffer.from(codecs.counter.encode(number)) : 'is not a whole number of at most 64 bits';
    }
    default:
      return content;
  }
}

/** Describes a value of the V8 codec in one line. Returns null if the codec cannot read the bytes. */
export function describeV8(stored: Buffer): string | null {
  let decoded: unknown;
  try {
    decoded = codecs.v8.decode(stored);
  } catch {
    // V8 reports malformed input with plain errors.
    return null;
  }
  return escapeUnprintable(inspect(decoded, { breakLength: Infinity, compact: true, depth: null }));
}

export function formatStoredValue({ value, tag }: TaggedValue): string {
  return formatValue(value, tag, tag === codecTags.v8 ? describeV8(value) : null);
}
