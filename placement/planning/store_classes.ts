import { getOrInsert } from '../../src/base/maps.js';
import type { StoreRecord } from '../state/state_records.js';
import type { StoreLoad, StoreLoads } from '../view/store_loads.js';
import { compareFits, computeFit, extendLayout, type Fit, type Layout } from './rules/fit.js';
import { classifyStore, type SlotRole, type Slots } from './rules/slots.js';

/** Stores that the rules treat alike. */
interface StoreClass {
  readonly id: number;
  readonly example: StoreRecord;
  readonly loads: StoreLoad[];
}

interface RankedClass {
  readonly loads: readonly StoreLoad[];
  /** No store of the class gives a better fit. Its host, machine and disk can only make it worse. */
  readonly bound: Fit;
}

/** Lets the matcher rate a few classes instead of all stores, and once for all shards placed alike. */
export class StoreClasses {
  readonly all: readonly StoreClass[];
  readonly #slots: Slots;
  readonly #ids = new Map<number, number>();
  readonly #rankings = new Map<string, RankedClass[]>();

  constructor(slots: Slots, loads: StoreLoads) {
    const classes = new Map<string | number, StoreClass>();
    for (const [storeId, load] of loads) {
      const name = slots.pinned.includes(storeId) ? storeId : classifyStore(slots, load.store);
      const found = getOrInsert(classes, name, () => ({ id: classes.size, example: load.store, loads: [] }));
      found.loads.push(load);
      this.#ids.set(storeId, found.id);
    }
    this.all = [...classes.values()];
    this.#slots = slots;
  }

  /** Ranks the stores that accept replicas for one more replica of a layout, best first. */
  rank(layout: Layout, role: SlotRole): readonly RankedClass[] {
    const name = (stores: readonly StoreRecord[]): string =>
      stores.map(({ storeId }) => this.#ids.get(storeId) ?? -storeId).join();
    const rate = ({ example, loads }: StoreClass): RankedClass => ({
      loads: loads.filter((load) => load.acceptsReplicas),
      bound: { ...computeFit(this.#slots, extendLayout(layout, role, example)), sharedHosts: 0, machinePairs: 0 },
    });
    return getOrInsert(this.#rankings, `${role} ${name(layout.voters)} ${name(layout.learners)}`, () =>
      this.all.map(rate).sort((a, b) => compareFits(a.bound, b.bound)),
    );
  }
}
