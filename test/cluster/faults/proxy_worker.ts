import { type AddressInfo, connect, createServer } from 'node:net';
import { parentPort, workerData } from 'node:worker_threads';
import { Prng } from '../../../src/base/prng.js';
import { pick } from './network.js';
import { type ConnectionFault, connectionFaults, Relay } from './relay.js';

/**
 * The TCP proxy in front of the ports of one server. It has a thread of its own so that it can stop
 * accepting: with a full backlog the kernel drops SYN packets, which needs no root.
 */
export type ProxyCommand =
  | { readonly kind: 'listen'; readonly target: number; readonly backlog: number; readonly hasKeepalive: boolean }
  /** From now on, some new connections get a fault. */
  | { readonly kind: 'begin'; readonly seed: number }
  /** Some open connections get a fault. */
  | { readonly kind: 'disturb' }
  /** All open connections are abandoned. */
  | { readonly kind: 'abandon' }
  /** Replies, and then blocks the thread while the shared flag in `workerData` is 1. */
  | { readonly kind: 'freeze'; readonly resets: boolean }
  /** Replies with the kinds of the faults that were injected. */
  | { readonly kind: 'heal' };

/** They lie on both sides of the timeouts of 0.7 s, 1 s, 2 s, 4 s, 5 s and 6 s. */
const durationsMs = [300, 900, 1_500, 2_500, 4_500, 7_500];
/** Up to these offsets lie the connect, the preamble, the preface or TLS hello, and the rest of TLS. */
const stageEnds = [0, 8, 80, 500, 3_000, 6_000];

const relays = new Map<Relay, { readonly hasKeepalive: boolean }>();
const injected: string[] = [];
let random: Prng | null = null;

function drawFault(prng: Prng, offsetMax: number): ConnectionFault {
  return {
    kind: pick(prng, connectionFaults),
    direction: prng.chance(0.5) ? 'toServer' : 'toClient',
    afterBytes: prng.int(0, offsetMax),
    durationMs: pick(prng, durationsMs),
  };
}

function listen({ target, backlog, hasKeepalive }: Extract<ProxyCommand, { kind: 'listen' }>): void {
  const options = { allowHalfOpen: true, noDelay: true };
  const listener = createServer(options, (client) => {
    const server = connect({ ...options, host: '127.0.0.1', port: target });
    const relay = new Relay(client, server, ({ kind }) => injected.push(kind));
    relays.set(relay, { hasKeepalive });
    for (const socket of [client, server]) {
      socket.once('close', () => client.destroyed && server.destroyed && relays.delete(relay));
    }
    if (random?.chance(0.35) === true) relay.plan(drawFault(random, pick(random, stageEnds)));
  });
  listener.listen({ host: '127.0.0.1', port: 0, backlog }, () => {
    parentPort?.postMessage((listener.address() as AddressInfo).port);
  });
}

function heal(): void {
  random = null;
  for (const [relay, { hasKeepalive }] of relays) {
    relay.plan(null);
    // These ports rely on TCP keepalive, which the proxy's kernel would acknowledge indefinitely.
    if (relay.isAbandoned && !hasKeepalive) relay.reset();
  }
}

parentPort?.on('message', (command: ProxyCommand) => {
  switch (command.kind) {
    case 'listen':
      listen(command);
      return;
    case 'begin':
      random = new Prng(command.seed);
      break;
    case 'disturb':
      for (const relay of relays.keys()) {
        if (random?.chance(0.3) === true) relay.plan(drawFault(random, pick(random, [0, 40])));
      }
      break;
    case 'abandon':
      for (const relay of relays.keys()) relay.isAbandoned = true;
      break;
    case 'freeze':
      if (command.resets) for (const relay of relays.keys()) relay.reset();
      parentPort?.postMessage(injected);
      Atomics.wait(workerData as Int32Array, 0, 1);
      return;
    case 'heal':
      heal();
  }
  parentPort?.postMessage(injected);
});
