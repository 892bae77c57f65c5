import { z } from 'zod';

/**
 * The protocol of a load generator, which is a Node.js or Go process that holds one client. It prints a line
 * when it is connected. It then reads one JSON request per line from stdin, runs it, and writes one JSON
 * result per line to stdout. It exits when stdin ends.
 */
export const loadRequest = z.object({
  /** The name of the operation. Those that begin with "fill" write every key once and ignore the times. */
  operation: z.string(),
  /** The number of callers. Each starts its next call when the previous one has finished. */
  callers: z.number(),
  /** If true, each caller of the Node.js generator has its own client and connections. */
  clientPerCaller: z.boolean().optional(),
  /** If set, the generator starts this many calls per second instead, however many are waiting. */
  rate: z.number().optional(),
  /** If set, a generator with a Skerry client holds a lock with this TTL during the run. */
  lockTtlMs: z.number().optional(),
  /** The number of the first caller, so that atomic writes of several generators have distinct keys. */
  firstCaller: z.number().int().optional(),
  /** The time after which the Go generator repeats a "put or get" of etcd. */
  attemptMs: z.number().optional(),
  /** The number of commands that a caller of Redis sends before it reads their replies. */
  pipeline: z.number().optional(),
  keys: z.number(),
  valueBytes: z.number(),
  /** How long the load runs before the measured interval begins. */
  settleSeconds: z.number(),
  /** The length of the measured interval. Calls that are in flight at its end are awaited. */
  seconds: z.number(),
});
export type LoadRequest = z.infer<typeof loadRequest>;

export const loadResult = z.object({
  /** The number of calls that succeeded within the measured interval. */
  measured: z.number(),
  /** The numbers of calls that succeeded and failed at any time of the run. */
  succeeded: z.number(),
  failed: z.number(),
  firstError: z.string(),
  /** The latency of the successful calls that finished after the measured interval began. */
  p50Ms: z.number(),
  p99Ms: z.number(),
  /** Only the Go generator reports it. */
  longestMs: z.number().optional(),
  isLockLost: z.boolean().optional(),
  /** With a rate, the calls that really began in the measured time. Only the Go generator counts them. */
  started: z.number().optional(),
});
export type LoadResult = z.infer<typeof loadResult>;
