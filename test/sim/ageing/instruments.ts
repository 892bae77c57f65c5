import { registerHooks } from 'node:module';
import { Prng } from '../../../src/base/prng.js';
import { load } from './load_hook.js';

/*
 * Importing this module instruments the modules of the product that are loaded afterwards (load_hook.ts). A
 * static import loads its module before any code runs, so the simulator must be imported dynamically.
 */

interface Variable {
  get(): unknown;
  set(to: unknown): void;
}

/** What a seed changes in the product. */
export interface Instruments {
  readonly seed: number;
  /** The small limits by name (small_limits.ts). */
  readonly limits: Readonly<Record<string, number>>;
  /** The first values of counters by name (old_counters.ts). */
  readonly starts: Readonly<Record<string, number>>;
}

let prng = new Prng(1);
const simulated = {
  limits: new Map<string, Variable>(),
  starts: {} as Instruments['starts'],
  randomBytes: (length: number): Buffer => Buffer.from(Array.from({ length }, () => prng.int(0, 255))),
};

Object.assign(globalThis, { simulated });
registerHooks({ load });

/** Returns a function that restores the product's own values. */
export function applyInstruments({ seed, limits, starts }: Instruments): () => void {
  const originals = new Map<Variable, unknown>();
  for (const [path, value] of Object.entries(limits)) {
    const [name = '', field] = path.split('.');
    const variable = simulated.limits.get(name);
    if (variable === undefined) throw new Error(`${name} is a constant: load the product only after instruments.js`);
    if (!originals.has(variable)) originals.set(variable, variable.get());
    variable.set(field === undefined ? value : { ...(variable.get() as object), [field]: value });
  }
  simulated.starts = starts;
  prng = new Prng(seed);
  return () => {
    for (const [variable, original] of originals) variable.set(original);
    simulated.starts = {};
  };
}
