/** A snapshot on its way between two simulated stores. */
export interface Copy {
  readonly from: number;
  readonly to: number;
  bytesLeft: number;
  readonly arrived: () => void;
}

/** A store's concurrent snapshots and their total rate: its defaults, and the measured rate of receiving. */
const sending = { count: 4, bytesPerS: 64 * 2 ** 20 };
const receiving = { count: 8, bytesPerS: 94 * 2 ** 20 };

/** Advances the copies that their stores have capacity for, and returns those that have not arrived. */
export function advanceCopies(copies: readonly Copy[], elapsedMs: number): Copy[] {
  const [sent, received] = [new Map<number, number>(), new Map<number, number>()];
  const running = copies.filter(({ from, to }) => {
    const [outgoing, incoming] = [sent.get(from) ?? 0, received.get(to) ?? 0];
    if (outgoing >= sending.count || incoming >= receiving.count) return false;
    sent.set(from, outgoing + 1);
    received.set(to, incoming + 1);
    return true;
  });
  const arrived = new Set<Copy>();
  for (const copy of running) {
    const rates = [sending.bytesPerS / (sent.get(copy.from) ?? 1), receiving.bytesPerS / (received.get(copy.to) ?? 1)];
    copy.bytesLeft -= (Math.min(...rates) * elapsedMs) / 1_000;
    if (copy.bytesLeft > 0) continue;
    arrived.add(copy);
    copy.arrived();
  }
  return copies.filter((copy) => !arrived.has(copy));
}
