import type { Step } from './register_steps.js';
import { needsAnything, needsSomeValue, noValue } from './register_steps.js';

/*
 * An open write is a write or swap without a response. It may take effect at any time after its invocation,
 * or never. Trying each one at every position would double the search per open write. Three observations keep
 * open writes out of the search unless they are needed to explain a result.
 *
 * 1. An open write only needs to take effect directly before a step whose precondition it establishes and
 *    which would fail without it. Proof: take a linearization that contains an open write w. Because w has no
 *    response, real time allows moving it later or omitting it. If w is last, omit it. If the next step has
 *    no precondition (a set or a delete), it produces the same state without w, so omit w. If the
 *    precondition of the next step x also holds without w, then either x changes the register and w can be
 *    omitted, or it does not and x can move before w. Each change omits or postpones an open write, so the
 *    process terminates, and each remaining open write is directly followed by a step that depends on it. If
 *    x is itself an open swap, the same argument applies to x, so open writes form chains that end in a
 *    completed operation. The argument uses only preconditions and effects, so it also covers deletes (writes
 *    of "no value") and applied swaps (writes with a precondition).
 * 2. A chain never visits a state twice, because the steps in between could be omitted.
 * 3. Open writes with the same precondition and effect differ only in their invocation time, and using the
 *    earliest one is never worse. They therefore form a class, and the search only records how many writes of
 *    each class it has used.
 */

interface OpenClass {
  readonly needs: number;
  readonly leaves: number;
  readonly steps: Step[];
  used: number;
}

/** Classes of open writes, in the order in which they take effect. */
export type Chain = readonly number[];

export class OpenWrites {
  readonly #classes: OpenClass[] = [];
  readonly #byLeaves = new Map<number, number[]>();

  constructor(open: readonly Step[]) {
    const byEffect = new Map<string, OpenClass>();
    for (const step of open) {
      const name = `${step.needs}>${step.leaves}`;
      const known = byEffect.get(name);
      if (known !== undefined) {
        known.steps.push(step);
        continue;
      }
      const added: OpenClass = { needs: step.needs, leaves: step.leaves, steps: [step], used: 0 };
      byEffect.set(name, added);
      const sameLeaves = this.#byLeaves.get(step.leaves);
      if (sameLeaves === undefined) this.#byLeaves.set(step.leaves, [this.#classes.length]);
      else sameLeaves.push(this.#classes.length);
      this.#classes.push(added);
    }
  }

  /**
   * The chains of writes invoked by `time` that lead from `state` to one that satisfies `needs`; at most
   * `limit` of them.
   */
  chainsTo(needs: number, state: number, time: number, limit: number): Chain[] {
    const found: Chain[] = [];
    const search = (target: number, later: readonly number[], passed: readonly number[]): void => {
      for (const index of this.#byLeaves.get(target) ?? []) {
        if (found.length >= limit) return;
        const candidate = this.#classes[index];
        const next = candidate?.steps[candidate.used];
        if (candidate === undefined || next === undefined || next.operation.invokeAt > time) continue;
        const chain = [index, ...later];
        if (candidate.needs === needsAnything || candidate.needs === state) found.push(chain);
        else if (!passed.includes(candidate.needs)) search(candidate.needs, chain, [...passed, candidate.needs]);
      }
    };
    const targets = needs === needsSomeValue ? [...this.#byLeaves.keys()].filter((to) => to !== noValue) : [needs];
    for (const target of targets) search(target, [], [target]);
    return found;
  }

  /** Marks the next write of each class of a chain as used; returns them. */
  use(chain: Chain): Step[] {
    return chain.flatMap((index) => {
      const used = this.#classes[index];
      const step = used?.steps[used.used];
      if (used === undefined || step === undefined) return [];
      used.used++;
      return [step];
    });
  }

  unuse(chain: Chain): void {
    for (const index of chain) {
      const used = this.#classes[index];
      if (used !== undefined) used.used--;
    }
  }

  /** Appends the usage count of each class to a configuration key. */
  appendTo(numbers: number[]): void {
    for (const [index, { used }] of this.#classes.entries()) if (used > 0) numbers.push(index, used);
  }
}
