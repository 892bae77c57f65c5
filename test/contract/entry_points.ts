/**
 * The columns of the contract. A new entry point needs a row here and a driver in stage.ts, which translates the
 * requests of test/clients/workers.ts. A guarantee that does not apply to it must give the reason in guarantees.ts.
 */

export interface EntryPoint {
  /** Entry points with the same data model share their entries and locks. */
  readonly model: 'native' | 'redis' | 'deno';
  /** The documented limits. Keys and values are counted in the characters of the worker's strings. */
  readonly limits: {
    readonly keyLength: number;
    readonly valueLength: number;
    readonly writtenKeys: number;
    readonly watchedKeys: number;
    readonly timeoutMs: number;
  };
  /** Whether its worker has transactions, queues, leases, the holders of locks and the calls on ranges. */
  readonly hasRecipes: boolean;
  /** The awkward values and bounds that its worker knows. */
  readonly samples: readonly string[];
}

const dayMs = 24 * 60 * 60 * 1000;
/** A value is stored as JSON, with two quotes. gRPC has no limit on deadlines; this one overflows 32 bits. */
const native = {
  keyLength: 4_096,
  valueLength: 8 * 1024 * 1024 - 2,
  writtenKeys: 131_072,
  watchedKeys: 65_536,
  timeoutMs: 30 * dayMs,
};
const python: EntryPoint = {
  model: 'native',
  hasRecipes: true,
  limits: { ...native, timeoutMs: dayMs },
  samples: ['False', 'infinity', 'an unpaired surrogate'],
};

const javaScript: EntryPoint = { ...python, samples: ['an unpaired surrogate', 'a Map', 'NaN'] };

const table = {
  JavaScript: javaScript,
  Embedded: javaScript,
  Go: {
    model: 'native',
    hasRecipes: true,
    limits: { ...native, timeoutMs: 60 * dayMs },
    samples: ['invalid UTF-8', 'a buffer', 'a nil bound'],
  },
  'Python (asyncio)': python,
  'Python (blocking)': python,
  Gateway: { model: 'native', hasRecipes: true, limits: native, samples: [] },
  Redis: {
    model: 'redis',
    hasRecipes: false,
    limits: { ...native, keyLength: 4_092, valueLength: 8 * 1024 * 1024, watchedKeys: 10_000 },
    samples: [],
  },
  'Deno KV': {
    model: 'deno',
    hasRecipes: false,
    limits: { ...native, keyLength: 2_046, valueLength: 64 * 1024, writtenKeys: 1_000, watchedKeys: 10 },
    samples: [],
  },
} as const;

export type EntryPointName = keyof typeof table;
export const entryPoints: Readonly<Record<EntryPointName, EntryPoint>> = table;
export const entryPointNames = Object.keys(table) as EntryPointName[];
