import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { packageRoot } from '../src/base/package_root.js';
import type { ListeningServer } from './support/parts/snapshot_peer.js';
import type { SenderResponse, SenderRequest } from './support/parts/snapshot_sender_process.js';
import { prepareCheckout } from './support/peers/revision_target.js';
import { LoopAndMemory } from './support/process_meters.js';
import { type Figures, showSpread } from './support/report.js';
import { workload } from './support/workload.js';

const specs = {
  rounds: { kind: 'integer', about: 'snapshots', default: 5, min: 1, max: 1_000 },
  mib: { kind: 'integer', about: 'shard size in MiB', default: 256, min: 1, max: 65_536 },
  value: { kind: 'integer', about: 'bytes per value', default: 1_024, min: 1, max: 1_048_576 },
  against: { kind: 'text', about: 'a git revision or a built checkout to compare with', default: '' },
} as const;

/**
 * Measures the transfer of a shard snapshot between two processes over loopback, without a rate limit. This
 * covers opening a consistent view, packing rows into chunks, streaming them, writing and syncing the staged
 * file, and installing it durably into an empty engine. As a baseline, every round sends the same number of
 * bytes in chunks of the same size over a plain socket, and the receiver discards them. "blocked" is the
 * longest event loop delay in a round, and "memory" is the peak resident size.
 */
export const run = workload('snapshot', specs, async ({ rounds, mib, value: valueBytes, against }, report) => {
  const name = `${mib} MiB in values of ${valueBytes} B`;
  const pairs = [await startPair(name, packageRoot, mib, valueBytes)];
  if (against !== '') pairs.push(await startPair(`${name}, baseline`, prepareCheckout(against), mib, valueBytes));
  for (let round = 0; round < rounds; round++) {
    // Reverse the order in every other round, so that no build benefits from its position.
    for (const pair of round % 2 === 0 ? pairs : pairs.toReversed()) report.add(pair.name, await pair.runRound());
  }
  for (const pair of pairs) await pair.stop();
  if (against === '') return;
  const ratio = report.ratio(name, `${name}, baseline`, 'transfer and installation MiB/s');
  report.summarize(`Transfer and installation: ${showSpread(ratio, 2)} times the rate of the baseline.`);
});

/** Starts and warms up a sender and a receiver from the built checkout at `root`. */
async function startPair(name: string, root: string, mib: number, valueBytes: number) {
  const parts = join(root, 'dist/bench/support/parts');
  const peer = (await import(pathToFileURL(join(parts, 'snapshot_peer.js')).href)) as {
    readonly ListeningServer: typeof ListeningServer;
  };
  const directory = mkdtempSync(join(tmpdir(), 'snapshot-'));
  const server = await peer.ListeningServer.start(join(directory, 'receiver'));
  const child = fork(join(parts, 'snapshot_sender_process.js'));
  const send = createRequester(child);
  await send({ kind: 'fill', settings: { address: server.address, path: join(directory, 'sender'), mib, valueBytes } });
  await runRound(server, send);
  const stop = (): Promise<void> => {
    child.disconnect();
    return server.close();
  };
  return { name, runRound: () => runRound(server, send), stop };
}

async function runRound(server: ListeningServer, send: Requester): Promise<Figures> {
  const raw = await measure(() => send({ kind: 'bare', port: server.barePort }));
  const rawRate = raw.response.bytes / 2 ** 20 / (raw.wallMs / 1e3);
  await server.emptyEngine();
  const snapshot = await measure(async () => {
    const response = await send({ kind: 'snapshot' });
    await server.installed();
    return response;
  });
  // Compactions of this engine would otherwise run during the next round.
  await server.emptyEngine();
  const rate = snapshot.response.bytes / 2 ** 20 / (snapshot.wallMs / 1e3);
  return {
    'transfer and installation MiB/s': rate,
    'bare socket MiB/s': rawRate,
    'relative to the bare socket': rate / rawRate,
    'sender, CPU of all threads ms': snapshot.response.cpuMs,
    'receiver, CPU of all threads ms': snapshot.cpuMs,
    'sender, CPU of its event loop ms': snapshot.response.loopMs,
    'receiver, CPU of its event loop ms': snapshot.loopMs,
    'bare socket, CPU of both event loops ms': raw.response.loopMs + raw.loopMs,
    'bare socket, CPU of both ms': raw.response.cpuMs + raw.cpuMs,
    'staging ms': server.stagedMs,
    'installation ms': server.installMs,
    'bare socket, sender blocked ms': raw.response.blockedMs,
    'bare socket, receiver blocked ms': raw.blockedMs,
    'sender blocked ms': snapshot.response.blockedMs,
    'receiver blocked ms': snapshot.blockedMs,
    'sender, memory MiB': snapshot.response.rssMax / 2 ** 20,
    'receiver, memory MiB': snapshot.rssMax / 2 ** 20,
  };
}

async function measure(work: () => Promise<SenderResponse>) {
  const meter = new LoopAndMemory();
  const startMs = performance.now();
  const response = await work();
  const wallMs = performance.now() - startMs;
  return { response, wallMs, ...meter.stop() };
}

type Requester = (request: SenderRequest) => Promise<SenderResponse>;

/** Returns a function that sends a request to the sender process. Requests fail if that process exits. */
function createRequester(child: ChildProcess): Requester {
  const exited = once(child, 'exit').then(([code]) => Promise.reject(new Error(`the sender exited with code ${code}`)));
  // The sender is expected to exit when the benchmark ends.
  exited.catch(() => undefined);
  return async (request) => {
    child.send(request);
    const [response] = (await Promise.race([once(child, 'message'), exited])) as [SenderResponse];
    return response;
  };
}
