import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import type { connect, ConnectOptions } from '../../../src/client/index.js';
import type { open } from '../../../src/embedded/index.js';
import { JavaScriptWorker, type LocalWorker, type WorkerRequest } from '../../clients/workers.js';
import type { DriverTarget } from './target.js';

/** Runs a driver in a process of its own, which a scenario can freeze. Its argument is a ProcessSettings. */
export interface ProcessSettings extends DriverTarget, Pick<ConnectOptions, 'storeProtocol'> {
  readonly driver: 'JavaScript' | 'gateway' | 'embedded';
  /** The package whose client is tested. */
  readonly root: string;
}

async function createWorker(settings: ProcessSettings): Promise<LocalWorker> {
  const { driver, root, address, ...options } = settings;
  if (driver === 'gateway') return new (await import('./gateway.js')).GatewayDriver(settings);
  if (driver === 'embedded') {
    const embedded = (await import(pathToFileURL(join(root, 'dist/programs/embedded.js')).href)) as {
      open: typeof open;
    };
    return new JavaScriptWorker(await embedded.open(address, { keyspace: options.keyspace }));
  }
  const client = (await import(pathToFileURL(join(root, 'dist/src/client/index.js')).href)) as {
    connect: typeof connect;
  };
  return new JavaScriptWorker(await client.connect({ placement: address, connectTimeoutMs: 60_000, ...options }));
}

/**
 * A caller of the gateway is disconnected if it pauses for 4 seconds (docs/grpc.md). On a busy machine, grpc-js
 * needs that long to open or cancel a thousand streams, so the driver lets it acknowledge pings in between.
 */
const streamsPerIterationMax = 100;

const settings = JSON.parse(process.argv[2] ?? '') as ProcessSettings;
const worker = await createWorker(settings);
let streams = 0;
for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line) as WorkerRequest & { readonly id: number };
  void worker.call(request, request.id).then((response) => process.stdout.write(`${JSON.stringify(response)}\n`));
  const isGatewayStream = settings.driver === 'gateway' && (request.op === 'watch' || request.op === 'cancel');
  if (isGatewayStream && ++streams % streamsPerIterationMax === 0) await nextIteration();
}
// The process exits only if this leaves nothing running.
await worker.close();
