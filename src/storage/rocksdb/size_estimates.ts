import { assert, AssertionError } from '../../base/assert.js';
import { toError } from '../../base/thrown.js';
import { keyAfter } from '../../model/encoded_key.js';
import type { RangeSize } from '../engine.js';
import { sizeSliceBytes, sizeSliceRows } from '../limits.js';
import type { CountedSlice, Counting, SliceRequest } from '../size_map.js';
import type { LiveScans, ScanResult } from './live_scans.js';
import { countSlice, type RangeReader } from './rocksdb_reader.js';

/** Runs a size estimate whose slices are counted by reader threads. `done` is called once. */
export function estimateInReaders(
  counting: Counting<RangeSize>,
  scans: Pick<LiveScans, 'scan'>,
  reader: RangeReader,
  done: (size: RangeSize | Error) => void,
): void {
  const advance = (step: IteratorResult<SliceRequest, RangeSize>): void => {
    if (step.done === true) {
      done(step.value);
      return;
    }
    const { start, end, slices } = step.value;
    scans.scan({
      options: { start, end, limit: slices * sizeSliceRows, maxBytes: slices * sizeSliceBytes, reverse: false },
      format: { kind: 'size' },
      done: (result) => {
        const slice = result instanceof Error ? result : toSlice(result, step.value, reader);
        if (slice instanceof Error) done(slice);
        else advance(counting.next(slice));
      },
    });
  };
  advance(counting.next());
}

function toSlice({ reply, last }: ScanResult, request: SliceRequest, reader: RangeReader): CountedSlice | Error {
  assert('keys' in reply, 'the page has the requested format');
  const { bytes, keys } = reply;
  if (reply.isLate !== true) return { bytes, keys, next: last === null ? null : keyAfter(last) };
  // The count may lack a write. Counting again is fast, because the reader has brought the blocks into
  // memory.
  try {
    return countSlice(reader, request.start, request.end, request.slices);
  } catch (error) {
    if (error instanceof AssertionError) throw error;
    return toError(error);
  }
}
