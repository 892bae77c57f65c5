import { z } from 'zod';
import { pathSetting } from '../src/base/config/path_setting.js';
import { logSegmentBytesMax, segmentBytesMin } from '../src/consensus/log/limits.js';
import { measureMemory } from '../src/server/machine_memory.js';
import { securityProblems, serverSettings } from '../src/server/tls_settings.js';
import { isWildcard, parseHostPort, wildcardProblem } from '../src/net/transport/port/host_port.js';
import { blobBytesMinDefault, blobBytesMinLowest, cacheBytesMin, valueCacheBytesMax } from '../src/storage/limits.js';
import { engineSelectionSchema } from '../src/storage/open_engine.js';
import { slowRequestMsDefault } from './activity/limits.js';
import { processesMax } from './limits.js';
import { parseMemoryShare } from './memory/available_memory.js';
import { memoryBytesMin } from './memory/limits.js';

const hostPort = z
  .string()
  .refine((text) => parseHostPort(text) !== null, 'must be host:port, with a port of at most 65535');

const integer = z.number().int();
/** A store sends these settings to placement in 32 bits. */
const reported = integer.max(0xffff_ffff);
const bytes = integer.positive();
const amount = integer.nonnegative();

const bytesOrMemoryShare = z.preprocess((value, context) => {
  if (typeof value !== 'string' || !value.endsWith('%')) return value;
  const shareBytes = parseMemoryShare(value, measureMemory());
  if (shareBytes === null) context.addIssue('a percentage must be above 0% and at most 100%');
  return shareBytes;
}, bytes);

const isProcessCount = (text: string): boolean =>
  text === 'auto' || (/^[1-9]\d*$/.test(text) && Number(text) <= processesMax);

/** Configuration of skerry-store. Spelling in files, environment and flags: src/base/config/config_schema.ts. */
export const storeConfigSchema = z.object({
  address: hostPort.default('127.0.0.1:0').describe('host:port to listen on; port 0 selects a free port'),
  advertiseAddress: hostPort
    .optional()
    .describe('host:port at which clients and other stores connect to this store; defaults to the listen address'),
  placement: z.array(hostPort).min(1, 'must name at least one member').describe('addresses of the placement members'),
  dataDir: pathSetting.min(1, 'must not be empty').describe('directory in which the store keeps its data'),
  labels: z
    .record(z.string().min(1), z.string().min(1, 'a label must have the form key=value'))
    .default({})
    .describe('labels that describe the location of the store, for example host=h1,zone=a'),
  processes: z
    .preprocess(
      (provided) => (typeof provided === 'number' ? String(provided) : provided),
      z.string().refine(isProcessCount, `must be auto or a whole number from 1 to ${processesMax}`),
    )
    .default('1')
    .describe('number of stores to run on this machine, on consecutive ports; auto selects one per two cores'),
  metricsAddress: hostPort
    .default('127.0.0.1:0')
    .describe('host:port of the /metrics endpoint; port 0 selects a free port'),
  redisAddress: hostPort.optional().describe('host:port of the Redis listener, which is disabled if this is not set'),
  redisAdvertiseAddress: hostPort
    .optional()
    .describe('host:port at which Redis clients connect to this store; defaults to redis_address'),
  redisCluster: z
    .boolean()
    .default(false)
    .describe('act as a Redis Cluster node: reply with MOVED for slots that other stores lead instead of serving them'),
  redisOrderedPipelines: z
    .boolean()
    .default(true)
    .describe('apply the pipelined commands of a connection in order; false is faster for bulk loads'),
  redisKeyspace: z
    .string()
    .min(1)
    .default('redis')
    .describe('keyspace that holds the Redis data; created if it does not exist'),
  denoKvAddress: hostPort
    .optional()
    .describe('host:port of the Deno KV listener, which is disabled if this is not set'),
  denoKvKeyspace: z
    .string()
    .min(1)
    .default('deno')
    .describe('keyspace that holds the Deno KV data; created if it does not exist'),
  endQuarantine: z
    .array(z.string().regex(/^\d+-\d+$/, 'must be a quarantineId from the log of this store, such as 17-3'))
    .default([])
    .describe('ids of quarantines to end at this start; their replicas can then be overwritten'),
  ...serverSettings,
  memoryBytes: bytesOrMemoryShare
    .optional()
    .describe(
      'memory budget, in bytes or as a percentage; ' +
        "defaults to the container's limit, or else the machine's memory up to 4 GiB",
    ),
  capacityBytes: amount.default(0).describe('capacity reported to placement, in bytes; 0 uses the size of the disk'),
  diskReserveBytes: amount
    .default(256 * 1024 * 1024)
    .describe('least free disk space that writes leave for the work of the store, in bytes; 0 holds back no write'),
  reportIntervalMs: integer.min(50).default(1_000).describe('interval between reports to placement, in milliseconds'),
  slowRequestMs: amount
    .max(3_600_000)
    .default(slowRequestMsDefault)
    .describe('duration from which a request is recorded in the slow-request log, in milliseconds; 0 disables the log'),
  raft: z
    .object({
      tickMs: reported
        .min(5)
        .default(100)
        .describe('length of a Raft tick, in milliseconds; must be the same on all stores'),
      heartbeatTicks: integer.min(1).default(2).describe('heartbeat interval, in ticks'),
      electionTicks: reported
        .min(3)
        .default(10)
        .describe('minimum election timeout, in ticks; must be the same on all stores'),
      leases: z
        .boolean()
        .optional()
        .describe(
          'serve reads under a leader lease, which saves a round trip but trusts the clocks and slows failover; ' +
            'defaults to false',
        ),
      hibernateAfterTicks: amount
        .default(30)
        .describe('idle ticks after which a shard hibernates and stops using CPU; 0 disables hibernation'),
      diskStallMs: integer
        .min(50)
        .optional()
        .describe(
          'sync delay after which the store transfers its leaderships, ' +
            'in milliseconds; defaults to two election timeouts',
        ),
      segmentBytes: integer
        .min(segmentBytesMin)
        .max(logSegmentBytesMax)
        .default(64 * 1024 * 1024)
        .describe('size to which the segments of a busy Raft log grow, in bytes'),
      cacheBytes: bytes
        .optional()
        .describe('size of the cache of recent log entries, in bytes; defaults to 1/16 of memory_bytes, up to 128 MiB'),
    })
    .prefault({})
    .refine((raft) => raft.electionTicks > 2 * raft.heartbeatTicks, 'election_ticks must exceed twice heartbeat_ticks')
    .refine((raft) => (raft.diskStallMs ?? Infinity) > raft.tickMs, 'disk_stall_ms must exceed tick_ms'),
  snapshotBytesPerSecond: bytes
    .default(64 * 1024 * 1024)
    .describe('maximum rate at which the store sends snapshots, in bytes per second'),
  engine: z
    .object({
      ...engineSelectionSchema.shape,
      cacheBytes: bytes
        .max(0xffff_ffff, 'must be less than 4 GiB')
        .optional()
        .describe('size of the block cache, in bytes, below 4 GiB; defaults to 1/8 of memory_bytes'),
      valueCacheBytes: amount
        .max(valueCacheBytesMax)
        .refine((size) => size === 0 || size >= cacheBytesMin, `must be 0 or at least ${cacheBytesMin}`)
        .optional()
        .describe('size of the value cache, in bytes; 0 disables it; defaults to 1/32 of memory_bytes, up to 64 MiB'),
      writeBufferBytes: bytes
        .optional()
        .describe(
          'size of the memtables, in bytes, only with compression; defaults to 1/8 of memory_bytes, up to 256 MiB',
        ),
      compression: z
        .boolean()
        .default(false)
        .describe('compress blob files and the lower RocksDB levels (all levels with the harper binding)'),
      accelerator: z
        .boolean()
        .default(true)
        .describe('use the native addon for snapshots, scans and blob files, if it was built'),
      blobBytesMin: amount
        .refine((size) => size === 0 || size >= blobBytesMinLowest, `must be 0 or at least ${blobBytesMinLowest}`)
        .optional()
        .describe(
          'size from which the accelerator keeps values in blob files, in bytes; ' +
            `0 disables it; defaults to ${blobBytesMinDefault}`,
        ),
      backgroundJobs: integer
        .min(1)
        .max(64)
        .default(2)
        .describe('number of flush and compaction threads; use about a quarter of the cores'),
    })
    .prefault({}),
});

export type StoreConfig = z.output<typeof storeConfigSchema>;

/** Checks the constraints between keys that the schema cannot express, and returns the violations. */
export function storeConfigProblems(config: StoreConfig): string[] {
  const { address, advertiseAddress, metricsAddress, redisAddress, denoKvAddress } = config;
  const problems = securityProblems(config, {
    address,
    metrics_address: metricsAddress,
    ...(redisAddress === undefined ? {} : { redis_address: redisAddress }),
    ...(denoKvAddress === undefined ? {} : { deno_kv_address: denoKvAddress }),
  });
  if ((config.memoryBytes ?? Infinity) < memoryBytesMin && config.engine.valueCacheBytes === undefined) {
    problems.push(`memory_bytes: ${config.memoryBytes} bytes are too few: give a size with its unit, such as 2GiB`);
  }
  const key = advertiseAddress === undefined ? 'address' : 'advertise_address';
  const advertised = advertiseAddress ?? address;
  if (!isWildcard(advertised)) return problems;
  return [...problems, `${key}: ${wildcardProblem(advertised)}, as advertise_address`];
}
