import { mkdirSync, rmSync } from 'node:fs';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { join } from 'node:path';
import pLimit from 'p-limit';
import { must } from '../../../src/base/assert.js';
import { silentLogger } from '../../../src/base/logger.js';
import type { Engine } from '../../../src/storage/engine.js';
import { selectAccelerator } from '../../../src/storage/open_engine.js';
import { loadBinding } from '../../../src/storage/rocksdb/load_binding.js';
import { openRocksdbEngine } from '../../../src/storage/rocksdb/rocksdb_engine.js';
import { ReplicaRole, Shard } from '../../../src/gen/skerry/v1/meta.js';
import type { StagedSnapshot } from '../../../src/consensus/host/host.js';
import { removeStagedFiles, StagedFileWriter } from '../../../src/consensus/host/snapshots/staging.js';
import { NodeDisk } from '../../../src/consensus/log/node_disk.js';
import type { GrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import type { TcpTransport } from '../../../src/net/transport/frames/tcp_transport.js';
import type { SnapshotHeadInfo, SnapshotSink } from '../../../src/net/transport/transport.js';
import { TtlIndex } from '../../../store/expiry/ttl_index.js';
import { installShardSnapshot } from '../../../store/snapshots/install_snapshot.js';
import { TableStaging } from '../../../store/snapshots/table_staging.js';
import { listen, newTransport, receiverId, senderId, ignoringHandlers } from './bare_host.js';

export function benchShard(): Shard {
  return {
    ...Shard.create(),
    shardId: 1,
    keyspaceId: 1,
    epoch: { confVer: 1, version: 1 },
    replicas: [senderId, receiverId].map((storeId) => ({ replicaId: 10 + storeId, storeId, role: ReplicaRole.VOTER })),
  };
}

function fail(error: Error): never {
  throw error;
}

/** Uses the accelerator as a store would, unless the variable of its setting is `false`. */
export async function openEngine(path: string): Promise<Engine> {
  const { name: binding } = await loadBinding();
  const isWanted = process.env['SKERRY_STORE_ENGINE_ACCELERATOR'] !== 'false';
  const accelerator = selectAccelerator(isWanted, binding, silentLogger);
  return openRocksdbEngine({ path, binding, accelerator, onFatal: fail });
}

/** The receiver, which stages and installs incoming snapshots as a store does. */
export class ListeningServer {
  stagedMs = 0;
  installMs = 0;
  readonly #path: string;
  readonly #server: GrpcServer;
  readonly #transport: TcpTransport;
  /** Discards all data, and closes a connection when the sender does. */
  readonly #bare: Server = createServer((socket) => void socket.resume()).listen(0, '127.0.0.1');
  #engine: Engine | null = null;
  #installation: Promise<void> | null = null;
  #count = 0;

  private constructor(path: string, server: GrpcServer, transport: TcpTransport) {
    this.#path = path;
    this.#server = server;
    this.#transport = transport;
  }

  static async start(path: string): Promise<ListeningServer> {
    mkdirSync(path, { recursive: true });
    const transport = newTransport(receiverId);
    const server = await listen(transport);
    const listening = new ListeningServer(path, server, transport);
    transport.start({ ...ignoringHandlers, snapshot: (_from, head) => listening.#sink(head) });
    return listening;
  }

  get address(): string {
    return `127.0.0.1:${this.#server.port}`;
  }

  get barePort(): number {
    return (this.#bare.address() as AddressInfo).port;
  }

  /** Creates an empty engine for the next snapshot. */
  async emptyEngine(): Promise<void> {
    await this.#engine?.close();
    rmSync(join(this.#path, 'engine'), { recursive: true, force: true });
    this.#engine = await openEngine(join(this.#path, 'engine'));
  }

  /** Resolves once the most recently staged snapshot is installed. */
  installed(): Promise<void> {
    return must(this.#installation, 'a received snapshot');
  }

  async close(): Promise<void> {
    await this.#transport.close();
    await this.#server.close();
    this.#bare.close();
    await this.#engine?.close();
  }

  async #sink(head: SnapshotHeadInfo): Promise<SnapshotSink> {
    const startMs = performance.now();
    const disk = new NodeDisk();
    const file = await StagedFileWriter.create(disk, this.#path, `${String(this.#count++)}.staged`);
    const engine = must(this.#engine, 'an engine');
    const writer = engine.stats.isAccelerated ? new TableStaging(engine, Shard.decode(head.descriptor), file) : file;
    return {
      write: (chunk, crc32) => writer.write(chunk, crc32),
      abort: () => writer.abort(),
      finish: async () => {
        const staged = await writer.finish();
        this.stagedMs = performance.now() - startMs;
        this.#installation = this.#install(head, staged);
      },
    };
  }

  async #install(head: SnapshotHeadInfo, staged: StagedSnapshot): Promise<void> {
    const startMs = performance.now();
    const host = { engine: must(this.#engine, 'an engine'), ttlIndex: new TtlIndex(), loading: pLimit(1) };
    const meta = must(head.message.snapshot, 'a position');
    const installation = {
      replicaId: head.message.to,
      shard: Shard.decode(head.descriptor),
      appliedIndex: meta.index,
      appliedTerm: meta.term,
      previous: null,
      taken: [],
    };
    await installShardSnapshot(host, installation, staged);
    this.installMs = performance.now() - startMs;
    await removeStagedFiles(new NodeDisk(), staged.path, staged.attachments !== undefined);
  }
}
