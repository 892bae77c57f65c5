import { newKeyspaceMs } from '../limits.js';

/** When this leader chose the stores of recent keyspaces. It may not have known of a broken link yet. */
export class NewKeyspaces {
  /** By name, oldest first. */
  readonly #placedAtMs = new Map<string, number>();

  record(name: string, nowMs: number): void {
    this.#placedAtMs.delete(name);
    for (const [oldName, atMs] of this.#placedAtMs) {
      if (nowMs - atMs < newKeyspaceMs) break;
      this.#placedAtMs.delete(oldName);
    }
    this.#placedAtMs.set(name, nowMs);
  }

  wasPlacedSince(name: string, sinceMs: number): boolean {
    return (this.#placedAtMs.get(name) ?? -Infinity) >= sinceMs;
  }
}
