import type { HostContext } from '../host_context.js';

/** A stall of this host counts as one tick, so the messages that arrived meanwhile are read before the third. */
const silentTicksMin = 3;
/** A garbage collection can stop a healthy process for a large part of this time, whatever its tick is. */
const silenceMsMin = 200;
/** A silence must be this many times longer than the longest recent delay of either host. */
const delayFactor = 4;
/** TCP can need this many round trips, beyond its shortest timeout of 200 ms, to repeat a lost packet. */
const roundTripFactor = 3;
const delayHalfLifeMs = 30_000;

interface Contact {
  heardMs: number;
  heardTick: number;
  /** The interval at which it has announced to send. */
  intervalTicks: number;
  /** By how much its longest recent silence has exceeded that interval. */
  delayMs: number;
}

/**
 * Notices a connected host that is frozen or cut off, long before the election timeout. A host with callers
 * sends to every other one in each tick, an idle one at each heartbeat, and any received byte ends a silence.
 * The limit grows with the round trip, with the earlier silences of that host and with the stalls of this one, so
 * that neither a distant zone nor a busy machine looks like a failure.
 */
export class Silences {
  readonly #host: HostContext;
  readonly #findRoundTripMs: (hostId: number) => number;
  readonly #contacts = new Map<number, Contact>();
  #tickedMs: number;
  /** By how much the latest recent tick of this host was late. */
  #ownDelayMs = 0;

  constructor(host: HostContext, findRoundTripMs: (hostId: number) => number) {
    this.#host = host;
    this.#findRoundTripMs = findRoundTripMs;
    this.#tickedMs = host.leaseClock.stampMs;
  }

  watch(hostId: number): void {
    const { runtime, tick, options } = this.#host;
    const intervalTicks = options.heartbeatTicks;
    this.#contacts.set(hostId, { heardMs: runtime.nowMs(), heardTick: tick, intervalTicks, delayMs: 0 });
  }

  expect(hostId: number, pulses: boolean): void {
    const contact = this.#contacts.get(hostId);
    if (contact !== undefined) contact.intervalTicks = pulses ? 1 : this.#host.options.heartbeatTicks;
  }

  forget(hostId: number): void {
    this.#contacts.delete(hostId);
  }

  heard(hostId: number): void {
    const contact = this.#contacts.get(hostId);
    if (contact === undefined) return;
    const nowMs = this.#host.leaseClock.stampMs;
    contact.delayMs = Math.max(contact.delayMs, this.#toDelayMs(nowMs - contact.heardMs, contact.intervalTicks));
    contact.heardMs = nowMs;
    contact.heardTick = this.#host.tick;
  }

  /** Returns the hosts that have been silent for too long. It must be called once per tick. */
  tick(): number[] {
    const { tick, options, leaseClock } = this.#host;
    const kept = Math.exp((-Math.LN2 * options.tickMs) / delayHalfLifeMs);
    // The time before the first tick is that of the start.
    const lateMs = tick === 1 ? 0 : this.#toDelayMs(leaseClock.stampMs - this.#tickedMs, 1);
    this.#ownDelayMs = Math.max(kept * this.#ownDelayMs, lateMs);
    this.#tickedMs = leaseClock.stampMs;
    const silent: number[] = [];
    for (const [hostId, contact] of this.#contacts) {
      contact.delayMs *= kept;
      const pauseTicks = contact.intervalTicks - 1;
      if (tick - contact.heardTick < pauseTicks + silentTicksMin) continue;
      const busyMs = Math.max(silenceMsMin, delayFactor * Math.max(contact.delayMs, this.#ownDelayMs));
      const limitMs = pauseTicks * options.tickMs + busyMs + roundTripFactor * this.#findRoundTripMs(hostId);
      if (leaseClock.stampMs - contact.heardMs >= limitMs) silent.push(hostId);
    }
    return silent;
  }

  /** A gap of a whole election timeout was a failure, and says nothing about the load. */
  #toDelayMs(gapMs: number, intervalTicks: number): number {
    const { tickMs, electionTicks } = this.#host.options;
    return gapMs < electionTicks * tickMs ? gapMs - intervalTicks * tickMs : 0;
  }
}
