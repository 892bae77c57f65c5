import { z } from 'zod';
import { securityProblems, serverSettings } from '../src/config/tls_settings.js';
import { isWildcard, parseHostPort, wildcardProblem } from '../src/transport/port/host_port.js';
import { cacheBytesDefault, cacheBytesMin } from '../src/engine/limits.js';
import { engineSelectionSchema } from '../src/engine/open_engine.js';

const hostPort = z.string().refine((text) => parseHostPort(text) !== null, 'must be host:port, the port at most 65535');

const whole = z.number().int();
const bytes = whole.positive();
const amount = whole.nonnegative();

/** Configuration of skerry-store. Spelling in files, environment and flags: src/base/config_schema.ts. */
export const storeConfigSchema = z.object({
  address: hostPort.default('127.0.0.1:0').describe('host:port to listen at; port 0 takes a free one'),
  advertiseAddress: hostPort.optional().describe('host:port that clients and other stores dial; default: address'),
  placement: z.array(hostPort).min(1, 'names at least one member').describe('addresses of the placement members'),
  dataDir: z.string().min(1, 'must not be empty').describe('directory of all data'),
  labels: z
    .record(z.string().min(1), z.string().min(1, 'a label has a value: key=value'))
    .default({})
    .describe('where the store is, for example host=h1,zone=a'),
  metricsAddress: hostPort.default('127.0.0.1:0').describe('host:port of /metrics; port 0 takes a free one'),
  redisAddress: hostPort.optional().describe('host:port for Redis clients; default: none are served'),
  redisAdvertiseAddress: hostPort.optional().describe('host:port that Redis clients dial; default: redis_address'),
  redisCluster: z
    .boolean()
    .default(false)
    .describe('answer MOVED for slots that other stores lead, for clients of a Redis Cluster; false: serve every slot'),
  redisKeyspace: z.string().min(1).default('redis').describe('keyspace of the Redis clients’ keys; created if need be'),
  denoKvAddress: hostPort.optional().describe('host:port for Deno KV clients; default: none are served'),
  denoKvKeyspace: z.string().min(1).default('deno').describe('keyspace of the Deno KV database; created if need be'),
  ...serverSettings,
  capacityBytes: amount.default(0).describe('bytes that placement may count on; 0: the disk'),
  diskReserveBytes: amount
    .default(256 * 1024 * 1024)
    .describe('free bytes below which writes are refused; RocksDB needs some free space to open again'),
  reportIntervalMs: whole.min(50).default(1_000).describe('milliseconds between reports to placement'),
  raft: z
    .object({
      tickMs: whole.min(5).default(100).describe('milliseconds of a Raft tick'),
      heartbeatTicks: whole.min(1).default(2).describe('ticks between heartbeats'),
      electionTicks: whole.min(3).default(10).describe('fewest ticks without a leader before an election'),
      leases: z
        .boolean()
        .default(true)
        .describe(
          'leaders serve reads under a lease; false: each read takes a round of heartbeats, for machines that may be paused',
        ),
      hibernateAfterTicks: amount
        .default(30)
        .describe('ticks without use after which a shard hibernates and costs no CPU; 0: never'),
      diskStallMs: whole
        .min(50)
        .optional()
        .describe(
          'milliseconds that a write may wait for its sync before the store hands its leaderships over; default: 2 elections',
        ),
      segmentBytes: bytes.default(64 * 1024 * 1024).describe('bytes of a Raft log segment'),
      cacheBytes: bytes.default(128 * 1024 * 1024).describe('bytes of recent entries kept in memory'),
    })
    .prefault({})
    .refine((raft) => raft.electionTicks > 2 * raft.heartbeatTicks, 'election_ticks must exceed twice heartbeat_ticks')
    .refine((raft) => (raft.diskStallMs ?? Infinity) > raft.tickMs, 'disk_stall_ms must exceed tick_ms'),
  snapshotBytesPerSecond: bytes
    .default(64 * 1024 * 1024)
    .describe('bytes per second that the store sends for snapshots'),
  engine: z
    .object({
      ...engineSelectionSchema.shape,
      cacheBytes: bytes
        .max(0xffff_ffff, 'must be less than 4 GiB')
        .default(256 * 1024 * 1024)
        .describe('bytes of the block cache, less than 4 GiB; about an eighth of the memory for 16 to 64 GiB of data'),
      valueCacheBytes: amount
        .refine((size) => size === 0 || size >= cacheBytesMin, `must be 0 or at least ${cacheBytesMin}`)
        .default(cacheBytesDefault)
        .describe('bytes of values cached in the process, so that reading them needs no engine call; 0: none'),
      writeBufferBytes: bytes.optional().describe('bytes of rows not in files yet; only used with compression'),
      compression: z.boolean().default(false).describe('compress lower levels'),
      backgroundJobs: whole
        .min(1)
        .max(64)
        .default(2)
        .describe('threads that write and merge files; about a quarter of the cores'),
    })
    .prefault({}),
});

export type StoreConfig = z.output<typeof storeConfigSchema>;

/** Relations between keys that the schema cannot express. Empty: all hold. */
export function storeConfigProblems(config: StoreConfig): string[] {
  const { address, advertiseAddress, metricsAddress, redisAddress, denoKvAddress } = config;
  const unsafe = securityProblems(config, {
    address,
    metrics_address: metricsAddress,
    ...(redisAddress === undefined ? {} : { redis_address: redisAddress }),
    ...(denoKvAddress === undefined ? {} : { deno_kv_address: denoKvAddress }),
  });
  const key = advertiseAddress === undefined ? 'address' : 'advertise_address';
  const advertised = advertiseAddress ?? address;
  if (!isWildcard(advertised)) return unsafe;
  return [...unsafe, `${key}: ${wildcardProblem(advertised)}, as advertise_address`];
}
