import { BinaryReader, BinaryWriter, WireType } from '@bufbuild/protobuf/wire';
import { errorMessage } from '../../src/base/thrown.js';
import {
  AdminService,
  CreateKeyspaceRequest,
  GetKeyspacePolicyResponse,
  RangePolicies,
  RangePolicy,
  SetKeyspacePolicyRequest,
} from '../../src/gen/skerry/v1/admin.js';
import { BoundedReader, describeExcess } from '../../src/net/transport/bounded_reader.js';
import { usualRequestBounds } from '../../src/net/transport/limits.js';
import { eagerRangeBytesMax, rangeBytesMax } from '../limits.js';
import type { Steps } from '../paced_work.js';
import { rejectArgument } from '../typed_failure.js';
import { rejectLargeRanges } from './range_checks.js';

/**
 * The ranges of a policy in their wire format. Decoding or encoding 10,000 of them at once would stall a
 * member, so the gRPC layer passes a long list through, and the handlers convert it in slices.
 */
class EncodedRanges implements RangePolicies {
  readonly encoded: Uint8Array;

  constructor(encoded: Uint8Array) {
    this.encoded = encoded;
  }

  /** Decodes all ranges at once. Handlers use readRanges(). */
  get ranges(): RangePolicy[] {
    return RangePolicies.decode(this.encoded).ranges;
  }
}

/** The number of the only field of RangePolicies. */
const listField = 1;
/** rangeBytesMax counts UTF-16 code units, and the wire format has UTF-8. */
const bytesPerCharacterMax = 3;

/** Decodes one range at a time. @throws TypedFailure InvalidArgument */
export function* readRanges(list: RangePolicies | undefined): Generator<RangePolicy, void, undefined> {
  if (!(list instanceof EncodedRanges)) {
    yield* list?.ranges ?? [];
    return;
  }
  if (list.encoded.length > bytesPerCharacterMax * rangeBytesMax) rejectLargeRanges();
  const reader = new BinaryReader(list.encoded);
  while (reader.pos < reader.len) yield decodeNext(reader);
}

function decodeNext(reader: BinaryReader): RangePolicy {
  try {
    const [field, type] = reader.tag();
    if (field !== listField || type !== WireType.LengthDelimited) throw new Error(`field ${field} is not a range`);
    return decodeRange(reader.bytes());
  } catch (error) {
    rejectArgument('ranges', 'RANGE_INVALID', `the ranges cannot be decoded: ${errorMessage(error)}`);
  }
}

/** A range in a list has the bounds of a request, so that it may be as large as one that is set alone. */
function decodeRange(bytes: Uint8Array): RangePolicy {
  if (bytes.length <= eagerRangeBytesMax) return RangePolicy.decode(bytes);
  const bounds = usualRequestBounds.single;
  if (bytes.length > bounds.bytesMax) throw new Error(describeExcess(`${bounds.bytesMax} bytes`));
  return RangePolicy.decode(new BoundedReader(Buffer.from(bytes), bounds, Infinity));
}

/** Encoding a range costs about as much as this many visits to a shard. */
const workPerRange = 8;

/** Encodes one range at a time. The result is undefined for an empty list. */
export function* writeRanges(ranges: Iterable<RangePolicy>): Steps<RangePolicies | undefined> {
  const parts: Uint8Array[] = [];
  for (const range of ranges) {
    parts.push(RangePolicies.encode({ ranges: [range] }).finish());
    yield workPerRange;
  }
  return parts.length === 0 ? undefined : new EncodedRanges(Buffer.concat(parts));
}

interface WithRanges {
  readonly ranges?: RangePolicies | undefined;
}

function wrapEncoder<T extends WithRanges>(encode: (message: T) => Buffer, field: number): (message: T) => Buffer {
  return (message) => {
    const { ranges } = message;
    if (!(ranges instanceof EncodedRanges)) return encode(message);
    const header = new BinaryWriter().tag(field, WireType.LengthDelimited).uint32(ranges.encoded.length).finish();
    return Buffer.concat([encode({ ...message, ranges: undefined }), header, ranges.encoded]);
  };
}

/**
 * A server passes a reader that limits the number of elements, so the other fields are decoded with it.
 * Encoders write only optional scalars after the ranges. In any other order, all is decoded at once.
 */
function wrapDecoder<T extends WithRanges>(
  codec: { decode(input: BinaryReader, length?: number): T },
  field: number,
): (input: Buffer | BinaryReader) => T {
  return (input) => {
    const reader = input instanceof BinaryReader ? input : new BinaryReader(input);
    let last: { readonly start: number; readonly end: number; readonly encoded: Uint8Array } | null = null;
    while (reader.len > eagerRangeBytesMax && reader.pos < reader.len) {
      const start = reader.pos;
      const [number, type] = reader.tag();
      if (number === field && type === WireType.LengthDelimited) {
        const encoded = reader.bytes();
        last = { start, end: reader.pos, encoded };
      } else {
        reader.skip(type, number);
        if (number < field) last = null;
      }
    }
    reader.pos = 0;
    if (last === null || last.encoded.length <= eagerRangeBytesMax) return codec.decode(reader);
    const head = codec.decode(reader, last.start);
    reader.pos = last.end;
    const tail = Object.entries(codec.decode(reader)).filter(([name]) => head[name as keyof T] === undefined);
    return { ...head, ...Object.fromEntries(tail), ranges: new EncodedRanges(last.encoded) };
  };
}

/** The number of the field `ranges` in each message (admin.proto). */
const fields = { createRequest: 11, setRequest: 5, getResponse: 3 } as const;
const { createKeyspace: create, setKeyspacePolicy: set, getKeyspacePolicy: get } = AdminService;

/** The Admin service as members serve and forward it. Its wire format is that of AdminService. */
export const adminMethods: typeof AdminService = {
  ...AdminService,
  createKeyspace: {
    ...create,
    requestSerialize: wrapEncoder(create.requestSerialize, fields.createRequest),
    requestDeserialize: wrapDecoder(CreateKeyspaceRequest, fields.createRequest),
  },
  setKeyspacePolicy: {
    ...set,
    requestSerialize: wrapEncoder(set.requestSerialize, fields.setRequest),
    requestDeserialize: wrapDecoder(SetKeyspacePolicyRequest, fields.setRequest),
  },
  getKeyspacePolicy: {
    ...get,
    responseSerialize: wrapEncoder(get.responseSerialize, fields.getResponse),
    responseDeserialize: wrapDecoder(GetKeyspacePolicyResponse, fields.getResponse),
  },
};
