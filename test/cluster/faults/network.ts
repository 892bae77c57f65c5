import type { Prng } from '../../../src/base/prng.js';

/** One port of a server. */
export interface Endpoint {
  /** The address at which the server listens. */
  readonly listen: string;
  /** The address that other processes dial. */
  readonly dial: string;
}

/** The network location of one process in a faulty network. */
export interface Host {
  /** The command that starts a process there. */
  readonly launcher: readonly string[];
  /** @param hasKeepalive whether the port's protocol detects a silent client by itself, without TCP's help */
  endpoint(hasKeepalive: boolean): Promise<Endpoint>;
}

export type Role = 'placement' | 'store' | 'client';

export interface Fault {
  readonly name: string;
  /** Resolves when the fault is over. */
  readonly run: () => Promise<void>;
}

export interface FaultyNetwork {
  addHost(name: string, role: Role): Promise<Host>;
  /** Starts the faults that need no schedule, and returns those that the test is to run. */
  begin(random: Prng): Fault[];
  /** Ends all faults and returns a summary of them. */
  heal(): Promise<string>;
  close(): Promise<void>;
}

/**
 * The duration of an outage. It covers the detection of a dead connection (2 s) and the timeout of the next
 * attempt to connect (2 s), so that attempts that were given up complete when the outage ends.
 */
export function outageMs(random: Prng): number {
  return random.int(4_500, 9_000);
}

export function pick<T>(random: Prng, items: readonly T[]): T {
  const item = items[random.int(0, items.length - 1)];
  if (item === undefined) throw new Error('there is nothing to pick from');
  return item;
}
