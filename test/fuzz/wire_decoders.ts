import type { ServiceDefinition } from '@grpc/grpc-js';
import { frameBytesMax } from '../../src/base/limits.js';
import { AccessService, Permission } from '../../src/gen/skerry/v1/access.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { BatchWriteRequest, KvService } from '../../src/gen/skerry/v1/kv.js';
import { MembersService } from '../../src/gen/skerry/v1/members.js';
import { MetadataService } from '../../src/gen/skerry/v1/metadata.js';
import { PlacementService, StoreSessionRequest } from '../../src/gen/skerry/v1/placement.js';
import { RaftTransportService } from '../../src/gen/skerry/v1/raft.js';
import { RecoverService } from '../../src/gen/skerry/v1/recover.js';
import {
  encodeFrameHeader,
  encodePreamble,
  FrameParser,
  isHostStream,
  recognize,
} from '../../src/net/transport/frames/frame_format.js';
import * as wire from '../../src/net/wire/index.js';
import { decodeEntryStamp } from '../../src/net/wire/entry_codec.js';
import { readTombstoneCause, readRevision, encodeRowHeader, sliceRowHeader } from '../../src/net/wire/row_codec.js';
import { decoders, samples } from '../net/wire/samples.js';
import type { Decoder } from './decoder.js';

/* Fuzz targets for data from the network. */

const known = Object.values(samples) as [Buffer, ...Buffer[]];

/**
 * Every message decoder gets the samples of all message types, because a field that contains the wrong type
 * of message is one kind of invalid input.
 */
const frames = Object.entries({ ...decoders, decodeEntryStamp }).map(([name, decode]): Decoder => {
  const own = samples[name];
  return {
    name,
    samples: own === undefined ? known : [own, ...known],
    isMessage: true,
    decode,
    rejections: ['WireError'],
  };
});

const framed = (kind: 'data' | 'alive', payload: Buffer): Buffer =>
  Buffer.concat([encodeFrameHeader(kind, payload.length), payload]);
const connection = Buffer.concat([
  encodePreamble('client'),
  framed('data', Buffer.from('hello')),
  framed('alive', Buffer.alloc(0)),
  framed('data', Buffer.alloc(50, 1)),
]);

/** Parses the bytes of a connection in reads that are split at arbitrary offsets. */
function parseReads(bytes: Buffer): void {
  recognize(bytes);
  isHostStream(bytes);
  const parser = new FrameParser({ preamble: () => undefined, frame: () => undefined }, frameBytesMax);
  const step = 1 + ((bytes.at(-1) ?? 0) % 40);
  for (let at = 0; at < bytes.length; at += step) parser.push(bytes.subarray(at, at + step));
}

function readRow(bytes: Buffer): void {
  readRevision(bytes);
  if (readTombstoneCause(bytes) !== null) return;
  wire.decodeRow(bytes);
  sliceRowHeader(bytes);
}

const services: readonly ServiceDefinition[] = [
  AccessService,
  AdminService,
  KvService,
  MembersService,
  MetadataService,
  PlacementService,
  RaftTransportService,
  RecoverService,
];

/** Sample requests for RPCs with complex messages. Every RPC also gets the samples of the others. */
const requests: Readonly<Record<string, Buffer>> = {
  [KvService.batchWrite.path]: KvService.batchWrite.requestSerialize(
    BatchWriteRequest.fromPartial({
      header: { clusterId: 1, shardId: 2, epoch: { confVer: 3, version: 4 }, timeoutMs: 5 },
      mutations: [{ key: Buffer.from('key'), op: { $case: 'set', value: Buffer.from('value') } }],
      checks: [{ key: Buffer.from('key'), revision: 2 ** 50 }],
    }),
  ),
  [PlacementService.storeSession.path]: PlacementService.storeSession.requestSerialize(
    StoreSessionRequest.fromPartial({
      clusterId: 1,
      store: { capacityBytes: 2 ** 40, quarantined: [{ shardId: 1, replicaId: 2 }] },
      shards: [{ shard: { shardId: 1, startKey: Buffer.from('a'), replicas: [{ replicaId: 1 }] }, readsPerS: 1.5 }],
      noLongerLed: [1, 2, 300],
    }),
  ),
  [AccessService.change.path]: AccessService.change.requestSerialize({
    clusterId: 1,
    change: {
      change: {
        $case: 'putRole',
        value: { name: 'shop', grants: [{ permission: Permission.READ, keyspaceId: 1, prefix: Buffer.from('a') }] },
      },
    },
  }),
};

/** The generated code throws plain errors, which gRPC turns into error responses. */
const calls = services.flatMap((service) =>
  Object.values(service).map(({ path, requestDeserialize }): Decoder => ({
    name: path.replace('/skerry.v1.', ''),
    samples: [requests[path] ?? Buffer.alloc(0), ...Object.values(requests)],
    isMessage: true,
    decode: requestDeserialize,
    rejections: ['Error', 'RangeError'],
  })),
);

export const wireDecoders: readonly Decoder[] = [
  ...frames,
  { name: 'frames', samples: [connection], decode: parseReads, rejections: ['FramingError'] },
  {
    name: 'rows',
    samples: [
      Buffer.concat([encodeRowHeader(1, 2 ** 50, 0), Buffer.from('value')]),
      Buffer.concat([encodeRowHeader(1, 2 ** 50, 2 ** 40), Buffer.from('value')]),
      wire.encodeTombstone('expire', 5),
    ],
    decode: readRow,
    rejections: ['WireError'],
  },
  ...calls,
];
