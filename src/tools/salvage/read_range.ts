import { scanBytesMax } from '../../base/limits.js';
import { errorMessage } from '../../base/thrown.js';
import { type Engine, EngineError, type Row } from '../../storage/engine.js';
import { GapSearch, type Probe, type ProbeResult } from '../../storage/gap_search.js';
import type { RowRange } from '../../storage/keys.js';
import { keyAfter } from '../../model/encoded_key.js';
import { salvagePageRows } from './limits.js';
import type { ReplayedReplica } from './replay_shards.js';

/** Receives the content of a range, in key order. */
export interface RangeSink {
  /** Called before a replica is read. */
  prepare(replica: ReplayedReplica): Promise<void>;
  rows(replica: ReplayedReplica, rows: readonly Row[]): Promise<void>;
  /** All rows of this part have been delivered. */
  recordCovered(range: RowRange, replica: ReplayedReplica): void;
  /** No replica can deliver this part. `failure` is the last read error, or null if there is no replica. */
  recordLost(range: RowRange, failure: string | null): void;
}

/**
 * Reads a range from the first replica. If that hits corruption, it finds the readable rows on both sides of
 * it, and reads the part in between from the next replica. Unless that replica has all of this part, it is
 * first searched for intact rows, because the values of one blob file are scattered over the whole range.
 */
export async function readRange(
  range: RowRange,
  [replica, ...others]: readonly ReplayedReplica[],
  sink: RangeSink,
  gaps = new GapSearch(),
  lastFailure: string | null = null,
): Promise<void> {
  if (replica === undefined) {
    sink.recordLost(range, lastFailure);
    return;
  }
  const { engine, source } = replica.store;
  const unprepared = await catchEngineError(sink.prepare(replica));
  const deliver = (rows: readonly Row[]): Promise<void> => sink.rows(replica, rows);
  const stop = unprepared === null ? await scan(engine, range, false, deliver) : { at: range.start, error: unprepared };
  const readUpTo = stop?.at ?? range.end;
  if (readUpTo.compare(range.start) > 0) sink.recordCovered({ start: range.start, end: readUpTo }, replica);
  if (stop === null || readUpTo.compare(range.end) >= 0) return;
  const rest = { start: stop.at, end: range.end };
  // A backward scan that hits no corruption contradicts the forward scan, so none of the rest is trusted.
  const resumeAt = (unprepared === null ? (await scan(engine, rest, true))?.at : null) ?? range.end;
  const failure = `${source.path}: ${errorMessage(stop.error)}`;
  const gapEnd = resumeAt.compare(stop.at) > 0 ? resumeAt : keyAfter(stop.at);
  const gap = { start: stop.at, end: gapEnd };
  const key = unprepared !== null || (await canSupply(others[0], gap)) ? null : await findIntactKey(engine, gap, gaps);
  if (key === null) await readRange(gap, others, sink, gaps, failure);
  // The intact row gets its own range, because a scan also reads the row after its last one.
  const starts = key === null ? [gapEnd] : [gap.start, key, keyAfter(key), gapEnd];
  for (const [at, start] of starts.entries()) {
    const end = starts[at + 1] ?? range.end;
    if (start.compare(end) < 0) await readRange({ start, end }, [replica, ...others], sink, gaps);
  }
}

async function canSupply(replica: ReplayedReplica | undefined, range: RowRange): Promise<boolean> {
  if (replica?.lag !== null || replica.corruption !== null) return false;
  return (await scan(replica.store.engine, range, false)) === null;
}

async function findIntactKey(engine: Engine, gap: RowRange, gaps: GapSearch): Promise<Buffer | null> {
  const search = gaps.findKey(gap);
  let step = search.next();
  while (step.done !== true) step = search.next(await readFirstKey(engine, step.value));
  if (typeof step.value === 'string') return null;
  // At the end of a block, even the scan of a single row can fail. Returning its key would never end.
  const row = { start: step.value, end: keyAfter(step.value), reverse: false };
  return (await readFirstKey(engine, row)) === 'corrupt' ? null : step.value;
}

async function readFirstKey(engine: Engine, { keyOnly, ...probe }: Probe): Promise<ProbeResult> {
  // Only the storage thread has the accelerator.
  const values = keyOnly === true ? { valueBytesMax: 0, inOrder: true } : {};
  const reading = engine.scan({ ...probe, ...values, limit: 1, maxBytes: scanBytesMax });
  if ((await catchEngineError(reading)) !== null) return 'corrupt';
  const [row] = (await reading).rows;
  return row === undefined ? 'empty' : Buffer.from(row.key);
}

/** Scans a range. Returns null if it was read to its end, and otherwise the bound of the part that was read. */
async function scan(
  engine: Engine,
  range: RowRange,
  reverse: boolean,
  deliver?: (rows: readonly Row[]) => Promise<void>,
): Promise<{ readonly at: Buffer; readonly error: EngineError } | null> {
  let { start, end } = range;
  for (let limit = salvagePageRows; ;) {
    const reading = engine.scan({ start, end, limit, maxBytes: scanBytesMax, reverse });
    const error = await catchEngineError(reading);
    if (error !== null) {
      if (limit === 1) return { at: reverse ? end : start, error };
      // A page that hits corruption returns none of its rows, so smaller pages get closer to it.
      limit = 1;
      continue;
    }
    const { rows, more } = await reading;
    await deliver?.(rows);
    const last = rows.at(-1);
    if (!more || last === undefined) return null;
    limit = Math.min(salvagePageRows, 2 * limit);
    if (reverse) end = Buffer.from(last.key);
    else start = keyAfter(last.key);
  }
}

async function catchEngineError(call: Promise<unknown>): Promise<EngineError | null> {
  try {
    await call;
    return null;
  } catch (error) {
    if (error instanceof EngineError) return error;
    throw error;
  }
}
