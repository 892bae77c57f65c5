import type { LogBatch, LoggedChange } from '../../client/index.js';
import { changeOverheadBytes } from '../backup/change_set.js';
import { readAheadBytesMax } from './limits.js';

/**
 * Keeps reading the log while the consumer is busy, and yields all that has arrived as one batch. A change
 * reader only polls when it is asked for a batch, so its changes would be as old as the previous batch took
 * to apply. `open` must end its batches when the signal is aborted.
 */
export async function* readAhead(
  open: (signal: AbortSignal) => AsyncIterable<LogBatch>,
  signal: AbortSignal,
): AsyncGenerator<LogBatch, void> {
  const buffer = new ReadAheadBuffer();
  const stopping = new AbortController();
  const stop = (): void => stopping.abort(signal.reason);
  signal.addEventListener('abort', stop);
  if (signal.aborted) stop();
  const filling = buffer.fill(open(stopping.signal), stopping.signal);
  try {
    for (let batch = await buffer.take(); batch !== null; batch = await buffer.take()) yield batch;
  } finally {
    signal.removeEventListener('abort', stop);
    stop();
    buffer.discard();
    await filling;
  }
}

class ReadAheadBuffer {
  #batches: LogBatch[] = [];
  #bytes = 0;
  #end: PromiseSettledResult<void> | null = null;
  /** Wakes the side that waits. The buffer is never full and empty at once, so there is only one. */
  #wake: () => void = () => undefined;

  /** Never rejects. take() reports a failure after the batches that came before it. */
  async fill(batches: AsyncIterable<LogBatch>, signal: AbortSignal): Promise<void> {
    const read = async (): Promise<void> => {
      for await (const batch of batches) {
        this.#batches.push(batch);
        for (const change of batch.changes) this.#bytes += changeBytes(change);
        this.#wake();
        // A consumer that has stopped would never make room.
        while (this.#bytes >= readAheadBytesMax && !signal.aborted) await this.#wait();
      }
    };
    [this.#end] = await Promise.allSettled([read()]);
    this.#wake();
  }

  /** Returns null at the end. */
  async take(): Promise<LogBatch | null> {
    while (this.#batches.length === 0 && this.#end === null) await this.#wait();
    const batches = this.#batches;
    const last = batches.at(-1);
    if (last === undefined && this.#end?.status === 'rejected') throw this.#end.reason;
    this.discard();
    return last === undefined ? null : { changes: batches.flatMap(({ changes }) => changes), resolved: last.resolved };
  }

  discard(): void {
    this.#batches = [];
    this.#bytes = 0;
    this.#wake();
  }

  #wait(): Promise<void> {
    return new Promise((resolve) => (this.#wake = resolve));
  }
}

export function changeBytes(change: LoggedChange): number {
  return changeOverheadBytes + change.key.length + (change.type === 'set' ? change.row.length : 0);
}
