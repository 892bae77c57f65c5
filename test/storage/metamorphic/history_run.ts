import { must } from '../../../src/base/assert.js';
import type { Prng } from '../../../src/base/prng.js';
import { decodeRowsResult } from '../../../src/net/wire/read_codec.js';
import { mayExpire } from '../../../src/net/wire/row_codec.js';
import { cacheOf } from '../../../src/storage/cached_engine.js';
import { scanEncoded } from '../../../src/storage/encoded_page.js';
import type { Engine, EngineBatch, EngineView, RangePage, Row } from '../../../src/storage/engine.js';
import { dataKey, type RowRange } from '../../../src/storage/keys.js';
import { cutChunks, nextStart, packedBytes, packedEnd, packRows } from '../../../src/storage/packed_rows.js';
import {
  type Change,
  keyCount,
  type ModelPage,
  type ModelRow,
  pick,
  type ScanStep,
  type Span,
  type Step,
} from './history.js';

const none = Buffer.alloc(0);
const prefix = dataKey(1, none);
const tag = 2;
const keys = Array.from({ length: keyCount + 1 }, (_, at) => dataKey(1, Buffer.from(String(at).padStart(4, '0'))));
const toKey = (key: number): Buffer => must(keys[key], 'a key of the history');
const toRange = ({ from, to }: Span): RowRange => ({ start: toKey(from), end: toKey(to) });
const toRow = ({ key, value }: ModelRow): Row => ({ key: toKey(key), value });

/**
 * Runs a history on an engine, and returns the steps whose results differ from the recorded ones. `open` is
 * called again for each reopening. `prng` makes the choices that must not affect a result, such as the size
 * of pages and which batches are held.
 */
export async function runHistory(steps: readonly Step[], open: () => Promise<Engine>, prng: Prng): Promise<string[]> {
  const differences: string[] = [];
  let run = new EngineRun(await open(), prng);
  const pending: Promise<unknown>[] = [];
  try {
    for (const [at, step] of steps.entries()) {
      if (step.kind === 'settle' || step.kind === 'load' || step.kind === 'reopen')
        await Promise.all(pending.splice(0));
      if (step.kind === 'reopen') {
        await run.close();
        run = new EngineRun(await open(), prng);
      }
      const report = (difference: string): number => differences.push(`step ${at} (${step.kind}): ${difference}`);
      const checked = run.start(step).then(
        (isEqual) => isEqual || report('another result'),
        (error: unknown) => report(String(error)),
      );
      if (step.kind === 'load' || prng.chance(0.1)) await checked;
      else pending.push(checked);
    }
    await Promise.all(pending);
  } finally {
    await run.close();
  }
  return differences;
}

/** Runs the steps between the opening of an engine and its closing. */
class EngineRun {
  readonly #engine: Engine;
  readonly #prng: Prng;
  readonly #views: { readonly view: Promise<EngineView>; readonly reads: Promise<unknown>[] }[] = [];
  #held: EngineBatch | null = null;
  /** The calls that have no result to compare. close() reports their errors. */
  readonly #background: Promise<unknown>[] = [];

  constructor(engine: Engine, prng: Prng) {
    this.#engine = engine;
    this.#prng = prng;
  }

  /** Makes the step's first engine call synchronously. Resolves to whether the result is the recorded one. */
  async start(step: Step): Promise<boolean> {
    switch (step.kind) {
      case 'write':
        this.#write(step.changes);
        return true;
      case 'get':
        return this.#get(step.keys, step.values);
      case 'scan':
        return this.#scan(step);
      case 'openView':
        this.#closeView(step.slot);
        this.#views[step.slot] = { view: this.#engine.openView(), reads: [] };
        return true;
      case 'readView': {
        const { view, reads } = must(this.#views[step.slot], 'an open view');
        const limits = { limit: pick(this.#prng, [50, 700, keyCount]), maxBytes: pick(this.#prng, [30_000, 1 << 24]) };
        const read = this.#prng.chance(0.5) ? scanView : packView;
        const isEqual = view.then((opened) => read(opened, { ...toRange(step), ...limits }, step.rows.map(toRow)));
        reads.push(isEqual);
        return isEqual;
      }
      case 'load':
        return this.#load(step, step.rows);
      case 'settle':
      case 'reopen':
        if (this.#prng.chance(0.1)) this.#background.push(this.#engine.sync());
        if (this.#prng.chance(0.2)) await this.#engine.approximateSize(none, none, this.#prng.chance(0.5));
        return true;
    }
  }

  async close(): Promise<void> {
    for (const slot of this.#views.keys()) this.#closeView(slot);
    cacheOf(this.#engine).writeHeld();
    await Promise.all(this.#background).finally(() => this.#engine.close());
  }

  #write(changes: readonly Change[]): void {
    const batch = this.#held ?? this.#engine.newBatch();
    batch.keep = this.#prng.chance(0.8);
    for (const change of changes) {
      if (!('key' in change)) batch.deleteRange(toKey(change.from), toKey(change.to));
      else if (change.value === null) batch.delete(toKey(change.key));
      else batch.put(toKey(change.key), change.value);
    }
    const flush = (): void => {
      this.#held = null;
      this.#background.push(this.#engine.write(batch));
    };
    this.#held = batch;
    if (this.#prng.chance(0.5) || !cacheOf(this.#engine).hold(batch, flush)) flush();
  }

  async #get(wanted: readonly number[], values: readonly (Buffer | null)[]): Promise<boolean> {
    const cached = this.#prng.chance(0.5) ? cacheOf(this.#engine).getNow(wanted.map(toKey)) : null;
    const found = cached ?? (await this.#engine.getMany(wanted.map(toKey)));
    return values.every((value, at) => (value === null ? found[at] === null : found[at]?.equals(value)));
  }

  async #scan(step: ScanStep): Promise<boolean> {
    const prng = this.#prng;
    const { limit, reverse, pages } = step;
    const maxBytes = pick(prng, [1, 3_000, 1 << 20, 1 << 20]);
    const options = { ...toRange(step), limit, maxBytes, reverse, inOrder: prng.chance(0.2) };
    const valueBytesMax = pick(prng, [0, 10, Infinity, Infinity, Infinity, Infinity]);
    let page: RangePage;
    if (valueBytesMax === Infinity && prng.chance(0.5)) {
      const encoded = await scanEncoded(this.#engine, { ...options, userKeyAt: prefix.length });
      const { rows, more } = decodeRowsResult(encoded.body);
      if (encoded.mayExpire !== rows.some(({ row }) => mayExpire(row))) return false;
      const decoded = rows.map(({ key, row }) => ({ key: dataKey(1, key), value: row }));
      page = { rows: decoded, more, ...(encoded.isLate && { isLate: true }) };
    } else {
      page = await this.#engine.scan({ ...options, valueBytesMax });
    }
    return (page.isLate ? pages : pages.slice(0, 1)).some((whole) => beginsPage(page, whole, valueBytesMax));
  }

  #closeView(slot: number): void {
    const open = this.#views[slot];
    if (open === undefined) return;
    // The steps of the reads report their errors.
    this.#background.push(Promise.allSettled(open.reads).then(async () => (await open.view).close()));
  }

  async #load(span: Span, rows: readonly ModelRow[]): Promise<boolean> {
    const packed = Buffer.concat([pack(rows.map(toRow)), packedEnd(rows.length)]);
    const chunks = cutChunks(packed, this.#prng.int(packed.length >> 4, packed.length));
    const loader = await this.#engine.openLoader([{ tag, prefix, ...toRange(span), isSorted: true }]);
    await Promise.all(chunks.map((chunk) => loader.write(chunk)));
    return (await loader.finish()) === rows.length;
  }
}

/** A page may end early, at tombstones or at its byte limit. It then has a row, and says that more follow. */
function beginsPage({ rows, more }: RangePage, whole: ModelPage, valueBytesMax: number): boolean {
  if (rows.length === 0 && whole.rows.length > 0) return false;
  if (!more && (whole.more || rows.length < whole.rows.length)) return false;
  const first = whole.rows.slice(0, rows.length);
  return areEqual(
    rows,
    first.map(({ key, value }) => toRow({ key, value: value.subarray(0, valueBytesMax) })),
  );
}

function areEqual(found: readonly Row[], wanted: readonly Row[]): boolean {
  return (
    found.length === wanted.length &&
    wanted.every(({ key, value }, at) => found[at]?.key.equals(key) === true && found[at].value.equals(value))
  );
}

type ViewRead = Parameters<EngineView['scan']>[0];

async function scanView(view: EngineView, options: ViewRead, wanted: readonly Row[]): Promise<boolean> {
  const rows: Row[] = [];
  for (let start: Buffer | null = options.start; start !== null;) {
    const page: RangePage = await view.scan({ ...options, start });
    rows.push(...page.rows);
    start = nextStart(page);
  }
  return areEqual(rows, wanted);
}

async function packView(view: EngineView, options: ViewRead, wanted: readonly Row[]): Promise<boolean> {
  const chunks: Buffer[] = [];
  for (let start: Buffer | null = options.start; start !== null;) {
    const page = await view.pack({ ...options, start, tag, skip: prefix.length, chunkBytes: 100_000 });
    chunks.push(...page.chunks);
    start = page.next;
  }
  return Buffer.concat(chunks).equals(pack(wanted));
}

function pack(rows: readonly Row[]): Buffer {
  const packed = Buffer.alloc(packedBytes(rows, prefix.length));
  packRows(packed, 0, rows, tag, prefix.length);
  return packed;
}
