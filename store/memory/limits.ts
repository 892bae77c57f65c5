import { assert } from '../../src/base/assert.js';
import { commandBytesMax, valueBytesMax } from '../../src/base/limits.js';
import { cacheBytesMin, writeBacklogBytesMax } from '../../src/storage/limits.js';

const MiB = 1024 * 1024;

/** With this much memory, the caches have their full size and every documented size limit can be reached. */
export const memoryBytesRecommended: number = 2048 * MiB;
/** The most that a store assumes without a limit on its process, because it may share the machine. */
export const unconfinedBytesMax: number = 4096 * MiB;

/** The code, heaps and threads of a store under load, without its caches and the data of requests. */
export const runtimeBytes: number = 384 * MiB;
/** A store may start a reader thread of about 20 MiB for each `eachBytes` above `firstBytes`. */
export const readerThreadMemory = { firstBytes: 512 * MiB, eachBytes: 128 * MiB, threadsMin: 2 } as const;
/** Above this share of its budget, a store collects garbage whenever its buffers have grown by that much. */
export const collectionLimits = { share: 0.8, growthBytes: 24 * MiB, intervalMs: 100 } as const;
/** With less of its budget left, a store cannot afford the freed buffers that its allocator would keep. */
export const allocatorHeadroomBytes: number = 1024 * MiB;
/** The two memtables of RocksDB. Their size can be set only with compression. */
export const plainWriteBufferBytes: number = 128 * MiB;

/** The default of each cache as a share of `memory_bytes`, and the size at which it stops growing. */
export const cacheSizes = {
  block: { share: 1 / 8, bytesMax: 0xffff_ffff },
  writeBuffers: { share: 1 / 8, bytesMax: 256 * MiB },
  log: { share: 1 / 16, bytesMax: 128 * MiB },
  value: { share: 1 / 32, bytesMax: 64 * MiB },
} as const;

/** The smallest budget from which a value cache can be derived. */
export const memoryBytesMin: number = cacheBytesMin / cacheSizes.value.share;

/**
 * The share of the remaining memory that requests may hold. The rest is for what no account sees: the copies
 * that are made on the way to the disk and the network, and garbage that has not been collected yet.
 */
export const requestShare = 0.56;
/** Requests get this much even if the caches leave less, so that the largest command can still run. */
export const requestBytesMin: number = 128 * MiB;

/**
 * The unread responses of operations, as a share of the memory of requests. Each is in memory about three
 * times while it is sent. All of it is reserved, because only a released response resumes waiting reads.
 */
export const responseSizes = { share: 1 / 6, bytesMax: 64 * MiB } as const;

/**
 * The other accounts of requests. Each always has its reserved bytes, so that a flood of one kind does not
 * stop the others. It may also take `share` of the bytes that none has reserved, up to `bytesMax` in all.
 */
export const requestAccountLimits = {
  /** Frames, gRPC messages and requests of Redis and Deno KV that have arrived in part. */
  incoming: { reservedBytes: 20 * MiB, share: 1, bytesMax: 512 * MiB },
  /** The operations in flight. The limit also applies to each backlog of writes: Raft's and the engine's. */
  operations: { reservedBytes: 20 * MiB, share: 0.5, bytesMax: 256 * MiB },
  /** The changes that watches have not delivered yet. */
  watches: { reservedBytes: 2 * MiB, share: 0.25, bytesMax: 64 * MiB },
  /** The changes that read snapshots collect while they are being opened. */
  read_snapshots: { reservedBytes: 2 * MiB, share: 0.5, bytesMax: 128 * MiB },
  /** The keys for which transactions queue. */
  reservations: { reservedBytes: 2 * MiB, share: 0.25, bytesMax: 64 * MiB },
  /** The decoded requests of gRPC calls and streams and of Deno KV, and the unread responses of gRPC. */
  grpc_requests: { reservedBytes: 4 * MiB, share: 1, bytesMax: 512 * MiB },
  grpc_responses: { reservedBytes: 8 * MiB, share: 0.5, bytesMax: 512 * MiB },
  /** What the streams of the frontends hold for their callers: up to three of the largest Redis replies. */
  streams: { reservedBytes: 16 * MiB, share: 0.75, bytesMax: 768 * MiB },
  /** Pending Redis commands, the data that they have read, and replies that wait for earlier ones. */
  redis_commands: { reservedBytes: 4 * MiB, share: 0.75, bytesMax: 768 * MiB },
} as const;

export const requestBytesReserved: number = Object.values(requestAccountLimits).reduce(
  (sum, { reservedBytes }) => sum + reservedBytes,
  0,
);

/** The growth of its buffers at which the main thread collects young garbage while it copies snapshots. */
export const snapshotGarbageBytes = 8 * 1024 * 1024;

const { incoming, operations } = requestAccountLimits;
assert(2 * valueBytesMax < incoming.reservedBytes, 'the largest value can always arrive');
assert(commandBytesMax < operations.reservedBytes, 'the largest command can always be admitted');
assert(valueBytesMax < requestBytesMin * responseSizes.share, 'the largest value can always be read');
assert(operations.bytesMax <= writeBacklogBytesMax / 2, 'writes are rejected well before the engine backlog is fatal');
assert(
  requestBytesReserved + commandBytesMax < requestBytesMin * (1 - responseSizes.share),
  'the largest command can arrive at a store with the least memory',
);
