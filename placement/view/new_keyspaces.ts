import { newKeyspaceMs } from '../limits.js';
import type { KeyspaceRecord } from '../state/state_records.js';

/** When a leader chose the stores of recent keyspaces. It may not have known of a broken link yet. */
export class NewKeyspaces {
  /** By name, oldest first. */
  readonly #placedAtMs = new Map<string, number>();

  /** Adds the keyspaces of earlier leaders. If their clocks were ahead, a keyspace counts as placed just now. */
  inherit(keyspaces: Iterable<KeyspaceRecord>, nowMs: number, wallMs: number): void {
    const ages = Array.from(keyspaces, ({ name, placedAtMs = -Infinity }) => ({ name, ageMs: wallMs - placedAtMs }));
    const recent = ages.filter(({ ageMs }) => ageMs < newKeyspaceMs).sort((a, b) => b.ageMs - a.ageMs);
    for (const { name, ageMs } of recent) this.record(name, nowMs - Math.max(0, ageMs));
  }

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
