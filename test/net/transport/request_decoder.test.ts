import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { createFileRegistry, type DescField, type DescMessage, fromBinary, ScalarType } from '@bufbuild/protobuf';
import { BinaryWriter, WireType } from '@bufbuild/protobuf/wire';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import type { ServiceDefinition } from '@grpc/grpc-js';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { Prng } from '../../../src/base/prng.js';
import { transactionKeysMax } from '../../../src/client/limits.js';
import { requestWritesMax } from '../../../src/frontends/gateway/limits.js';
import { GatewayService, WriteAndEnqueueRequest, WriteRequest } from '../../../src/gen/skerry/gateway/v1/gateway.js';
import { elementSize, gatewayRequestBounds } from '../../../src/net/transport/limits.js';
import { UndecodableRequest } from '../../../src/net/transport/port/deferred_request.js';
import { decodeRequest, LargeRequest } from '../../../src/net/transport/port/request_decoder.js';
import { slicedLayouts } from '../../../src/net/transport/port/sliced_decoder.js';
import { furtherTest } from '../../support/rounds.js';

const descriptors = readFileSync(join(packageRoot, 'proto/descriptors.binpb'));
const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, descriptors));
const count = 1_200;
const unbounded = { bytesMax: Infinity, elementsMax: Infinity, numbersMax: Infinity };

const repeat = (bytes: Uint8Array, times: number): Buffer => Buffer.alloc(times * bytes.length, bytes);
const wrap = (number: number, content: Uint8Array): Buffer =>
  Buffer.from(new BinaryWriter().tag(number, WireType.LengthDelimited).bytes(content).finish());

/** A request with one long list, and the elements for which it must be charged. */
interface Filled {
  readonly name: string;
  readonly bytes: Buffer;
  readonly elements: number;
}

/** Yields each encoding of `count` empty items. */
function* fillField(field: DescField): Generator<Filled> {
  const { name, number, scalar } = field;
  const delimited = repeat(wrap(number, Buffer.alloc(0)), count);
  if (field.fieldKind === 'map' || field.message !== undefined) {
    yield { name, bytes: delimited, elements: count };
  } else if (scalar === ScalarType.BYTES || scalar === ScalarType.STRING) {
    yield { name, bytes: delimited, elements: count / elementSize.strings };
  } else {
    const isDouble = scalar === ScalarType.DOUBLE;
    const zero = Buffer.alloc(isDouble ? 8 : 1);
    const single = new BinaryWriter().tag(number, isDouble ? WireType.Bit64 : WireType.Varint).raw(zero);
    const elements = count / elementSize.numbers;
    yield { name, bytes: repeat(single.finish(), count), elements };
    yield { name: `${name} (packed)`, bytes: wrap(number, repeat(zero, count)), elements };
  }
}

function* fillEachList(message: DescMessage, parents: readonly DescMessage[] = []): Generator<Filled> {
  for (const field of message.fields) {
    if (field.fieldKind === 'list' || field.fieldKind === 'map') yield* fillField(field);
    if (field.message === undefined || parents.includes(field.message)) continue;
    for (const { name, bytes, elements } of fillEachList(field.message, [...parents, message])) {
      const content = field.fieldKind === 'map' ? wrap(2, bytes) : bytes;
      yield { name: `${field.name}.${name}`, bytes: wrap(field.number, content), elements };
    }
  }
}

/** Returns the memory of a request, or the message of its rejection. */
function measure(...args: Parameters<typeof decodeRequest>): number | string {
  const decoded = decodeRequest(...args);
  return decoded instanceof UndecodableRequest ? decoded.status.details : decoded.memoryBytes;
}

t.test('each repeated field of each request is charged and bounded, at every level', async (t) => {
  const [tested, escaped]: [string[], string[]] = [[], []];
  for (const service of [...registry.files].flatMap((file) => file.services)) {
    const code = (await import(`../../../src/gen/${service.file.name}.js`)) as Record<string, ServiceDefinition>;
    for (const { localName, input } of service.methods) {
      const method = must(code[`${service.name}Service`]?.[localName], `the code of ${localName}`);
      for (const { name, bytes, elements } of fillEachList(input)) {
        const objectBytes = elements * elementSize.bytes;
        const isBounded =
          Number(measure(method, bytes, unbounded, Infinity)) > objectBytes &&
          String(measure(method, bytes, { ...unbounded, elementsMax: elements - 1 }, Infinity)).includes('elements') &&
          String(measure(method, bytes, unbounded, objectBytes)).includes('memory_bytes');
        (isBounded ? tested : escaped).push(`${input.name}.${name}`);
      }
    }
  }
  t.strictSame(escaped, []);
  t.ok(tested.includes('WriteAndEnqueueRequest.write.mutations'), `${tested.length} lists include the nested ones`);
});

furtherTest(t, 'the largest write of the gateway passes, and is charged one element for each item', async (t) => {
  const key = Buffer.from('key');
  const mutation = { key, op: { $case: 'put', value: key }, tag: 1, ttlMs: 1, keepExpiry: true } as const;
  const { write, writeAndEnqueue } = GatewayService;
  const pair = write.requestSerialize(WriteRequest.create({ mutations: [mutation], checks: [{ key, revision: 1 }] }));
  const message = WriteAndEnqueueRequest.create({ messages: [{ queue: key, value: key, tag: 1, delayMs: 1 }] });
  const messages = repeat(writeAndEnqueue.requestSerialize(message), requestWritesMax);
  const bytes = Buffer.concat([wrap(1, repeat(pair, transactionKeysMax)), messages]);
  const elements = 2 * transactionKeysMax + requestWritesMax + 2;
  t.equal(measure(writeAndEnqueue, bytes, gatewayRequestBounds, Infinity), bytes.length + elements * elementSize.bytes);
});

/** Encodes random fields in any order, with repetitions and with unknown ones. */
function encodeRandom(prng: Prng, message: DescMessage): Buffer {
  const parts = Array.from({ length: prng.int(0, 6) }, () => {
    const field = message.fields[prng.int(0, message.fields.length)];
    if (field?.message !== undefined) return wrap(field.number, encodeRandom(prng, field.message));
    if (field === undefined || field.scalar === ScalarType.BYTES || field.scalar === ScalarType.STRING) {
      return wrap(field?.number ?? 99, Buffer.alloc(prng.int(0, 3), prng.int(97, 122)));
    }
    return new BinaryWriter().tag(field.number, WireType.Varint).uint32(prng.int(0, 2)).finish();
  });
  return Buffer.concat(parts);
}

for (const [path, layout] of slicedLayouts) {
  t.test(`${path} gives the same request or error if it is decoded in slices`, async (t) => {
    const method = must(
      Object.values(GatewayService as ServiceDefinition).find((one) => one.path === path),
      'a method',
    );
    const input = must(registry.getMessage(`skerry.gateway.v1.${path.split('/')[2]}Request`), 'its request');
    const prng = new Prng(1);
    const different: string[] = [];
    const compare = (bytes: Buffer, bounds = unbounded): void => {
      const large = new LargeRequest(layout, bytes, bounds, Infinity);
      let sliced = large.decodeSlice();
      while (sliced === null) sliced = large.decodeSlice();
      const [one, other] = [sliced, decodeRequest(method, bytes, bounds, Infinity)].map((decoded) =>
        decoded instanceof UndecodableRequest ? decoded.status.code : decoded.request,
      );
      if (!isDeepStrictEqual(one, other)) different.push(bytes.toString('hex', 0, 200));
    };
    for (let round = 0; round < 500; round++) {
      const bytes = encodeRandom(prng, input);
      compare(bytes);
      compare(bytes.subarray(0, prng.int(0, bytes.length)));
    }
    for (const { bytes } of fillEachList(input)) {
      for (const limit of [{}, { elementsMax: count / 20 }, { bytesMax: count }])
        compare(bytes, { ...unbounded, ...limit });
    }
    t.strictSame(different, []);
  });
}
