import { argumentOverheadBytes, keptBytesMax } from '../limits.js';
import { RedisError } from '../protocol/reply.js';

/** Counts what a command keeps in memory of all that it reads. */
export class Kept {
  private bytes = 0;

  /** Returns what it was given. `more`: bytes that come with it. @throws RedisError */
  add(part: Buffer, more = 0): Buffer {
    this.bytes += part.length + argumentOverheadBytes + more;
    if (this.bytes <= keptBytesMax) return part;
    throw new RedisError(
      `ERR the command needs more than ${keptBytesMax} bytes of memory; read in parts with SCAN, HSCAN, SSCAN, ZSCAN, ` +
        'or smaller ranges of LRANGE, ZRANGE or XRANGE',
    );
  }
}
