import { forEachBounded } from '../../../src/client/core/bounded.js';
import { checkTotal, checkWrites, type WriteCounts } from '../write_check.js';
import type { LoadRequest } from './protocol.js';

/** A key that a load writes, such as ['user', 7]. A system without tuple keys joins the parts. */
export type KeyParts = readonly (string | number)[];

/** Reads a system's data with a client other than the load generator. */
export interface DataReader {
  readonly bytes: (key: KeyParts) => Promise<Uint8Array | null>;
  /** For a generator that writes JSON, except in its operations with the suffix "bytes". */
  readonly json?: (key: KeyParts) => Promise<Uint8Array | null>;
}

type Load = Pick<LoadRequest, 'operation' | 'callers' | 'keys' | 'valueBytes'>;

const concurrentReadsMax = 256;

/** These write nothing, and fail by themselves if a key is missing. The fill before them is checked. */
const reads = ['get', 'get bytes', 'list'];

/**
 * Runs a load of a generator, and checks what its operation has written.
 * @throws Error if the data does not match the load, or if the operation has no check
 */
export function checkLoad<Counts extends WriteCounts>(
  name: string,
  reader: DataReader,
  { operation, callers, keys, valueBytes }: Load,
  run: () => Promise<Counts>,
): Promise<Counts> {
  const read = (...key: KeyParts): Promise<Uint8Array | null> =>
    reader.json === undefined || operation.endsWith(' bytes') ? reader.bytes(key) : reader.json(key);
  const readNumber = async (...key: KeyParts): Promise<number> =>
    Number(Buffer.from((await read(...key)) ?? []).toString());
  const readNumbers = async (prefix: string, length: number): Promise<number[]> => {
    const numbers = new Array<number>(length).fill(0);
    await forEachBounded([...numbers.keys()], concurrentReadsMax, async (at) => {
      numbers[at] = await readNumber(prefix, at);
    });
    return numbers;
  };
  const sumTallies = async (count: number): Promise<number> =>
    (await readNumbers('tally', count)).reduce((sum, one) => sum + one);
  const users = { name, keys, valueBytes, read: (key: number) => read('user', key) };
  switch (operation.replace(/ (bytes|once|with atomic)$/, '')) {
    case 'fill':
      return checkWrites({ ...users, order: 'sequential' }, run);
    case 'put':
      return checkWrites({ ...users, order: 'random' }, run);
    case 'put or get':
      return checkHalf(run, (half) =>
        checkWrites({ ...users, order: 'random', read: (key) => read('user', keys + key) }, half),
      );
    case 'atomic':
      return checkWrites(
        { ...users, keys: callers, order: 'sequential', read: (at) => read('order', at, 'line') },
        run,
      );
    case 'update':
      return checkTotal(name, () => readNumber('updated'), run);
    case 'checked write':
      return checkTotal(name, () => sumTallies(callers), run);
    case 'random update':
      return checkTotal(name, () => sumTallies(keys), run);
    case 'increment':
      return checkTotal(name, () => readNumber('incremented'), run);
    case 'shared read':
      return checkWrites({ ...users, order: 'random', read: (key) => read('saved', key) }, run);
    case 'shared total':
      return checkTotal(name, () => readNumber('total'), run);
    case 'transfer':
      return checkTransfers(name, () => readNumbers('account', keys), run);
    default:
      // The keys of YCSB are skewed, so its generator checks the inserted records itself.
      if (reads.includes(operation) || operation.startsWith('YCSB')) return run();
      throw new Error(`${name}: the operation "${operation}" has no check of its writes`);
  }
}

/** Passes the counts of every other call to the check. */
async function checkHalf<Counts extends WriteCounts>(
  run: () => Promise<Counts>,
  check: (half: () => Promise<WriteCounts & { all: Counts }>) => Promise<{ all: Counts }>,
): Promise<Counts> {
  const { all } = await check(async () => {
    const all = await run();
    return { all, succeeded: Math.floor(all.succeeded / 2), failed: all.failed };
  });
  return all;
}

async function checkTransfers<Counts extends WriteCounts>(
  name: string,
  readBalances: () => Promise<number[]>,
  run: () => Promise<Counts>,
): Promise<Counts> {
  const before = await readBalances();
  const counts = await run();
  const after = await readBalances();
  if (after.join() !== before.join() && after.reduce((sum, balance) => sum + balance) === 0) return counts;
  throw new Error(`${name}: the comparison is invalid: the balances went from ${before.join()} to ${after.join()}`);
}
