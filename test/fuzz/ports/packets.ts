import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { setTimeout as pause } from 'node:timers/promises';
import { must } from '../../../src/base/assert.js';
import type { Prng } from '../../../src/base/prng.js';
import { Mutator } from '../mutator.js';

export function pick<T>(prng: Prng, choices: readonly T[]): T {
  return must(choices[prng.int(0, choices.length - 1)], 'a choice');
}

/** Damages and reorders some of the units of a protocol, and divides their bytes into packets. */
export function toPackets(prng: Prng, units: readonly Buffer[]): Buffer[] {
  const changed = [...units];
  const anyIndex = (): number => prng.int(0, changed.length - 1);
  if (prng.chance(0.15)) changed.splice(anyIndex(), 0, ...changed.splice(anyIndex(), 1));
  if (prng.chance(0.15)) {
    const at = anyIndex();
    changed[at] = new Mutator(prng).bytes(must(changed[at], 'a unit'), pick(prng, units));
  }
  const bytes = Buffer.concat(changed);
  let unitEnd = 0;
  const unitEnds = changed.map(({ length }) => (unitEnd += length));
  const cuts = Array.from({ length: pick(prng, [0, 0, 1, 2, 4, 12]) }, () =>
    prng.chance(0.5) ? pick(prng, unitEnds) : prng.int(0, bytes.length),
  ).sort((a, b) => a - b);
  return [0, ...cuts].map((start, i) => bytes.subarray(start, cuts[i]));
}

/** The time after which a connection that was left open is closed. */
const lingerMs = 30;

/** Sends the packets with pauses between them, and then closes the connection in one of several ways. */
export async function sendPackets(prng: Prng, socket: Socket, packets: readonly Buffer[]): Promise<void> {
  const ending = pick(prng, ['end', 'destroy', 'reset', 'wait', 'wait']);
  for (const packet of packets) {
    await new Promise((resolve) => socket.write(packet, resolve));
    if (packet !== packets.at(-1)) await pause(prng.int(0, 2));
  }
  if (ending === 'end') socket.end();
  if (ending === 'end' || ending === 'wait') await pause(lingerMs);
  // Node.js cannot reset a TLS socket, but the kernel does if it has unread input.
  if (ending === 'reset' && !(socket instanceof TLSSocket)) socket.resetAndDestroy();
  else socket.destroy();
}
