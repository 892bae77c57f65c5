import { describeMemoryLack, MemoryAccount } from '../../../base/memory_account.js';
import { SkerryError } from '../../../client/errors.js';
import { argumentOverheadBytes, commandMemoryBytesMax, sparedBytesMax } from '../limits.js';
import { RedisError } from '../protocol/reply.js';

/** The `details.limit` of the error for a batch that the store has no memory for. */
export const commandMemoryLimit = 'redis_memory';

/** Limits the memory that a command retains from its reads, and charges it to the account of its batch. */
export class MemoryBudget {
  readonly #batch: MemoryAccount;
  #bytes = 0;

  constructor(batch = new MemoryAccount()) {
    this.#batch = batch;
  }

  copy(): MemoryBudget {
    const copy = new MemoryBudget(this.#batch);
    copy.#bytes = this.#bytes;
    return copy;
  }

  /**
   * Counts `part` plus `more` bytes of overhead, and returns `part`.
   * @throws RedisError above the limit of a command
   * @throws SkerryError SERVER_BUSY if the store lacks the memory. That fails the whole batch, so that a
   *   passing shortage never leaves a MULTI transaction half applied.
   * @throws SkerryError INVALID_ARGUMENT instead, if the batch is too large for a retry to help
   */
  add(part: Buffer, more = 0): Buffer {
    const bytes = part.length + argumentOverheadBytes + more;
    this.#bytes += bytes;
    if (this.#bytes > commandMemoryBytesMax) {
      throw new RedisError(
        `ERR the command needs more than ${commandMemoryBytesMax} bytes of memory; read in parts with SCAN, HSCAN, SSCAN, ZSCAN, ` +
          'or smaller ranges of LRANGE, ZRANGE or XRANGE',
      );
    }
    this.#batch.add(bytes);
    if (this.#batch.bytes <= sparedBytesMax || this.#batch.freeBytes >= 0) return part;
    const { requestBytesMax } = this.#batch;
    if (this.#batch.bytes > requestBytesMax)
      throw new SkerryError('INVALID_ARGUMENT', describeMemoryLack(requestBytesMax));
    const message = 'the store is short of memory; retry, read in smaller parts, or raise its memory_bytes';
    throw new SkerryError('SERVER_BUSY', message, { details: { limit: commandMemoryLimit } });
  }
}
