import { type Command, Option } from 'commander';
import { nullOn } from '../../client/errors.js';
import { formatKey, isTupleText, parseKey, parseKeyPrefix } from '../../model/text_form/keys.js';
import type { SkerryClient } from '../../client/index.js';
import { textToBytes } from './byte_text.js';
import { CommandError, exitCodes } from './command_errors.js';
import { message } from './output.js';

/** Reads the keys and prefixes of a command line. They are in the text form unless a flag says otherwise. */

export interface SyntaxFlags {
  readonly base64?: boolean;
  readonly literal?: boolean;
}

export function withLiteralOption<C extends Command>(command: C): C {
  const description = 'arguments are plain strings, even if they look like ["user", 7] or bytes(0x00)';
  return command.addOption(new Option('--literal', description).conflicts('base64'));
}

/** Returns the bytes of an argument that is not in the text form, or null if it is. */
export function decodeVerbatim(text: string, { base64, literal }: SyntaxFlags): Buffer | null {
  if (base64 === true) return textToBytes(text, 'base64');
  return literal === true ? textToBytes(text, 'utf8') : null;
}

export function parseKeyArgument(text: string, flags: SyntaxFlags = {}): Buffer {
  return decodeVerbatim(text, flags) ?? Buffer.from(parseKey(text));
}

export function parsePrefixArgument(text: string, flags: SyntaxFlags = {}): Buffer {
  return decodeVerbatim(text, flags) ?? Buffer.from(parseKeyPrefix(text));
}

/**
 * Returns the key of a command that addresses one entry. Earlier releases read `["user",7]` as a string, so
 * that text still selects an existing entry with this string as its key.
 */
export async function resolveKey(client: SkerryClient, text: string, flags: SyntaxFlags): Promise<Buffer> {
  const key = parseKeyArgument(text, flags);
  if (flags.literal === true || !/^\[.*\]$/s.test(text)) return key;
  const string = Buffer.from(text);
  if (!isTupleText(text)) {
    message(`warning: ${text} is used as a string key; write a tuple as '["user", 7]', with both kinds of quotes`);
    return key;
  }
  if (!(await isVisible(client, string))) return key;
  const forms = { string: formatKey(string), tuple: `tuple(${text.slice(1, -1)})` };
  if (await isVisible(client, key)) {
    const remedy = `write ${forms.string} or ${forms.tuple}`;
    throw new CommandError(exitCodes.usage, `${text} exists both as a string key and as a tuple: ${remedy}`);
  }
  message(`warning: using the existing string key ${forms.string}; for the tuple, write ${forms.tuple}`);
  return string;
}

/** Whether the key exists, and the user may know that. A text that is too long cannot be a key. */
async function isVisible(client: SkerryClient, key: Buffer): Promise<boolean> {
  return (await client.exists(key).catch(nullOn('PERMISSION_DENIED', 'INVALID_ARGUMENT'))) === true;
}
