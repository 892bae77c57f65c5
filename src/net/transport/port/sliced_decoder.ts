import { type BinaryReader, WireType } from '@bufbuild/protobuf/wire';
import type { Sliced } from '../../../base/slices.js';
import * as gateway from '../../../gen/skerry/gateway/v1/gateway.js';

/*
 * A generated decoder cannot pause. The long lists of a request are therefore decoded here, one element at a time.
 * The generated decoder then reads the other fields, and jumps over those lists.
 */

interface Decoder {
  decode(reader: BinaryReader, length: number): object;
}

/** A repeated message, or a single one that has long lists of its own. */
type SlicedField = { readonly name: string } & ({ readonly element: Decoder } | { readonly layout: MessageLayout });

export interface MessageLayout {
  readonly message: Decoder;
  /** By field number. request_decoder.test.ts compares the results with those of the generated decoders. */
  readonly fields: Readonly<Record<number, SlicedField>>;
}

const write: MessageLayout = {
  message: gateway.WriteRequest,
  fields: {
    2: { name: 'checks', element: gateway.Check },
    3: { name: 'holding', element: gateway.HeldLock },
    4: { name: 'mutations', element: gateway.Mutation },
  },
};

const writeAndEnqueue: MessageLayout = {
  message: gateway.WriteAndEnqueueRequest,
  fields: { 1: { name: 'write', layout: write }, 2: { name: 'messages', element: gateway.NewMessage } },
};

/** The unary methods whose requests may have very many messages, by path. */
export const slicedLayouts: ReadonlyMap<string, MessageLayout> = new Map([
  [gateway.GatewayService.write.path, write],
  [gateway.GatewayService.writeAndEnqueue.path, writeAndEnqueue],
]);

/** By the lowest three bits of a tag. */
const wireTypes = [
  WireType.Varint,
  WireType.Bit64,
  WireType.LengthDelimited,
  WireType.StartGroup,
  WireType.EndGroup,
  WireType.Bit32,
];

/** Returns what the generated decoder would return for the next `length` bytes. */
export function* decodeSliced(
  reader: BinaryReader,
  length: number,
  { message, fields }: MessageLayout,
): Sliced<object> {
  const start = reader.pos;
  const lists: Record<string, object[]> = {};
  const singles: Record<string, object> = {};
  /** The end of each run of fields that have been decoded, by its start. */
  const runs = new Map<number, number>();
  let runStart = start;
  while (reader.pos < start + length) {
    const tag = reader.uint32();
    const wireType = wireTypes[tag & 7];
    if (wireType === undefined) throw new Error(`unknown wire type ${tag & 7}`);
    if (tag === 0 || wireType === WireType.EndGroup) break;
    const field = wireType === WireType.LengthDelimited ? fields[tag >>> 3] : undefined;
    if (field === undefined) reader.skip(wireType);
    else if ('layout' in field) singles[field.name] = yield* decodeSliced(reader, reader.uint32(), field.layout);
    else (lists[field.name] ??= []).push(field.element.decode(reader, reader.uint32()));
    if (field === undefined) runStart = reader.pos;
    else runs.set(runStart, reader.pos);
    yield 1;
  }
  reader.pos = start;
  return Object.assign(decodeOthers(reader, length, message, runs), lists, singles);
}

function decodeOthers(
  reader: BinaryReader,
  length: number,
  message: Decoder,
  runs: ReadonlyMap<number, number>,
): object {
  const end = reader.pos + length;
  const read = reader.uint32;
  reader.uint32 = () => {
    const runEnd = runs.get(reader.pos);
    if (runEnd !== undefined) reader.pos = runEnd;
    // A tag of 0 ends a message.
    return runEnd !== undefined && runEnd >= end ? 0 : read.call(reader);
  };
  const decoded = message.decode(reader, length);
  reader.uint32 = read;
  return decoded;
}
