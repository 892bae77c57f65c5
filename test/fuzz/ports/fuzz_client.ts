import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { createServer as createTlsServer } from 'node:tls';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { Prng } from '../../../src/base/prng.js';
import { AdminClient, SkerryClient, SkerryError } from '../../../src/client/index.js';
import { KvService } from '../../../src/gen/skerry/v1/kv.js';
import { certificatePaths, loopbackNames, writeCertificates } from '../../../src/tools/certificates/certificates.js';
import { TlsDialler } from '../../../src/net/tls/tls_dialler.js';
import { TlsFiles } from '../../../src/net/tls/tls_files.js';
import { dialFrames } from '../../../src/net/transport/frames/frame_channel.js';
import { encodeFrameHeader, encodePreamble } from '../../../src/net/transport/frames/frame_format.js';
import { MessageMaker } from '../message_maker.js';
import type { FuzzOptions } from './fuzz_servers.js';
import { emptySettings, grpcResponses } from './http2_input.js';
import { pick, sendPackets, toPackets } from './packets.js';
import { dataFrame } from './requests.js';

interface Target {
  readonly address: string;
  readonly tls: { ca: string; cert: string; key: string } | undefined;
}

const clientsPerRound = 4;
const timeoutMs = 200;
/** An operation that takes this long has ignored its timeout. */
const hangMs = 30_000;
const replyTypes = ['GetClusterInfoResponse', 'GetKeyspaceResponse', 'ListRoutesResponse', 'ListStoresResponse'];

/** Responds in the protocol of the client's first bytes. */
async function respond(prng: Prng, socket: Socket, firstBytes: Buffer): Promise<void> {
  const maker = new MessageMaker(prng);
  if (firstBytes.includes('SKERRY')) {
    const units = [
      dataFrame(maker.message('BatchResponse')),
      encodeFrameHeader('alive', 0),
      encodeFrameHeader('rejection', 0),
    ];
    return sendPackets(prng, socket, toPackets(prng, [encodePreamble('client'), pick(prng, units), pick(prng, units)]));
  }
  // The client makes its first call when it has the server's settings.
  socket.write(emptySettings);
  await pause(prng.int(0, 20));
  const frames = grpcResponses(prng, prng.int(1, 3), () => maker.message(pick(prng, replyTypes)));
  return sendPackets(prng, socket, toPackets(prng, frames));
}

async function usePlacement({ address, tls }: Target): Promise<void> {
  const options = { placement: [address], tls, timeoutMs, connectTimeoutMs: timeoutMs };
  const client = await SkerryClient.connect(options);
  await client.get('key').finally(() => client.close());
}

async function useAdmin({ address, tls }: Target): Promise<void> {
  const admin = await AdminClient.connect({ placement: [address], tls, timeoutMs });
  await admin.listStores().finally(() => admin.close());
}

async function useFrames({ address, tls }: Target): Promise<void> {
  const runtime = nodeRuntime();
  const dialler = tls === undefined ? null : new TlsDialler(new TlsFiles(tls, runtime, () => undefined), 'any');
  const channel = dialFrames(runtime, dialler)(address);
  const same = (bytes: Buffer): Buffer => bytes;
  const method = { path: KvService.batch.path, requestSerialize: same, responseDeserialize: same };
  if ((await channel.connected(timeoutMs)) === null) {
    await new Promise((closed) => channel.duplex(method, { frame: () => undefined, closed }).write(Buffer.of(0)));
  }
  channel.close();
}

/** Any SkerryError is a correct response to such a server. */
async function expectTypedEnd(operation: Promise<void>): Promise<void> {
  const hang = pause(hangMs, undefined, { ref: false }).then(() => Promise.reject(new Error('an operation hangs')));
  await Promise.race([operation, hang]).catch((error: unknown) => {
    if (!(error instanceof SkerryError)) throw error;
  });
}

/**
 * Runs clients against a mock server that sends generated responses. Each operation must succeed or fail with
 * a SkerryError. An uncaught exception ends the process, and so fails the run.
 * @returns the number of connections
 */
export async function fuzzClient({ tls, seed, goesOn }: FuzzOptions): Promise<number> {
  const directory = await mkdtemp(join(tmpdir(), 'skerry-fuzz-'));
  if (tls) await writeCertificates({ directory, hosts: loopbackNames, users: ['admin'], days: 1 });
  let connections = 0;
  const accept = (socket: Socket): void => {
    const prng = new Prng(seed + connections++);
    // A client may reset its connection at any time.
    socket.on('error', () => undefined).setNoDelay();
    socket.once('data', (firstBytes: Buffer) => void respond(prng, socket, firstBytes));
  };
  const { cert, key } = certificatePaths(directory, 'placement');
  const server = tls
    ? createTlsServer({ cert: readFileSync(cert), key: readFileSync(key), ALPNProtocols: ['h2'] }, accept)
    : createServer(accept);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const files = { ca: certificatePaths(directory, 'ca').cert, ...certificatePaths(directory, 'user-admin') };
  const target = { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, tls: tls ? files : undefined };
  const uses = Array.from({ length: clientsPerRound }, () => [usePlacement, useAdmin, useFrames]).flat();
  try {
    while (goesOn(connections)) await Promise.all(uses.map((use) => expectTypedEnd(use(target))));
    return connections;
  } finally {
    // This waits for all connections, so a client that leaks one hangs the run.
    await once(server.close(), 'close');
    await rm(directory, { recursive: true });
  }
}
