import { type LoadOutcome, repeat } from './drive.js';
import { checkedKeysMax, readWidth, writeCheckDeviations } from './limits.js';

/*
 * A comparison is fair only if each system does the same work, and a load generator's own counts cannot show
 * that. These checks therefore read the data before and after a load, and compare what has changed with what
 * the load was meant to write.
 */

export interface IntendedWrites {
  /** The name of the system and its load, for the error. */
  readonly name: string;
  readonly keys: number;
  /** Whether each write picks a key at random, or the writes take the keys in turn. */
  readonly order: 'random' | 'sequential';
  /** The size of each written value, unless the sizes vary. */
  readonly valueBytes?: number;
  /** Reads the key with this number. It must not use the code with which the load builds its keys. */
  readonly read: (key: number) => Promise<Uint8Array | null>;
}

export interface WriteCounts {
  readonly succeeded: number;
  /** A failed write may have been applied. */
  readonly failed: number;
}

/** Adds the counts that the checks need to the outcome of a load in this process. */
export function countWrites(outcome: LoadOutcome): LoadOutcome & WriteCounts {
  return { ...outcome, succeeded: outcome.done, failed: [...outcome.errors.values()].reduce((a, b) => a + b, 0) };
}

/**
 * Runs a load, whose values must differ from the stored ones, and returns its counts.
 * @throws Error if it has changed too few or too many of a sample of the keys, or wrote another size
 */
export async function checkWrites<Counts extends WriteCounts>(
  { name, keys, order, valueBytes, read }: IntendedWrites,
  load: () => Promise<Counts>,
): Promise<Counts> {
  const sampled = Math.min(keys, checkedKeysMax);
  const readSample = async (): Promise<(Buffer | null)[]> => {
    const values = new Array<Buffer | null>(sampled);
    await repeat(sampled, readWidth, async (at) => {
      const value = await read(Math.floor((at * keys) / sampled));
      values[at] = value === null ? null : Buffer.from(value);
    });
    return values;
  };
  const before = await readSample();
  const counts = await load();
  const changed = (await readSample()).flatMap((value, at) =>
    value === null || before[at]?.equals(value) === true ? [] : [value],
  );

  const bound = (writes: number, side: -1 | 1): number => {
    const share = order === 'sequential' ? Math.min(1, writes / keys) : 1 - (1 - 1 / keys) ** writes;
    if (order === 'sequential') return sampled * share + side * (share === 1 ? 0 : 1);
    // The constant covers shares near 0 and 1, for which the normal approximation is too narrow.
    return sampled * share + side * writeCheckDeviations * (Math.sqrt(sampled * share * (1 - share)) + 1);
  };
  const [least, most] = [bound(counts.succeeded, -1), bound(counts.succeeded + counts.failed, 1)];
  if (counts.succeeded === 0 || changed.length < least || changed.length > most) {
    throw new Error(
      `${name}: the comparison is invalid: ${counts.succeeded} writes to ${keys} keys changed ${changed.length} of ` +
        `${sampled} sampled keys, instead of ${Math.max(0, Math.ceil(least))} to ${Math.min(sampled, Math.floor(most))}`,
    );
  }
  const other = changed.find(({ length }) => valueBytes !== undefined && length !== valueBytes);
  if (other !== undefined) {
    throw new Error(`${name}: the comparison is invalid: a value has ${other.length} bytes instead of ${valueBytes}`);
  }
  return counts;
}

/**
 * Runs a load in which each call adds 1 to the total that `read` returns, and returns its counts.
 * @throws Error if the total has changed by another amount
 */
export async function checkTotal<Counts extends WriteCounts>(
  name: string,
  read: () => Promise<number>,
  load: () => Promise<Counts>,
): Promise<Counts> {
  const before = await read();
  const counts = await load();
  const added = (await read()) - before;
  if (added >= counts.succeeded && added <= counts.succeeded + counts.failed) return counts;
  throw new Error(`${name}: the comparison is invalid: ${counts.succeeded} calls changed the total by ${added}`);
}
