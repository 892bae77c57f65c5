import { BinaryWriter, WireType } from '@bufbuild/protobuf/wire';
import { must } from '../../src/base/assert.js';
import { type Field, findRequestType, listFields } from './message_maker.js';

/**
 * Derives requests from the protobuf descriptors that are valid except for one field. Random requests rarely pass
 * the first check, so they do not reach the limits of a nested field.
 */

type Scalar = number | string;

/** The content of a field: a scalar, the fields of a message by name, or the elements of a repeated field. */
export type Content = Scalar | { readonly [field: string]: Content } | readonly Content[];
export type Fields = Readonly<Record<string, Content>>;

export interface SweepValues {
  /** Returns the fields that make a message valid beside the varied one. The entries of maps have the type `Entry`. */
  readonly valid: (type: string, varied?: string) => Fields;
  readonly texts: () => readonly string[];
  readonly numbers: readonly number[];
  /** The lengths of repeated fields. */
  readonly counts: readonly number[];
  /** Returns lists for the repeated fields of texts. */
  readonly lists: () => readonly (readonly string[])[];
}

export interface SweptRequest {
  /** The path of the field that was varied. */
  readonly field: string;
  readonly bytes: Buffer;
}

const entryFields: readonly Field[] = ['key', 'value'].map((name, at) => ({
  name,
  number: at + 1,
  label: 'LABEL_OPTIONAL',
  type: 'TYPE_STRING',
  typeName: '',
}));

/** Yields a request for each value of each field of an RPC, at every depth. */
export function* sweepFields(path: string, values: SweepValues): Generator<SweptRequest> {
  const type = findRequestType(path);
  for (const { field, content } of varyMessage(type, values)) yield { field, bytes: encode(type, content) };
}

function* varyMessage(type: string, values: SweepValues): Generator<{ field: string; content: Fields }> {
  for (const field of listFields(type) ?? entryFields) {
    const { name } = field;
    const withField = (content: Content): Fields => ({ ...values.valid(type, name), [name]: content });
    for (const content of listContents(field, values)) yield { field: name, content: withField(content) };
    if (field.type !== 'TYPE_MESSAGE') continue;
    for (const inner of varyMessage(typeOf(field), values))
      yield { field: `${name}.${inner.field}`, content: withField(inner.content) };
  }
}

function listContents(field: Field, values: SweepValues): readonly Content[] {
  const repeat = (element: (at: number) => Content): Content[] =>
    field.label === 'LABEL_REPEATED'
      ? values.counts.map((length) => Array.from({ length }, (_, at) => element(at)))
      : [];
  if (field.type === 'TYPE_MESSAGE') return [[], {}, ...repeat(() => values.valid(typeOf(field)))];
  if (field.type === 'TYPE_BOOL') return [0, 1];
  if (field.type === 'TYPE_STRING' || field.type === 'TYPE_BYTES')
    return [...values.texts(), ...repeat(String), ...(field.label === 'LABEL_REPEATED' ? values.lists() : [])];
  return [...values.numbers.filter((number) => field.type === 'TYPE_UINT64' || number < 2 ** 32), ...repeat(Number)];
}

function typeOf({ typeName }: Field): string {
  const type = must(typeName.split('.').at(-1), 'a type');
  return listFields(type) === null ? 'Entry' : type;
}

function encode(type: string, message: Fields): Buffer {
  const writer = new BinaryWriter();
  for (const field of listFields(type) ?? entryFields) {
    for (const element of [message[field.name] ?? []].flat() as (Scalar | Fields)[]) {
      if (typeof element === 'number') writer.tag(field.number, WireType.Varint).uint64(element);
      else {
        const bytes = typeof element === 'string' ? Buffer.from(element) : encode(typeOf(field), element);
        writer.tag(field.number, WireType.LengthDelimited).bytes(bytes);
      }
    }
  }
  return Buffer.from(writer.finish());
}
