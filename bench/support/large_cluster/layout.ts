export interface Shape {
  /** A multiple of five, because they are in five zones. */
  readonly stores: number;
  readonly shards: number;
  readonly keyspaces: number;
  /** The requests per second of each keyspace, or 0. */
  readonly rateLimit: number;
}

export const clusterId = 7;

/** The first key of the shard at a position of its keyspace. */
export function keyAt(position: number): string {
  return `users/${String(position).padStart(12, '0')}`;
}

/** Writes protobuf fields. The generated encoders are too slow to prepare millions of messages. */
class Writer {
  readonly #bytes = Buffer.allocUnsafe(1 << 24);
  #at = 0;

  number(field: number, value: number): void {
    this.#bytes[this.#at++] = field << 3;
    let rest = value;
    for (; rest > 127; rest = Math.floor(rest / 128)) this.#bytes[this.#at++] = (rest % 128) | 128;
    this.#bytes[this.#at++] = rest;
  }

  /** The length always takes two bytes, which decoders accept. */
  nested(field: number, write: () => void): void {
    this.#bytes[this.#at] = (field << 3) | 2;
    const start = (this.#at += 3);
    write();
    this.#bytes[start - 2] = ((this.#at - start) & 127) | 128;
    this.#bytes[start - 1] = (this.#at - start) >> 7;
  }

  /** A nested message whose fields 1, 2, ... are numbers. */
  numbers(field: number, ...values: number[]): void {
    this.nested(field, () => values.forEach((value, at) => this.number(at + 1, value)));
  }

  key(field: number, position: number): void {
    const key = keyAt(position);
    this.nested(field, () => void (this.#at += this.#bytes.write(key, this.#at, 'latin1')));
  }

  take(): Buffer {
    const taken = Buffer.from(this.#bytes.subarray(0, this.#at));
    this.#at = 0;
    return taken;
  }
}

/** Ordered keyspaces of equal size with three replicas. Ids are unrelated to the keys, as after splits. */
export class Layout {
  readonly shape: Shape;
  readonly #perKeyspace: number;
  readonly #out = new Writer();

  constructor(shape: Shape) {
    this.shape = shape;
    this.#perKeyspace = Math.ceil(shape.shards / shape.keyspaces);
  }

  shardId(at: number): number {
    return 1 + 4 * ((at * 7_368_787) % this.shape.shards);
  }

  /** The replicas of a shard are in different zones, and all stores have the same number. */
  storeOf(at: number, replica: number): number {
    const { stores } = this.shape;
    return 1 + ((at + replica + 5 * ((Math.floor(at / stores) * replica ** 3) % (stores / 5))) % stores);
  }

  encodeShard(at: number): Buffer {
    this.#writeShard(at);
    return this.#out.take();
  }

  /** Encodes StoreSessionRequest.held. A replica is four times its shard's position plus its own. */
  encodeHeld(replicas: readonly number[]): Buffer {
    const out = this.#out;
    for (const replica of replicas) {
      const shardId = this.shardId(replica >> 2);
      out.nested(7, () => {
        out.number(1, shardId);
        out.number(2, shardId + 1 + (replica & 3));
        out.numbers(3, 1, 1);
        out.number(4, 1 + Math.floor((replica >> 2) / this.#perKeyspace));
      });
    }
    return out.take();
  }

  /** Encodes a frame that reports the first replicas as leaders, and the others as not leading. */
  encodeReports(replicas: readonly number[]): Buffer {
    const out = this.#out;
    for (const replica of replicas) {
      const shardId = this.shardId(replica >> 2);
      if ((replica & 3) !== 0) {
        out.number(5, shardId);
        continue;
      }
      out.nested(4, () => {
        out.nested(1, () => this.#writeShard(replica >> 2));
        out.number(2, shardId + 1);
        out.number(3, 6);
        for (let n = 0; n < 3; n++) out.numbers(4, shardId + 1 + n, 0, 0, 100_000);
        // A small keyspace with large shards would be split early with `shards.per_store`.
        out.number(5, (this.#perKeyspace < 32 ? 4 : 192) * 2 ** 20);
        out.number(6, 200_000);
        out.number(9, 1);
      });
    }
    return out.take();
  }

  #writeShard(at: number): void {
    const out = this.#out;
    const [shardId, position] = [this.shardId(at), at % this.#perKeyspace];
    out.number(1, shardId);
    out.number(2, 1 + Math.floor(at / this.#perKeyspace));
    out.number(3, 2);
    if (position > 0) out.key(4, position);
    if (position < this.#perKeyspace - 1 && at < this.shape.shards - 1) out.key(5, position + 1);
    out.numbers(6, 1, 1);
    for (let n = 0; n < 3; n++) out.numbers(7, shardId + 1 + n, this.storeOf(at, n), 1);
  }
}
