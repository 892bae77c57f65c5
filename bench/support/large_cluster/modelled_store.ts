import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { PlacementService, StoreSessionRequest, StoreSessionResponse } from '../../../src/gen/skerry/v1/placement.js';
import type { Dial, RpcChannel, RpcStream } from '../../../src/net/rpc/channel.js';
import { dialGrpc } from '../../../src/net/rpc/grpc_channel.js';
import { reportDelayMs, sessionFrameShardsMax } from '../../../store/limits.js';
import { PlacementCalls, RpcPlacementConnector } from '../../../store/placement/placement_calls.js';
import { clusterId, type Layout } from './layout.js';

export const runtime = nodeRuntime();
export const clusterVersion = { active: supportedVersions.max, required: supportedVersions.max };
const same = (bytes: Buffer): Buffer => bytes;
const method = { path: PlacementService.storeSession.path, requestSerialize: same, responseDeserialize: same };

/** A store without data that ignores commands. Its frames, pings and backoff follow those of a real store. */
export class ModelledStore {
  sessions = 0;
  receivedBytes = 0;
  readonly #calls: PlacementCalls;
  readonly #channels = new Map<string, RpcChannel>();
  readonly #dial: Dial = dialGrpc(runtime, null, 'ping', (address) =>
    this.#calls.isStillLeader(this.#connector, address),
  );
  readonly #connector = new RpcPlacementConnector(this.#dial);
  readonly #hello: Buffer;
  readonly #frames: Buffer[] = [];
  readonly #heartbeat: () => Buffer;
  #stream: RpcStream<Buffer> | null = null;
  #timer: NodeJS.Timeout | undefined;
  #beat: NodeJS.Timeout | undefined;

  constructor(layout: Layout, storeId: number, replicas: readonly number[], members: readonly string[]) {
    this.#calls = new PlacementCalls(members, runtime);
    const encode = (part: Parameters<typeof StoreSessionRequest.fromPartial>[0]): Buffer =>
      PlacementService.storeSession.requestSerialize(StoreSessionRequest.fromPartial({ clusterId, storeId, ...part }));
    const store = { capacityBytes: 2 ** 44, reportIntervalMs: 1_000, supportedVersions, clusterVersion };
    const counts = { reads: 500, writes: 100 };
    const shards = replicas.slice(0, 20).map((one) => ({ keyspaceId: 1, shardId: layout.shardId(one >> 2), counts }));
    const peerCount = Math.min(64, layout.shape.stores);
    const peers = Array.from({ length: peerCount }, (_, at) => ({ storeId: at + 1, count: 5, meanUs: 300 }));
    const activity = { intervalMs: 1_000, total: counts, shards, syncUs: 900, uptimeMs: 1e6, delays: { peers } };
    const steady = encode({ store, activity });
    // With rate limits, one keyspace is in use, and its demand on two stores varies.
    const varying = (): Buffer => {
      const rates = { keyspaces: [{ keyspaceId: 1, admittedPerSecond: 50 + 10 * Math.random() }] };
      return encode({ store: { ...store, rates }, activity });
    };
    this.#heartbeat = layout.shape.rateLimit > 0 && storeId <= 2 ? varying : () => steady;
    this.#hello = Buffer.concat([encode({ store, acceptsPartialAllowances: true }), layout.encodeHeld(replicas)]);
    for (let at = 0; at < replicas.length; at += sessionFrameShardsMax)
      this.#frames.push(layout.encodeReports(replicas.slice(at, at + sessionFrameShardsMax)));
  }

  start(): void {
    this.#timer = setTimeout(() => {
      this.#connect(this.#calls.current);
      this.#beat = setInterval(() => this.#stream?.write(this.#heartbeat()), 1_000);
    }, 1_000 * Math.random());
  }

  stop(): void {
    clearTimeout(this.#timer);
    clearInterval(this.#beat);
    this.#stream?.cancel();
    for (const channel of this.#channels.values()) channel.close();
    this.#connector.close();
  }

  #connect(address: string): void {
    const channel = this.#channels.get(address) ?? this.#dial(address);
    this.#channels.set(address, channel);
    let isOpen = false;
    const retry = (leader: string): void => {
      stream.cancel();
      this.#stream = null;
      clearTimeout(this.#timer);
      const pauseMs = this.#calls.recordFailure(address, leader);
      const next = this.#calls.current;
      this.#timer = setTimeout(() => this.#connect(next), pauseMs);
    };
    const stream = channel.duplex(method, {
      closed: () => retry(''),
      frame: (bytes) => {
        this.receivedBytes += bytes.length;
        // Large frames carry lists that this store does not need.
        const { error, leaderAddress } = StoreSessionResponse.decode(bytes.length > 4_096 ? Buffer.alloc(0) : bytes);
        if (error !== undefined || leaderAddress !== '') {
          retry(leaderAddress);
          return;
        }
        if (!isOpen) this.sessions++;
        isOpen = true;
        this.#calls.recordSuccess();
      },
    });
    this.#stream = stream;
    stream.write(this.#hello);
    const report = (at: number): void => {
      const frame = this.#frames[at];
      if (frame === undefined) return;
      stream.write(frame);
      this.#timer = setTimeout(report, reportDelayMs, at + 1);
    };
    report(0);
  }
}
