interface Pin {
  readonly index: number;
  /** Infinity while the snapshot is queued or in flight. */
  untilMs: number;
}

/**
 * Protects from compaction the entries that a follower will need after its snapshot. Otherwise a follower
 * that installs slowly would find those entries compacted and need one snapshot after another.
 */
export class SnapshotPins {
  #pins: Map<number, Pin> | null = null;

  pin(replicaId: number, index: number): void {
    this.#pins ??= new Map();
    this.#pins.set(replicaId, { index, untilMs: Infinity });
  }

  /** Called after delivery. The pin remains until the follower catches up, but no longer than `untilMs`. */
  markSent(replicaId: number, untilMs: number): void {
    const pin = this.#pins?.get(replicaId);
    if (pin !== undefined) pin.untilMs = untilMs;
  }

  unpin(replicaId: number): void {
    this.#pins?.delete(replicaId);
  }

  /** Returns the lowest pinned index, or Infinity if there is none. Also removes expired pins. */
  lowest(nowMs: number, hasCaughtUp: (replicaId: number, index: number) => boolean): number {
    let lowest = Infinity;
    if (this.#pins === null) return lowest;
    for (const [replicaId, pin] of this.#pins) {
      const expired = pin.untilMs <= nowMs || (pin.untilMs !== Infinity && hasCaughtUp(replicaId, pin.index));
      if (expired) this.#pins.delete(replicaId);
      else lowest = Math.min(lowest, pin.index);
    }
    return lowest;
  }
}
