import type { Beat } from '../../wire/beat_codec.js';
import type { HostContext } from '../host_context.js';

/** For how many election timeouts a suspect host's leaders are ignored: enough for a few split votes. */
const suspicionElections = 6;

/**
 * Which hosts are alive: connected, and heard in beats within the shortest election timeout. Followers that
 * hibernate rely on this in place of their leaders' heartbeats, and leaders in place of their followers'
 * answers (INV-64).
 *
 *     alive   after a connection and a beat
 *     lost    no beat for an election timeout, connection lost, or another incarnation;
 *             alive again after a connection and a beat
 *
 * Time is counted in ticks: after a stall of its event loop this host must first see the beats that waited.
 *
 * Hosts say in their beats that their disk is full or does not sync. No leaderships are handed to them. A
 * host whose disk has not synced for so long that it had an election timeout to hand its leaderships over is
 * suspect: messages from its leaders are ignored, so that others are elected. That ends after a while: where
 * nobody else can lead, a slow leader is better than none.
 */
export class HostLiveness {
  /** Hosts whose disks do not sync. */
  readonly behind = new Set<number>();
  /** Hosts whose disks have no room for clients' writes. */
  readonly full = new Set<number>();
  private readonly host: HostContext;
  private readonly lost: (hostId: number) => void;
  private readonly back: (hostId: number) => void;
  /** Connected hosts, and the tick in which each was last heard. */
  private readonly heardTick = new Map<number, number>();
  /** Connected hosts that are silent. */
  private readonly silent = new Set<number>();
  private readonly incarnations = new Map<number, number>();
  /** For hosts that are not connected: when they last were. */
  private readonly lostAtMs = new Map<number, number>();
  /** The tick since which hosts have been suspect. */
  private readonly suspectTick = new Map<number, number>();

  /** `lost` is called once for each loss, `back` when a host is seen for the first time or again. */
  constructor(host: HostContext, lost: (hostId: number) => void, back: (hostId: number) => void) {
    this.host = host;
    this.lost = lost;
    this.back = back;
  }

  peerUp(hostId: number, incarnation: number): void {
    const replaced = this.heardTick.has(hostId) && this.incarnations.get(hostId) !== incarnation;
    this.incarnations.set(hostId, incarnation);
    this.heardTick.set(hostId, this.host.tick);
    this.silent.delete(hostId);
    // It is another process: its replicas lead nothing now, whatever they led before.
    if (replaced) this.lost(hostId);
    this.back(hostId);
  }

  peerDown(hostId: number): void {
    for (const hosts of [this.behind, this.full, this.suspectTick, this.silent]) hosts.delete(hostId);
    if (!this.heardTick.delete(hostId)) return;
    this.lostAtMs.set(hostId, this.host.runtime.nowMs());
    this.lost(hostId);
  }

  get connected(): IterableIterator<number> {
    return this.heardTick.keys();
  }

  /** True while the host is connected, and for `graceMs` after. */
  wasUpWithin(hostId: number, graceMs: number): boolean {
    if (this.heardTick.has(hostId)) return true;
    const lostAtMs = this.lostAtMs.get(hostId);
    return lostAtMs !== undefined && this.host.runtime.nowMs() - lostAtMs < graceMs;
  }

  /** A beat came. True when it makes its host suspect. */
  heard(hostId: number, { syncAgeMs, diskFull }: Pick<Beat, 'syncAgeMs' | 'diskFull'>): boolean {
    const { tick, logger, options } = this.host;
    if (this.heardTick.has(hostId)) this.heardTick.set(hostId, tick);
    if (this.silent.delete(hostId)) {
      logger.info({ hostId }, 'a connected host resumed sending heartbeats');
      this.back(hostId);
    }
    if (diskFull) this.full.add(hostId);
    else this.full.delete(hostId);
    if (syncAgeMs < options.diskStallMs) {
      this.behind.delete(hostId);
      this.suspectTick.delete(hostId);
      return false;
    }
    this.behind.add(hostId);
    const suspectMs = options.diskStallMs + options.electionTicks * options.tickMs;
    if (syncAgeMs < suspectMs || this.suspectTick.has(hostId)) return false;
    this.suspectTick.set(hostId, tick);
    logger.warn({ hostId, syncAgeMs }, 'another host has a stalled disk; its leaders are ignored');
    return true;
  }

  isAlive(hostId: number): boolean {
    return this.heardTick.has(hostId) && !this.silent.has(hostId);
  }

  /** True: ignore messages from its leaders. Never on a host that could not elect another leader either. */
  isSuspect(hostId: number): boolean {
    if (this.suspectTick.size === 0 || this.host.diskStalled) return false;
    const since = this.suspectTick.get(hostId);
    return since !== undefined && this.host.tick - since < suspicionElections * this.host.options.electionTicks;
  }

  tick(): void {
    const { tick, options } = this.host;
    for (const [hostId, heardTick] of this.heardTick) {
      if (tick - heardTick < options.electionTicks || this.silent.has(hostId)) continue;
      this.silent.add(hostId);
      this.host.logger.warn({ hostId }, 'a connected host stopped sending heartbeats');
      this.lost(hostId);
    }
  }
}
