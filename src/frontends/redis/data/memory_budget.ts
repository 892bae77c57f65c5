import { argumentOverheadBytes, commandMemoryBytesMax } from '../limits.js';
import { RedisError } from '../protocol/reply.js';

/** Limits the memory that a command retains from its reads. */
export class MemoryBudget {
  #bytes = 0;

  copy(): MemoryBudget {
    const copy = new MemoryBudget();
    copy.#bytes = this.#bytes;
    return copy;
  }

  /**
   * Counts `part` plus `more` bytes of overhead, and returns `part`.
   * @throws RedisError above the limit
   */
  add(part: Buffer, more = 0): Buffer {
    this.#bytes += part.length + argumentOverheadBytes + more;
    if (this.#bytes <= commandMemoryBytesMax) return part;
    throw new RedisError(
      `ERR the command needs more than ${commandMemoryBytesMax} bytes of memory; read in parts with SCAN, HSCAN, SSCAN, ZSCAN, ` +
        'or smaller ranges of LRANGE, ZRANGE or XRANGE',
    );
  }
}
