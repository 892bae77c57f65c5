import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ListeningServer } from './support/parts/snapshot_peer.js';
import type { SenderAnswer, SenderRequest } from './support/parts/snapshot_sender_process.js';
import { LoopAndMemory } from './support/process_meters.js';
import type { Figures } from './support/report.js';
import { workload } from './support/workload.js';

const specs = {
  rounds: { kind: 'integer', about: 'snapshots', default: 5, min: 1, max: 1_000 },
  mib: { kind: 'integer', about: 'size of the shard, MiB', default: 256, min: 1, max: 65_536 },
  value: { kind: 'integer', about: 'bytes of a value', default: 1_024, min: 1, max: 1_048_576 },
} as const;

/**
 * Measures the transfer of a shard snapshot between two processes over loopback, without a rate limit. This
 * covers opening a consistent view, packing rows into chunks, streaming them, writing and syncing the staged
 * file, and installing it durably into an empty engine. As a baseline, every round sends the same number of
 * bytes in chunks of the same size over a plain socket, and the receiver discards them. "blocked" is the
 * longest event loop delay in a round, and "memory" is the peak resident size.
 */
export const run = workload('snapshot', specs, async ({ rounds, mib, value: valueBytes }, report) => {
  const directory = mkdtempSync(join(tmpdir(), 'snapshot-'));
  const server = await ListeningServer.start(join(directory, 'receiver'));
  const child = fork(new URL('./support/parts/snapshot_sender_process.js', import.meta.url));
  const ask = askerOf(child);
  const settings = { address: server.address, path: join(directory, 'sender'), mib, valueBytes };
  await ask({ kind: 'fill', settings });
  await runRound(server, ask); // warm up
  for (let round = 0; round < rounds; round++) {
    report.add(`${mib} MiB in values of ${valueBytes} B`, await runRound(server, ask));
  }
  child.disconnect();
  await server.close();
});

async function runRound(server: ListeningServer, ask: Ask): Promise<Figures> {
  const raw = await measured(() => ask({ kind: 'bare', port: server.barePort }));
  const rawRate = raw.answer.bytes / 2 ** 20 / (raw.wallMs / 1e3);
  await server.emptyEngine();
  const snapshot = await measured(async () => {
    const answer = await ask({ kind: 'snapshot' });
    await server.installed();
    return answer;
  });
  const rate = snapshot.answer.bytes / 2 ** 20 / (snapshot.wallMs / 1e3);
  return {
    'view to installed MiB/s': rate,
    'bare socket MiB/s': rawRate,
    'of the bare socket': rate / rawRate,
    'sender, CPU of all threads ms': snapshot.answer.cpuMs,
    'receiver, CPU of all threads ms': snapshot.cpuMs,
    'sender, CPU of its event loop ms': snapshot.answer.loopMs,
    'receiver, CPU of its event loop ms': snapshot.loopMs,
    'bare socket, CPU of both event loops ms': raw.answer.loopMs + raw.loopMs,
    'bare socket, CPU of both ms': raw.answer.cpuMs + raw.cpuMs,
    'until it is staged ms': server.stagedMs,
    'installation ms': server.installMs,
    'bare socket, sender blocked ms': raw.answer.blockedMs,
    'bare socket, receiver blocked ms': raw.blockedMs,
    'sender blocked ms': snapshot.answer.blockedMs,
    'receiver blocked ms': snapshot.blockedMs,
    'sender, memory MiB': snapshot.answer.rssMax / 2 ** 20,
    'receiver, memory MiB': snapshot.rssMax / 2 ** 20,
  };
}

async function measured(work: () => Promise<SenderAnswer>) {
  const meter = new LoopAndMemory();
  const startMs = performance.now();
  const answer = await work();
  const wallMs = performance.now() - startMs;
  return { answer, wallMs, ...meter.stop() };
}

type Ask = (request: SenderRequest) => Promise<SenderAnswer>;

/** Returns a function that sends a request to the sender process. Requests fail if that process exits. */
function askerOf(child: ChildProcess): Ask {
  const ended = once(child, 'exit').then(([code]) => Promise.reject(new Error(`the sender ended with code ${code}`)));
  // The sender is expected to exit when the benchmark ends.
  ended.catch(() => undefined);
  return async (request) => {
    child.send(request);
    const [answer] = (await Promise.race([once(child, 'message'), ended])) as [SenderAnswer];
    return answer;
  };
}
