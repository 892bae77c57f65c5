import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type ClientHttp2Stream, connect, constants, type IncomingHttpHeaders } from 'node:http2';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { createFileRegistry, type DescField, type DescMessage, fromBinary, ScalarType } from '@bufbuild/protobuf';
import { BinaryWriter, WireType } from '@bufbuild/protobuf/wire';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { type ServiceDefinition, status } from '@grpc/grpc-js';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { MemoryAccount } from '../../../src/base/memory_account.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { Prng } from '../../../src/base/prng.js';
import { transactionKeysMax } from '../../../src/client/limits.js';
import { requestWritesMax } from '../../../src/frontends/gateway/limits.js';
import { GatewayService, WriteAndEnqueueRequest, WriteRequest } from '../../../src/gen/skerry/gateway/v1/gateway.js';
import { frameMessage } from '../../../src/net/rpc/grpc_format.js';
import { elementSize, gatewayRequestBounds } from '../../../src/net/transport/limits.js';
import { UndecodableRequest } from '../../../src/net/transport/port/deferred_request.js';
import { startGrpcServer } from '../../../src/net/transport/port/grpc_server.js';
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

t.test('a large write is charged while it is decoded, and leaves nothing behind if its call ends', async (t) => {
  const requests = new MemoryAccount({ bytesMax: 64 * 1024 * 1024 });
  const memory = { incoming: new MemoryAccount(), requests, responses: new MemoryAccount() };
  const write = (): void => void t.fail('the handler gets no request');
  const services = [
    { definition: { write: GatewayService.write }, implementation: { write }, bounds: gatewayRequestBounds },
  ];
  const server = await startGrpcServer({ address: '127.0.0.1:0', services, memory, closeGraceMs: 0 });
  const session = connect(`http://127.0.0.1:${server.port}`);
  t.teardown(async () => {
    session.destroy();
    await server.close();
  });
  const until = async (isDone: () => boolean): Promise<void> => {
    while (!isDone()) await setImmediate();
  };
  const bytes = repeat(wrap(4, Buffer.alloc(0)), 100_000);
  const begin = async (): Promise<ClientHttp2Stream> => {
    const headers = { ':method': 'POST', ':path': GatewayService.write.path, 'content-type': 'application/grpc' };
    const stream = session.request(headers).end(frameMessage(bytes));
    await until(() => requests.bytes > 0);
    t.ok(requests.bytes < 50_000 * elementSize.bytes, 'only a part has been decoded');
    return stream;
  };
  (await begin()).close(constants.NGHTTP2_CANCEL);
  await until(() => requests.bytes === 0);
  const response = once(await begin(), 'response');
  requests.add(requests.bytesMax);
  const [headers] = (await response) as [IncomingHttpHeaders];
  t.equal(headers['grpc-status'], String(status.RESOURCE_EXHAUSTED));
  await until(() => requests.bytes === requests.bytesMax);
});
