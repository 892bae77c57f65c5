import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { deleteRangePointsMax, ingestAfterBytes } from '../../../src/storage/limits.js';

/*
 * A history is a random list of engine calls, each with the result that every engine must give. Keys are
 * numbers, so an array serves as the model from which those results come.
 */

/** Enough keys for range tombstones and scan checkpoints, which small deletions do not create. */
export const keyCount = 3 * deleteRangePointsMax;

/** The keys [from, to). */
export interface Span {
  readonly from: number;
  readonly to: number;
}

export interface ModelRow {
  readonly key: number;
  readonly value: Buffer;
}

export interface ModelPage {
  readonly rows: readonly ModelRow[];
  readonly more: boolean;
}

export type Change = { readonly key: number; readonly value: Buffer | null } | Span;

export interface ScanStep extends Span {
  readonly kind: 'scan';
  readonly limit: number;
  readonly reverse: boolean;
  /** The page as of the call, and then after each write that may overtake it. */
  readonly pages: ModelPage[];
}

/** Only `settle`, `load` and `reopen` wait for earlier steps, so reads race with the writes after them. */
export type Step =
  | { readonly kind: 'write'; readonly changes: readonly Change[] }
  | { readonly kind: 'get'; readonly keys: readonly number[]; readonly values: readonly (Buffer | null)[] }
  | ScanStep
  /** Replaces the view in this slot. */
  | { readonly kind: 'openView'; readonly slot: number }
  | ({ readonly kind: 'readView'; readonly slot: number; readonly rows: readonly ModelRow[] } & Span)
  /** The span is empty. */
  | ({ readonly kind: 'load'; readonly rows: readonly ModelRow[] } & Span)
  | { readonly kind: 'settle' | 'reopen' };

type Model = (Buffer | null)[];

const viewSlots = 3;
/** An ingestion begins with this many rows, which together reach ingestAfterBytes. */
const largeRows = 2;

export function pick<T>(prng: Prng, choices: readonly T[]): T {
  return must(choices[prng.int(0, choices.length - 1)], 'a choice');
}

/** Each of the `phases` has one ingestion, and ends with a scan of all keys. A reopening separates them. */
export function generateHistory(seed: number, phases: number, stepsPerPhase: number): readonly Step[] {
  const generator = new HistoryGenerator(seed);
  for (let phase = 0; phase < phases; phase++) {
    if (phase > 0) generator.addReopening();
    generator.addPhase(stepsPerPhase);
  }
  return generator.steps;
}

class HistoryGenerator {
  readonly steps: Step[] = [];
  readonly #prng: Prng;
  readonly #model: Model = new Array<null>(keyCount).fill(null);
  #views: Model[] = [];
  /** The scans since the last step that waits. */
  #racingScans: ScanStep[] = [];
  /** Most steps use the keys around this one, so that they conflict. */
  #focus = 0;
  #versions = 0;

  constructor(seed: number) {
    this.#prng = new Prng(seed);
  }

  addReopening(): void {
    this.#addBarrier({ kind: 'reopen' });
    this.#views = [];
  }

  addPhase(steps: number): void {
    const prng = this.#prng;
    if (this.steps.length === 0) this.#addWrite(this.#fill({ from: 0, to: keyCount }));
    const ingestAt = prng.int(0, steps - 1);
    for (let at = 0; at < steps; at++) {
      if (prng.chance(0.05)) this.#focus = prng.int(0, keyCount - 1);
      if (at === ingestAt) this.#addLoad(true);
      this.#addRandomStep();
    }
    this.#addView(0);
    this.#addViewRead(0, { from: 0, to: keyCount });
    this.#addBarrier({ kind: 'settle' });
  }

  #addRandomStep(): void {
    const prng = this.#prng;
    const share = prng.random();
    if (share < 0.3) this.#addWrite(Array.from({ length: prng.int(1, 12) }, () => this.#change()));
    else if (share < 0.33)
      this.#addWrite([...(prng.chance(0.5) ? [this.#span(true)] : []), ...this.#fill(this.#span())]);
    else if (share < 0.36) this.#addWrite([this.#change(), ...this.#deletions(this.#span(true)), this.#change()]);
    else if (share < 0.56) this.#addGet();
    else if (share < 0.78) this.#addScan(this.#span());
    else if (share < 0.81 || this.#views.length === 0) this.#addView(prng.int(0, viewSlots - 1));
    else if (share < 0.89) this.#addViewRead(prng.int(0, this.#views.length - 1), this.#span());
    else if (share < 0.9) this.#addLoad(false);
    else this.#addBarrier({ kind: 'settle' });
  }

  #key(): number {
    const prng = this.#prng;
    return prng.chance(0.1) ? prng.int(0, keyCount - 1) : (this.#focus + prng.int(0, 15)) % keyCount;
  }

  #span(isWide = this.#prng.chance(0.3)): Span {
    const length = this.#prng.int(1, isWide ? 2 * deleteRangePointsMax : 30);
    const from = Math.max(0, this.#key() - this.#prng.int(0, length - 1));
    return { from, to: Math.min(keyCount, from + length) };
  }

  /** Values differ unless they are very short. The largest ones do not fit into a small value cache. */
  #value(bytes = pick(this.#prng, [0, 1, 20, 20, 127, 128, 600, 20_000])): Buffer {
    const layout = String.fromCharCode(this.#prng.int(1, 2));
    return Buffer.alloc(bytes, `${layout}${++this.#versions}`);
  }

  #change(): Change {
    if (this.#prng.chance(0.05)) return this.#span(false);
    return { key: this.#key(), value: this.#prng.chance(0.25) ? null : this.#value() };
  }

  #fill({ from, to }: Span): ModelRow[] {
    return Array.from({ length: to - from }, (_, at) => ({ key: from + at, value: this.#value(12) }));
  }

  /** Deleting each key leaves a run of tombstones, which scans learn to skip. */
  #deletions(span: Span): Change[] {
    if (this.#prng.chance(0.4)) return [span];
    return Array.from({ length: span.to - span.from }, (_, at) => ({ key: span.from + at, value: null }));
  }

  #addWrite(changes: readonly Change[]): void {
    this.steps.push({ kind: 'write', changes });
    for (const change of changes) {
      if ('key' in change) this.#model[change.key] = change.value;
      else this.#model.fill(null, change.from, change.to);
    }
    for (const scan of this.#racingScans) scan.pages.push(readPage(this.#model, scan));
  }

  #addGet(): void {
    const keys = Array.from({ length: pick(this.#prng, [1, 2, 8, 40]) }, () => this.#key());
    this.steps.push({ kind: 'get', keys, values: keys.map((key) => this.#model[key] ?? null) });
  }

  #addScan(span: Span): void {
    const limits = { ...span, limit: pick(this.#prng, [1, 5, 40, 300]), reverse: this.#prng.chance(0.4) };
    const scan: ScanStep = { kind: 'scan', ...limits, pages: [readPage(this.#model, limits)] };
    this.steps.push(scan);
    this.#racingScans.push(scan);
  }

  #addView(wantedSlot: number): void {
    const slot = Math.min(wantedSlot, this.#views.length);
    this.#views[slot] = this.#model.slice();
    this.steps.push({ kind: 'openView', slot });
  }

  #addViewRead(slot: number, span: Span): void {
    const { rows } = readPage(must(this.#views[slot], 'a view'), { ...span, limit: keyCount, reverse: false });
    this.steps.push({ kind: 'readView', slot, ...span, rows });
  }

  /** Replaces a span as a snapshot does. The scans before the load teach the engine that it is empty. */
  #addLoad(isIngested: boolean): void {
    const from = this.#prng.int(0, deleteRangePointsMax);
    const span = isIngested ? { from, to: from + 2 * deleteRangePointsMax } : this.#span();
    if (isIngested) this.#addWrite(this.#fill(span));
    this.#addWrite(this.#deletions(span));
    this.#addScan(span);
    const rows = this.#fill(span).filter(() => this.#prng.chance(0.8));
    for (const [at, { key }] of rows.slice(0, isIngested ? largeRows : 0).entries()) {
      rows[at] = { key, value: this.#value(ingestAfterBytes / largeRows) };
    }
    this.#addBarrier({ kind: 'load', ...span, rows });
    for (const { key, value } of rows) this.#model[key] = value;
    this.#addScan({ from: (span.from + span.to) >> 1, to: span.to });
  }

  #addBarrier(step: Step): void {
    this.steps.push(step);
    this.#racingScans = [];
  }
}

function readPage(model: Model, { from, to, limit, reverse }: Omit<ScanStep, 'kind' | 'pages'>): ModelPage {
  const rows: ModelRow[] = [];
  for (let at = 0; at < to - from; at++) {
    const key = reverse ? to - 1 - at : from + at;
    const value = model[key] ?? null;
    if (value === null) continue;
    if (rows.length === limit) return { rows, more: true };
    rows.push({ key, value });
  }
  return { rows, more: false };
}
