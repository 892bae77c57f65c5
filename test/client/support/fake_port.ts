import type { ServerDuplexStream } from '@grpc/grpc-js';
import { status } from '@grpc/grpc-js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import type { BatchRequest, BatchResponse, BatchResult } from '../../../src/gen/skerry/v1/kv.js';
import { KvService } from '../../../src/gen/skerry/v1/kv.js';
import { startGrpcServer, type GrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import { TcpStream } from '../../../src/net/transport/frames/tcp_stream.js';
import { clientKeepalive } from '../../../src/net/transport/limits.js';

/** A client's batch stream, over either TCP or gRPC. */
export interface FakeStream {
  answer(results: BatchResult[]): void;
  /** Breaks the stream like a network failure, leaving its operations without a response. */
  break(): void;
}

export type FrameHandler = (stream: FakeStream, request: BatchRequest) => void;

/** The port of a fake store: batch streams over TCP and over gRPC. */
export class FakePort {
  readonly #server: GrpcServer;
  readonly #streams: Set<FakeStream>;
  #closed: Promise<void> | null = null;

  private constructor(server: GrpcServer, streams: Set<FakeStream>) {
    this.#server = server;
    this.#streams = streams;
  }

  static async open(port: number, handle: FrameHandler): Promise<FakePort> {
    const streams = new Set<FakeStream>();
    const runtime = nodeRuntime();
    const batch = (call: ServerDuplexStream<BatchRequest, BatchResponse>): void => serveGrpc(call, streams, handle);
    const server = await startGrpcServer({
      address: `127.0.0.1:${port}`,
      services: [{ definition: { batch: KvService.batch }, implementation: { batch } }],
      acceptFrames: (socket) => serveFrames(new TcpStream(socket, 'client', runtime, clientKeepalive), streams, handle),
      closeGraceMs: 0,
    });
    return new FakePort(server, streams);
  }

  get port(): number {
    return this.#server.port;
  }

  breakStreams(): void {
    for (const stream of this.#streams) stream.break();
  }

  /** Simulates a crash: all connections break, and new ones are refused. Resolves once the port is free. */
  kill(): Promise<void> {
    this.breakStreams();
    this.#server.server.forceShutdown();
    return (this.#closed ??= this.#server.close());
  }
}

function serveGrpc(
  call: ServerDuplexStream<BatchRequest, BatchResponse>,
  streams: Set<FakeStream>,
  handle: FrameHandler,
): void {
  const broken = { code: status.UNAVAILABLE, details: 'broken' };
  const stream: FakeStream = {
    answer: (results) => void call.write({ results, wireVersion: 0 }),
    break: () => void call.emit('error', Object.assign(new Error('broken'), broken)),
  };
  streams.add(stream);
  call.on('error', () => streams.delete(stream));
  call.on('end', () => streams.delete(stream));
  call.on('data', (request: BatchRequest) => handle(stream, request));
}

function serveFrames(connection: TcpStream, streams: Set<FakeStream>, handle: FrameHandler): void {
  const { requestDeserialize, responseSerialize } = KvService.batch;
  const stream: FakeStream = {
    answer: (results) => void connection.write(responseSerialize({ results, wireVersion: 0 })),
    break: () => connection.cut('broken'),
  };
  streams.add(stream);
  connection.listen({
    frame: (bytes) => handle(stream, requestDeserialize(bytes)),
    drained: () => undefined,
    closed: () => streams.delete(stream),
  });
}
