import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { loadServerTls } from '../../../src/server/tls_settings.js';
import { must } from '../../../src/base/assert.js';
import { PortListener } from '../../../src/net/transport/port/port_listener.js';
import { certificatePaths } from '../../../src/tools/certificates/certificates.js';
import { ownCpuMs } from '../process_meters.js';

/** The CPU time used since the previous message, in milliseconds. */
export interface PortCpu {
  readonly allMs: number;
  /** The 99th percentile and the maximum of the CPU time per event loop iteration, excluding idle ones. */
  readonly turnMs: { readonly p99: number; readonly max: number };
}

/**
 * Runs a store's listener in a separate process. The first argument is a directory of certificates. The
 * process sends its address to the parent, then replies to each message with its CPU time, which excludes
 * time when another process had the core.
 */
const directory = must(process.argv[2], 'a directory');
const runtime = nodeRuntime();
const ca = certificatePaths(directory, 'ca').cert;
const tls = { ca, ...certificatePaths(directory, 'store'), requireCertificate: true, minVersion: '1.3' as const };
const { accepting } = must(loadServerTls({ tls, insecure: false }, 'store', runtime, silentLogger), 'a certificate');
const listener = new PortListener({ runtime, logger: silentLogger, tls: accepting });
listener.serve({ acceptFrames: (socket) => socket.end('welcome'), acceptOther: (socket) => void socket.destroy() });
await listener.listen('127.0.0.1:0');
const { port } = listener;

/** The upper bound for the CPU time of an idle iteration, including reading the clock. */
const emptyTurnMs = 0.1;
let turns: number[] = [];
let turnStartMs = ownCpuMs();
const turn = (): void => {
  const nowMs = ownCpuMs();
  if (nowMs - turnStartMs > emptyTurnMs) turns.push(nowMs - turnStartMs);
  turnStartMs = nowMs;
  setImmediate(turn);
};
turn();

process.on('message', () => {
  turns.sort((a, b) => a - b);
  const turnMs = { p99: turns[Math.floor(turns.length * 0.99)] ?? 0, max: turns.at(-1) ?? 0 };
  const result: PortCpu = { allMs: turns.reduce((sum, ms) => sum + ms, 0), turnMs };
  process.send?.(result);
  turns = [];
});
process.on('disconnect', () => process.exit(0));
process.send?.(`127.0.0.1:${port}`);
