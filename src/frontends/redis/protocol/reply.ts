/**
 * The reply to a command. Its encoding depends on the connection's protocol, RESP2 or RESP3
 * (reply_writer.ts).
 *
 * A number or bigint is an integer, a Buffer or string is a bulk string, null is the null reply, and an array
 * is an array of replies.
 */
export type Reply =
  | null
  | boolean
  | number
  | bigint
  | string
  | Buffer
  | RedisError
  | Status
  | Double
  | Pairs
  | PairList
  | Members
  | Push
  | Several
  | Verbatim
  | typeof noArray
  | readonly Reply[];

/** The null array. */
export const noArray = Symbol('no array');

/**
 * An error reply. Clients match its first word and sometimes more, so errors that Redis also has use its
 * exact text.
 */
export class RedisError extends Error {
  override readonly name = 'RedisError';
}

/** The error for an unknown subcommand or a wrong arity. Inside MULTI, it aborts the transaction. */
export class CommandFormError extends RedisError {}

export const syntaxError = (): RedisError => new RedisError('ERR syntax error');
export const wrongType = (): RedisError =>
  new RedisError('WRONGTYPE Operation against a key holding the wrong kind of value');

/** A reply with its own RESP3 type. Each subclass has the type's first byte as its `sign`. */
export abstract class Shaped<Content extends Reply> {
  readonly content: Content;

  constructor(content: Content) {
    this.content = content;
  }

  /** The equivalent in RESP2. */
  get plain(): Reply {
    return this.content;
  }
}

/** A simple string, in both protocols. */
export class Status extends Shaped<string> {
  readonly sign = '+';
}

export const ok = new Status('OK');
export const queued = new Status('QUEUED');

/** A double. RESP2 encodes it as a string. */
export class Double extends Shaped<number> {
  readonly sign = ',';

  override get plain(): string {
    return doubleText(this.content);
  }
}

type ReplyPairs = readonly (readonly [Reply, Reply])[];

/** A map. RESP2 encodes it as an array of alternating keys and values. */
export class Pairs extends Shaped<ReplyPairs> {
  readonly sign = '%';

  override get plain(): Reply {
    return this.content.flat();
  }
}

/** A map. RESP2 encodes it as an array of pairs. */
export class Entries extends Pairs {
  override get plain(): Reply {
    return this.content;
  }
}

/** An array of pairs. RESP2 encodes it as one flat array. */
export class PairList extends Shaped<ReplyPairs> {
  readonly sign = '*';

  override get plain(): Reply {
    return this.content.flat();
  }
}

/** A set. RESP2 encodes it as an array. */
export class Members extends Shaped<readonly Reply[]> {
  readonly sign = '~';
}

/** An out-of-band message, such as one from Pub/Sub. RESP2 encodes it as an array. */
export class Push extends Shaped<readonly Reply[]> {
  readonly sign = '>';
}

/** Consecutive replies to one command. SUBSCRIBE, for example, sends one per channel. */
export class Several extends Shaped<readonly Reply[]> {
  readonly sign = '';
}

/** Human-readable text. RESP2 encodes it as a string. */
export class Verbatim extends Shaped<string> {
  readonly sign = '=';
}

/**
 * Formats a number as Redis 7.2 does, with the fewest digits that round-trip. Long numbers use an exponent,
 * except for integers of up to 62 bits.
 */
export function doubleText(value: number): string {
  if (Math.abs(value) === Infinity) return value > 0 ? 'inf' : '-inf';
  if (Object.is(value, -0)) return '-0';
  if (Number.isInteger(value) && Math.abs(value) <= 2 ** 62) return String(BigInt(value));
  const [mantissa = '', power = ''] = value.toExponential().split('e');
  const digits = mantissa.replace(/[-.]/g, '').length;
  const exponent = Number(power);
  const lastPlace = exponent - digits + 1;
  const isPlain = lastPlace < 0 ? lastPlace > -7 || Math.abs(exponent) < 4 : exponent < digits + 7;
  if (!isPlain) return `${mantissa}e${power}`;
  return lastPlace < 0 ? String(value) : mantissa.replace('.', '') + '0'.repeat(lastPlace);
}

/** Estimates the size of a reply from its values, the only parts that can be large. */
export function estimateReplyBytes(reply: Reply): number {
  if (Buffer.isBuffer(reply)) return reply.length;
  const content = reply instanceof Shaped ? reply.content : reply;
  const parts: readonly Reply[] = Array.isArray(content) ? content : [];
  return parts.reduce<number>((sum, one) => sum + estimateReplyBytes(one), 0);
}
