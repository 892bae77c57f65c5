import type { handleUnaryCall, Metadata, ServerDuplexStream, ServerUnaryCall } from '@grpc/grpc-js';
import { clusterMismatch, shardNotFound, type TypedError } from '../../src/model/wire_errors.js';
import type { Check, KvServer, Mutation, ScanResponse, SetResponse } from '../../src/gen/skerry/v1/kv.js';
import {
  KeyList,
  KvService as KvServiceDefinition,
  RequestHeader,
  ScanOp,
  WriteCommand,
} from '../../src/gen/skerry/v1/kv.js';
import { statusCodes } from '../../src/net/rpc/grpc_format.js';
import { getCallIdentity, hashCallToken } from '../../src/net/transport/port/tls_acceptor.js';
import type { GrpcService } from '../../src/net/transport/port/grpc_server.js';
import type { RowsResult, WireOp, WriteResult } from '../../src/net/wire/kv_codec.js';
import {
  decodeErrorResult,
  decodeExistsResult,
  decodeRowsResult,
  decodeValueResult,
  decodeWriteResult,
  OpKind,
  ResultKind,
} from '../../src/net/wire/kv_codec.js';
import { encodeGenerated, asBuffer } from '../../src/net/wire/generated_messages.js';
import { decodeRow } from '../../src/net/wire/row_codec.js';
import type { Requester } from '../access/store_access.js';
import { BatchStream } from './batch_stream.js';
import { opTimeoutMs } from './kv_call.js';
import type { KvService } from './kv_service.js';
import { errorMessage } from '../../src/base/thrown.js';

/**
 * The gRPC side of the Kv service (kv_service.ts). Frames of the batch stream pass as raw bytes. `wallMs` is
 * the clock from which the gRPC server derives the deadlines of calls.
 */
export function kvGrpcService(service: KvService, wallMs: () => number): GrpcService {
  const raw = (bytes: Buffer): Buffer => bytes;
  const batch = { ...KvServiceDefinition.batch, requestDeserialize: raw, responseSerialize: raw };
  return {
    definition: { ...KvServiceDefinition, batch },
    implementation: { ...unaryHandlers(service, wallMs), batch: batchHandler(service) },
  };
}

interface Outcome<T> {
  readonly error?: TypedError;
  readonly value?: T;
}

/** Runs a unary call as a batch stream operation. Its header identifies the cluster, store and shard. */
class UnaryCall {
  readonly #service: KvService;
  readonly #requester: Requester;
  readonly #header: RequestHeader;
  readonly #leftMs: number;

  /** `leftMs` is the time until the gRPC deadline, or Infinity. */
  constructor(service: KvService, requester: Requester, leftMs: number, header = RequestHeader.create()) {
    this.#service = service;
    this.#requester = requester;
    this.#header = header;
    this.#leftMs = leftMs;
  }

  write(mutations: Mutation[], checks: Check[] = [], report = false): Promise<Outcome<WriteResult>> {
    const { sessionId, sequence, ackedBelow, retry } = this.#header;
    const command = {
      sessionId,
      sequence,
      ackedBelow,
      retry,
      mutations,
      checks,
      report,
      partOf: [],
      transaction: undefined,
      after: 0,
    };
    const body = encodeGenerated(WriteCommand, command);
    const [first] = mutations;
    const key = first?.key ?? checks[0]?.key ?? Buffer.alloc(0);
    const find = (): number => (first?.op?.$case === 'deleteRange' ? this.shardFrom(key) : this.findShard(key));
    return this.execute(OpKind.write, body, find, decodeWriteResult);
  }

  findShard(userKey: Uint8Array): number {
    return this.#service.findShard(this.#header.keyspaceId, asBuffer(userKey));
  }

  shardFrom(encodedKey: Uint8Array, reverse = false): number {
    return this.#service.findShardByEncodedKey(this.#header.keyspaceId, asBuffer(encodedKey), reverse);
  }

  async execute<T>(
    kind: OpKind,
    body: Buffer,
    findShard: () => number,
    decode: (body: Buffer) => T,
  ): Promise<Outcome<T>> {
    const service = this.#service;
    const requester = this.#requester;
    const header = this.#header;
    const { clusterId, storeId, consistency, maxStalenessMs, allowForward } = header;
    // A timeout of 0 would select the default.
    const timeoutMs = Math.max(1, Math.min(opTimeoutMs(header), Math.ceil(this.#leftMs)));
    const rejection =
      clusterId === 0 ? clusterMismatch(0, service.clusterId) : service.checkTarget(clusterId, storeId, requester);
    if (rejection !== null) return { error: rejection };
    const shardId = header.shardId === 0 ? findShard() : header.shardId;
    if (shardId === 0) return { error: shardNotFound(0) };
    const { confVer, version } = header.epoch ?? { confVer: 0, version: 0 };
    const op = { id: 0, shardId, confVer, version, timeoutMs, consistency, maxStalenessMs, allowForward, kind, body };
    return new Promise((resolve) => {
      const respond = (_op: Pick<WireOp, 'id'>, resultKind: ResultKind, result: Buffer): void =>
        resolve(resultKind === ResultKind.error ? { error: decodeErrorResult(result) } : { value: decode(result) });
      const { identity, tokenHash = null, admitted = null } = requester;
      service.execute(op, { identity, tokenHash, admitted, load: null, respond });
      service.flush();
    });
  }
}

type BeginCall = (call: ServerUnaryCall<unknown, unknown>, header: RequestHeader | undefined) => UnaryCall;

/** Creates a unary handler. A rejected promise is a bug, so it becomes INTERNAL instead of a typed error. */
function unary<Request extends { readonly header: RequestHeader | undefined }, Response>(
  begin: BeginCall,
  handle: (kv: UnaryCall, request: Request) => Promise<Response>,
): handleUnaryCall<Request, Response> {
  return (call, callback) => {
    handle(begin(call, call.request.header), call.request).then(
      (response) => callback(null, response),
      // eslint-disable-next-line @typescript-eslint/no-unsafe-enum-assignment -- the enum loads grpc-js
      (error: unknown) => callback({ code: statusCodes.internal, details: errorMessage(error) }),
    );
  };
}

/** Lists the unary calls explicitly, because KvServer has an index signature. */
type UnaryHandlers = Pick<
  KvServer,
  'set' | 'delete' | 'get' | 'exists' | 'scan' | 'batchGet' | 'batchWrite' | 'compareAndSwap'
>;

function unaryHandlers(service: KvService, wallMs: () => number): UnaryHandlers {
  const begin: BeginCall = (call, header) =>
    new UnaryCall(service, identifyRequester(call), Number(call.getDeadline()) - wallMs(), header);
  return {
    set: unary(begin, async (kv, { key, value, tag, expireInMs }) => {
      return toSetResponse(await kv.write([{ key, op: { $case: 'set', value }, tag, expireInMs, expiresAtMs: 0 }]));
    }),
    delete: unary(begin, async (kv, { key }) => {
      return toSetResponse(await kv.write([{ ...plain, key, op: { $case: 'delete', value: true } }]));
    }),
    get: unary(begin, async (kv, { key }) => {
      const { error, value } = await kv.execute(OpKind.get, asBuffer(key), () => kv.findShard(key), decodeValueResult);
      if (value === undefined || value === null) return { error, ...noEntry };
      const { revision, expiresAtMs, tag, value: bytes } = decodeRow(value);
      return { error, revision, expiresAtMs, tag, value: bytes };
    }),
    exists: unary(begin, async (kv, { key }) => {
      const { error, value } = await kv.execute(
        OpKind.exists,
        asBuffer(key),
        () => kv.findShard(key),
        decodeExistsResult,
      );
      return { error, exists: value ?? false };
    }),
    scan: unary(begin, async (kv, request) => {
      const { startKey, endKey, reverse } = request;
      // A reverse scan starts in the shard just below its end key.
      const find = (): number => kv.shardFrom(reverse ? endKey : startKey, reverse);
      const scan = encodeGenerated(ScanOp, ScanOp.create(request));
      return toScanResponse(await kv.execute(OpKind.scan, scan, find, decodeRowsResult));
    }),
    batchGet: unary(begin, async (kv, request) => {
      const [first] = request.keys;
      if (first === undefined) return toScanResponse({});
      const find = (): number => kv.findShard(first);
      return toScanResponse(
        await kv.execute(OpKind.batchGet, encodeGenerated(KeyList, request), find, decodeRowsResult),
      );
    }),
    batchWrite: unary(begin, async (kv, { mutations, checks, report }) => {
      const { error, value } = await kv.write(mutations, checks, report);
      const { applied = false, revision = 0, failedChecks = [], findings = [] } = value ?? {};
      return { error, applied, revision, failedChecks: [...failedChecks], findings: [...findings] };
    }),
    compareAndSwap: unary(begin, async (kv, { key, expected, value: requested }) => {
      const swap = { $case: 'compareAndSwap', value: { expected, value: requested } } as const;
      const { error, value } = await kv.write([{ ...plain, key, op: swap }]);
      const { applied: swapped = false, current, revision = 0 } = value ?? {};
      return { error, swapped, current: current ?? undefined, revision };
    }),
  };
}

const plain: Omit<Mutation, 'key' | 'op'> = { tag: 0, expireInMs: 0, expiresAtMs: 0 };
const noEntry = { revision: 0, expiresAtMs: 0, tag: 0, value: undefined };

function toSetResponse({ error, value }: Outcome<WriteResult>): SetResponse {
  return { error, revision: value?.revision ?? 0 };
}

function toScanResponse({ error, value }: Outcome<RowsResult>): ScanResponse {
  const { rows = [], more = false, nextKey = Buffer.alloc(0) } = value ?? {};
  return { error, rows: rows.map(({ key, row }) => ({ key, ...decodeRow(row) })), more, nextKey };
}

function identifyRequester(call: Parameters<typeof getCallIdentity>[0] & { readonly metadata: Metadata }): Requester {
  return { identity: getCallIdentity(call), tokenHash: hashCallToken(call.metadata) };
}

function batchHandler(service: KvService): (call: ServerDuplexStream<Buffer, Buffer>) => void {
  return (call) => {
    const stream = new BatchStream(service, {
      ...identifyRequester(call),
      write: (frame, tail) => call.write(tail.length === 0 ? frame : Buffer.concat([frame, ...tail])),
      pause: () => void call.pause(),
      resume: () => void call.resume(),
      end: (problem) => {
        if (problem === null) call.end();
        else call.emit('error', { code: statusCodes.invalidArgument, details: problem });
      },
    });
    call.on('data', (frame: Buffer) => stream.frame(frame));
    call.on('drain', () => stream.drained());
    call.on('end', () => stream.clientEnded());
    call.on('cancelled', () => stream.close());
    call.on('error', () => stream.close());
  };
}
