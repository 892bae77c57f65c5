import type { Anchor, Anchors, Run } from '../../../gen/skerry/v1/meta.js';
import { witnessedHostsMax } from '../limits.js';

/** Peers have ids of this server's own kind. The others are the stores of a member, or the members of a store. */
export type WitnessKind = 'peer' | 'other';

/**
 * The anchors of this directory at the witnesses of one kind (src/model/ancestry.ts). The current run passes
 * through these states at each witness:
 *
 *     not anchored ─add()─▶ pending ─confirm()─▶ anchored
 *
 * Only the last state may be reported. A crash before it leaves either anchor on the disk, and both account for
 * everything that the witness holds.
 */
export class AnchorTable {
  /** It is replaced with each change, so that a message or a write may keep it. */
  #anchors: Anchors;
  #durable: Anchors['byWitnessId'] = {};
  /** True once all anchors of a full table are of this run. Every frame calls add(), which must then stay cheap. */
  #isExhausted = false;
  readonly #run: Run;

  /** `saved` is absent if the directory has no anchors yet, or if their file was corrupt. */
  constructor(saved: Anchors | undefined, run: Run) {
    this.#run = run;
    const ended = Object.entries(saved?.byWitnessId ?? {}).map(([witnessId, anchor]): [string, Anchor] => [
      witnessId,
      { ...anchor, endSequence: anchor.endSequence ?? run.startSequence },
    ]);
    this.#anchors = {
      byWitnessId: Object.fromEntries(ended),
      sinceSequence: saved?.sinceSequence ?? run.startSequence,
    };
  }

  get all(): Anchors {
    return this.#anchors;
  }

  select(witnessId: number): Anchors {
    const { byWitnessId, sinceSequence } = this.#anchors;
    const anchor = byWitnessId[witnessId];
    return { byWitnessId: anchor === undefined ? {} : { [witnessId]: anchor }, sinceSequence };
  }

  isAnchored(witnessId: number): boolean {
    return this.#durable[witnessId]?.runId === this.#run.runId;
  }

  /** Whether the table has no space for a witness until the next run. */
  isExcluded(witnessId: number): boolean {
    return this.#isExhausted && this.#anchors.byWitnessId[witnessId] === undefined;
  }

  /** Moves the anchor at a witness to the current run. Returns true if that has to be saved. */
  add(witnessId: number): boolean {
    const { runId, startSequence } = this.#run;
    const previous = this.#anchors.byWitnessId[witnessId];
    if (previous?.runId === runId || (previous === undefined && !this.#makeSpace())) return false;
    const byWitnessId = { ...this.#anchors.byWitnessId, [witnessId]: { runId, startSequence } };
    this.#anchors = { ...this.#anchors, byWitnessId };
    return true;
  }

  /** Notes that a value of `all` is durable. */
  confirm({ byWitnessId }: Anchors): void {
    this.#durable = byWitnessId;
  }

  /**
   * A full table has the anchors of servers that have left the cluster. It replaces the oldest one by
   * `sinceSequence`, which still accounts for what that witness holds.
   */
  #makeSpace(): boolean {
    if (this.#isExhausted) return false;
    const entries = Object.entries(this.#anchors.byWitnessId);
    if (entries.length < witnessedHostsMax) return true;
    const end = Math.min(...entries.map(([, { endSequence = Infinity }]) => endSequence));
    this.#isExhausted = end === Infinity;
    if (this.#isExhausted) return false;
    const byWitnessId = Object.fromEntries(entries.filter(([, { endSequence }]) => endSequence !== end));
    this.#anchors = { byWitnessId, sinceSequence: Math.max(this.#anchors.sinceSequence, end) };
    return true;
  }
}
