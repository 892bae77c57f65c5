import { keyBytesMax, valueBytesMax } from '../../../base/limits.js';
import { isTupleText } from '../../../model/text_form/keys.js';
import { formatString } from '../../../model/text_form/literals.js';
import { codecTagMax, codecTags } from '../../../model/text_form/values.js';
import { SkerryError } from '../../../client/index.js';
import { KeyCodec, type KeyPart, toParts } from '../../../client/kv/key_codec.js';
import { textToBytes } from '../byte_text.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { parseKeyArgument, type SyntaxFlags } from '../key_arguments.js';
import { chosenTag, type CodecFlags, encodeContent, type TaggedValue } from '../value_codecs.js';
import { type ExpiryUnit, parseExpiryTime } from './expiry_time.js';
import type { ImportReport } from './import_report.js';
import { lineError, type SourceRecord } from './source_record.js';

export interface MappingFlags extends SyntaxFlags, CodecFlags {
  readonly key?: readonly string[];
  readonly keyPrefix?: string;
  readonly value?: string;
  readonly expiresUnit?: ExpiryUnit;
}

export interface ImportedEntry extends TaggedValue {
  readonly line: number;
  readonly key: Buffer;
  /** The expiry time, or undefined if the entry never expires. */
  readonly expiresAt: number | undefined;
}

type Encoding = 'utf8' | 'base64';

function invalid(problem: string): CommandError {
  return new CommandError(exitCodes.usage, problem);
}

/** Turns the records of an import into entries. */
export class RecordMapping {
  /** The fields that every record needs, and those that have a meaning if they are present. */
  readonly requiredFields: readonly string[];
  readonly optionalFields: readonly string[];
  readonly #flags: MappingFlags;
  readonly #report: ImportReport;
  readonly #keyFields: readonly string[];
  /** Undefined if the whole record is the value. */
  readonly #valueField: string | undefined;
  /** The parts that precede the key fields in a tuple, the bytes that precede a string, or null. */
  readonly #prefix: readonly KeyPart[] | Buffer | null;

  constructor(flags: MappingFlags, report: ImportReport) {
    const { key, value, keyPrefix } = flags;
    this.#flags = flags;
    this.#report = report;
    this.#keyFields = key ?? ['key'];
    this.#valueField = value ?? (key === undefined ? 'value' : undefined);
    this.requiredFields = [...this.#keyFields, ...(this.#valueField === undefined ? [] : [this.#valueField])];
    // In a file that has its own field names, `tag` and `encoding` are not those of an export.
    const exportFields =
      key === undefined && value === undefined ? ['tag', 'encoding', 'revision', 'keyText', 'valueText'] : [];
    this.optionalFields = this.#valueField === undefined ? [] : ['expiresAt', ...exportFields];
    const prefix = keyPrefix === undefined ? null : parseKeyArgument(keyPrefix, flags);
    const isTuple = prefix !== null && flags.literal !== true && isTupleText(keyPrefix ?? '');
    this.#prefix = isTuple ? toParts(KeyCodec.whole.decode(prefix)) : prefix;
    if (prefix !== null && !isTuple && this.#keyFields.length > 1) {
      throw invalid(`several key fields make a tuple, so --key-prefix must be a tuple too, such as '["user"]'`);
    }
  }

  /** Returns null if the record is skipped. @throws CommandError with the line number */
  toEntry(record: SourceRecord, nowMs: number): ImportedEntry | null {
    const { line, fields } = record;
    const expiresAt = parseExpiryTime(this.#optional(record, 'expiresAt'), this.#flags.expiresUnit, line);
    const { key, value } = this.#convert(record);
    if (this.#valueField !== undefined) {
      for (const name of fields.keys()) {
        if (!this.requiredFields.includes(name) && !this.optionalFields.includes(name)) this.#report.ignoreField(name);
      }
    }
    if (value === null || (expiresAt ?? Infinity) <= nowMs) {
      this.#report.note(value === null ? 'null' : 'expired', line);
      return null;
    }
    this.#report.addEntry(key, value.tag, line);
    return { line, key, ...value, expiresAt };
  }

  #convert(record: SourceRecord): { readonly key: Buffer; readonly value: TaggedValue | null } {
    try {
      const missing = this.requiredFields.find((name) => !record.fields.has(name));
      if (missing !== undefined) {
        const remedy = 'name the fields with --key and --value';
        const found = [...record.fields.keys()].map(formatString).join(', ') || 'none';
        throw invalid(`expected the field ${formatString(missing)}, but found ${found}: ${remedy}`);
      }
      const encoding = this.#optional(record, 'encoding') ?? (this.#flags.base64 === true ? 'base64' : 'utf8');
      if (encoding !== 'utf8' && encoding !== 'base64') throw invalid(`encoding must be utf8 or base64; ${ownFields}`);
      const key = this.#toKey(record, encoding);
      if (key.length > keyBytesMax) throw invalid(`the key has more than ${keyBytesMax} bytes`);
      const value = this.#toValue(record, encoding);
      if ((value?.value.length ?? 0) > valueBytesMax) throw invalid(`the value has more than ${valueBytesMax} bytes`);
      return { key, value };
    } catch (error) {
      throw error instanceof CommandError || error instanceof SkerryError
        ? lineError(record.line, error.message)
        : error;
    }
  }

  /** An empty cell and null count as absent. */
  #optional({ fields }: SourceRecord, name: string): unknown {
    const field = this.optionalFields.includes(name) ? fields.get(name) : undefined;
    return field === '' || field === null ? undefined : field;
  }

  #toKey(record: SourceRecord, encoding: Encoding): Buffer {
    const fields = this.#keyFields.map((name) => readKeyField(record, name));
    const [first] = fields;
    const prefix = this.#prefix;
    if (prefix instanceof Buffer || (prefix === null && fields.length === 1 && !Array.isArray(first))) {
      if (Array.isArray(first)) throw invalid('the key is a tuple, so --key-prefix must be a tuple too');
      const text = String(first);
      // JSON has arrays for tuples, and its strings are exact. A cell can only use the text form.
      const isTextForm = record.format === 'csv' && prefix === null && encoding === 'utf8';
      const key = isTextForm
        ? parseKeyArgument(text, { literal: this.#flags.literal === true })
        : textToBytes(text, encoding);
      return prefix === null ? key : Buffer.concat([prefix, key]);
    }
    // The codec rejects parts of any other type.
    return KeyCodec.whole.encode([...(prefix ?? []), ...fields.flat()] as KeyPart[]);
  }

  /** Returns null if the value is null. */
  #toValue(record: SourceRecord, encoding: Encoding): TaggedValue | null {
    const name = this.#valueField;
    const field = name === undefined ? record.fields : record.fields.get(name);
    if (field === null) return null;
    const ownTag = this.#readTag(record);
    if (typeof field === 'string' && ownTag !== undefined) return { value: textToBytes(field, encoding), tag: ownTag };
    const tag = ownTag ?? chosenTag(this.#flags) ?? (typeof field === 'string' ? codecTags.bytes : codecTags.json);
    const isJsonString = tag === codecTags.json && record.format === 'json' && encoding === 'utf8';
    const content =
      typeof field === 'string' && !isJsonString ? textToBytes(field, encoding) : Buffer.from(record.toJson(name));
    const value = encodeContent(content, tag);
    if (typeof value === 'string') throw invalid(`the value ${value}`);
    return { value, tag };
  }

  #readTag(record: SourceRecord): number | undefined {
    const field = this.#optional(record, 'tag');
    if (field === undefined) return undefined;
    // An export is never CSV, so a column with this name is the user's own.
    if (typeof field !== 'number') {
      this.#report.ignoreField('tag');
      return undefined;
    }
    if (Number.isInteger(field) && field >= 0 && field <= codecTagMax) return field;
    throw invalid(`tag must be a whole number from 0 to ${codecTagMax}; ${ownFields}`);
  }
}

const ownFields = 'to ignore this field, pass --key key --value value';

function readKeyField({ fields, format }: SourceRecord, name: string): unknown {
  const field = fields.get(name);
  const what = `the key field ${formatString(name)}`;
  if (field === null || field === '') throw invalid(`${what} is empty`);
  if (typeof field === 'object' && !Array.isArray(field))
    throw invalid(`${what} is an object: use a string or an array`);
  if ([field].flat().some((part) => typeof part === 'number' && Math.abs(part) > Number.MAX_SAFE_INTEGER)) {
    throw invalid(`${what} has a number that is too large to be exact: make it a string`);
  }
  if (format === 'csv' && typeof field === 'string' && field.trim() !== field) {
    throw invalid(`the key ${formatString(field)} begins or ends with a space: pass --trim to remove such spaces`);
  }
  return field;
}
