import { isUtf8 } from 'node:buffer';
import { hasErrorCode } from '../../../client/errors.js';
import { codecTags, type ParsedValue, parseValue } from '../../../model/text_form/values.js';
import { formatKey } from '../../../model/text_form/keys.js';
import { parseJson, splitCall } from '../../../model/text_form/literals.js';
import type { SkerryClient } from '../../../client/index.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { decodeVerbatim, type SyntaxFlags } from '../key_arguments.js';
import { message } from '../output.js';
import { standardInput } from '../standard_input.js';
import { chosenTag, type CodecFlags, codecName, describeV8, encodeContent, type TaggedValue } from '../value_codecs.js';

/** Decides which bytes `kv set` stores, and with which codec. */

export interface ValueFlags extends SyntaxFlags, CodecFlags {
  readonly stdin?: boolean;
}

/**
 * An entry keeps its codec unless the flags or the value name another one. Otherwise writing back a JSON
 * `false` would give the application a string.
 * @throws CommandError if the codec does not accept the value
 */
export async function resolveValue(
  client: SkerryClient,
  key: Buffer,
  argument: string | undefined,
  flags: ValueFlags,
): Promise<TaggedValue> {
  const given = await readValue(argument, flags);
  const chosen = chosenTag(flags);
  const current = chosen === undefined ? await readCurrent(client, key) : null;
  // `kv get` prints the stored bytes, and those can look like a text form by coincidence.
  if (current?.value.equals(typeof given === 'string' ? Buffer.from(given) : given) === true) return current;
  const parsed: ParsedValue = typeof given === 'string' ? parseValue(given) : { bytes: given };
  const content = Buffer.from(parsed.bytes);
  if (parsed.tag !== undefined) {
    checkNamedCodec(parsed, chosen);
    return { value: content, tag: parsed.tag };
  }
  const tag = chosen ?? keptTag(current, given) ?? inferTag(given, content, flags);
  // `kv get --base64` prints the stored bytes of a counter, not its digits.
  if (tag === codecTags.counter && flags.base64 === true && content.length === 8) return { value: content, tag };
  const isUnknown = chosen === undefined && tag > codecTags.counter;
  const value = isUnknown ? 'cannot be checked against it' : encodeContent(content, tag);
  if (typeof value !== 'string') return { value, tag };
  if (chosen !== undefined) throw new CommandError(exitCodes.usage, `the value ${value}; nothing was written`);
  const problem =
    current === null
      ? 'the value looks like JSON, but is null or has a syntax error'
      : `${formatKey(key)} has the codec ${codecName(tag)}, and the new value ${value}`;
  const remedy = 'correct the value, or choose a codec, such as --codec text';
  throw new CommandError(exitCodes.usage, `${problem}; nothing was written: ${remedy}`);
}

/** Plain words can replace a JSON string as text, because a reader gets a string from both codecs. */
function keptTag(current: TaggedValue | null, given: string | Buffer): number | undefined {
  const isString = current?.tag === codecTags.json && typeof parseJson(current.value.toString()) === 'string';
  const isPlain = typeof given === 'string' && parseJson(given) === undefined && !/^\s*[[{"]/.test(given);
  return isString && isPlain && splitCall(given)[0] !== 'bytes' ? codecTags.text : current?.tag;
}

/** The codec of a new entry. A value that begins like a JSON object or array must be one, so that a typo is noticed. */
function inferTag(given: string | Buffer, content: Buffer, flags: ValueFlags): number {
  if (typeof given !== 'string') {
    if (flags.base64 === true || !isUtf8(content)) return codecTags.bytes;
    if (flags.literal === true) return codecTags.text;
    message('warning: standard input is stored as bytes; for JSON or a string, pass --json or --codec text');
    return codecTags.bytes;
  }
  const isTextForm = !content.equals(Buffer.from(given));
  if (isTextForm) return splitCall(given)[0] === 'bytes' ? codecTags.bytes : codecTags.text;
  const parsed = parseJson(given);
  // A reader would get another spelling of the version 1.10, and only the first digits of a long id.
  if (typeof parsed === 'number' && String(parsed) !== given) return codecTags.text;
  return parsed !== undefined || /^\s*[[{]/.test(given) ? codecTags.json : codecTags.text;
}

/** Returns a string if the value is in the text form, and otherwise its bytes. */
async function readValue(argument: string | undefined, flags: ValueFlags): Promise<string | Buffer> {
  if (argument !== undefined) {
    if (flags.stdin === true) throw new CommandError(exitCodes.usage, 'specify either a value or --stdin');
    return decodeVerbatim(argument, flags) ?? argument;
  }
  const input = await standardInput();
  if (flags.stdin === true) {
    if (!isUtf8(input)) {
      throw new CommandError(exitCodes.usage, 'standard input is not UTF-8 text: omit --stdin to store its bytes');
    }
    const line = input.toString().replace(/\r?\n$/, '');
    return decodeVerbatim(line, flags) ?? line;
  }
  if (flags.base64 === true && /^[A-Za-z0-9+/]+={0,2}\s*$/.test(input.toString('latin1'))) {
    message('warning: standard input is stored unchanged; to decode it as base64, add --stdin');
  }
  return input;
}

/** Returns null if there is no entry, or if the user may only write it. */
async function readCurrent(client: SkerryClient, key: Buffer): Promise<TaggedValue | null> {
  try {
    const entry = await client.getEntry(key);
    return entry === null ? null : { value: entry.value, tag: entry.tag };
  } catch (error) {
    if (!hasErrorCode(error, 'PERMISSION_DENIED')) throw error;
    message(`warning: you may not read ${formatKey(key)}, so its codec is not kept; to choose one, pass --codec`);
    return null;
  }
}

function checkNamedCodec({ bytes, tag, description }: ParsedValue, chosen: number | undefined): void {
  if (chosen !== undefined && chosen !== tag) {
    const remedy = 'omit --codec, or pass --literal to store this text';
    throw new CommandError(exitCodes.usage, `the value names another codec than ${codecName(chosen)}: ${remedy}`);
  }
  if (description !== undefined && description !== describeV8(Buffer.from(bytes))) {
    const remedy = 'only the bytes are stored, so change such a value from a program';
    throw new CommandError(exitCodes.usage, `the description in v8(...) does not match the bytes: ${remedy}`);
  }
}
