import { once } from 'node:events';
import { connect } from 'node:net';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import type { Engine } from '../../../src/storage/engine.js';
import { dataKey, replicaKey } from '../../../src/storage/keys.js';
import { ReplicaState } from '../../../src/gen/skerry/v1/kv.js';
import { MsgType, newMessage } from '../../../src/raft/message.js';
import type { TcpTransport } from '../../../src/net/transport/frames/tcp_transport.js';
import { snapshotChunkBytesMax } from '../../../store/limits.js';
import { encodeReplicaRecord } from '../../../store/shard/replica_records.js';
import { openShardSnapshot } from '../../../store/snapshots/shard_snapshot.js';
import { LoopAndMemory, type Watched } from '../process_meters.js';
import { newTransport, receiverId, senderId, ignoringHandlers } from './bare_host.js';
import { benchShard, openEngine } from './snapshot_peer.js';

export interface SenderSettings {
  readonly address: string;
  readonly path: string;
  readonly mib: number;
  readonly valueBytes: number;
}

export type SenderRequest =
  | { readonly kind: 'fill'; readonly settings: SenderSettings }
  | { readonly kind: 'bare'; readonly port: number }
  | { readonly kind: 'snapshot' };

export interface SenderResponse extends Watched {
  /** The total size of the chunks sent. */
  readonly bytes: number;
}

interface Ready {
  readonly engine: Engine;
  readonly transport: TcpTransport;
}

let ready: Ready | null = null;
/** The size of the last snapshot. Before the first snapshot, it is the raw size of the rows. */
let snapshotBytes = 0;

async function fill(settings: SenderSettings): Promise<number> {
  const engine = await openEngine(settings.path);
  const transport = newTransport(senderId);
  const up = new Promise<void>((resolve) => {
    transport.start({ ...ignoringHandlers, peerUp: () => resolve() });
  });
  transport.setPeer(receiverId, settings.address);
  await up;
  ready = { engine, transport };
  const prng = new Prng(1);
  // Random bytes, which compress poorly.
  const noise = Buffer.from(Array.from({ length: settings.valueBytes * 64 }, () => prng.int(0, 255)));
  snapshotBytes = settings.mib * 2 ** 20;
  const rows = Math.floor(snapshotBytes / (settings.valueBytes + 24));
  let batch = engine.newBatch();
  for (let i = 0; i < rows; i++) {
    const at = prng.int(0, noise.length - settings.valueBytes);
    const key = dataKey(1, Buffer.from(`key/${String(i).padStart(20, '0')}`));
    batch.put(key, noise.subarray(at, at + settings.valueBytes));
    if (batch.bytes < 1 << 20) continue;
    await engine.write(batch);
    batch = engine.newBatch();
  }
  const shard = benchShard();
  const record = { replicaId: 10 + senderId, state: ReplicaState.NORMAL, shard, appliedIndex: 100, appliedTerm: 6 };
  batch.put(replicaKey(shard.shardId), encodeReplicaRecord(record));
  await engine.write(batch);
  await engine.sync();
  return snapshotBytes;
}

async function sendBare(port: number): Promise<number> {
  const socket = connect({ port, host: '127.0.0.1' });
  for (let sent = 0; sent < snapshotBytes; sent += snapshotChunkBytesMax) {
    if (!socket.write(Buffer.allocUnsafe(snapshotChunkBytesMax))) await once(socket, 'drain');
  }
  socket.end();
  await once(socket.resume(), 'close');
  return snapshotBytes;
}

async function sendSnapshot({ engine, transport }: Ready): Promise<number> {
  const snapshot = await openShardSnapshot(engine, benchShard().shardId);
  const { meta, descriptor, formatVersion } = snapshot;
  const message = {
    ...newMessage(MsgType.MsgSnap, 10 + senderId, 10 + receiverId),
    term: meta.term,
    snapshot: meta,
  };
  let bytes = 0;
  await transport.sendSnapshot(receiverId, {
    head: { groupId: benchShard().shardId, message, descriptor, formatVersion },
    next: async () => {
      const chunk = await snapshot.next();
      bytes += chunk?.length ?? 0;
      return chunk;
    },
    close: () => snapshot.close(),
  });
  snapshotBytes = bytes;
  return bytes;
}

function handle(request: SenderRequest): Promise<number> {
  if (request.kind === 'fill') return fill(request.settings);
  return request.kind === 'bare' ? sendBare(request.port) : sendSnapshot(must(ready, 'a filled engine'));
}

process.on('message', (request: SenderRequest) => {
  const meter = new LoopAndMemory();
  void handle(request).then((bytes) => process.send?.({ bytes, ...meter.stop() } satisfies SenderResponse));
});

// Exit when the parent has finished or crashed.
process.on('disconnect', () => process.exit());
