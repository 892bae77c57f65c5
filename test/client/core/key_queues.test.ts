import fc from 'fast-check';
import t from 'tap';
import type { KeyNode, QueuedWrite } from '../../../src/client/core/router/key_queues.js';
import { KeyQueues } from '../../../src/client/core/router/key_queues.js';
import { must } from '../../../src/base/assert.js';

class Write implements QueuedWrite {
  readonly key: Buffer;
  readonly moreKeys: readonly Buffer[];
  readonly holder = this;
  keyHash = -1;
  nextKey: KeyNode | null = null;
  previous: KeyNode | null = null;
  following: KeyNode | null = null;
  moreKeyNodes: readonly KeyNode[] | null = null;
  blockedQueues = 0;
  readonly names: readonly string[];

  constructor(names: readonly string[]) {
    this.names = names;
    const [key, ...moreKeys] = names.map((name) => Buffer.from(name));
    this.key = must(key, 'a write has a key');
    this.moreKeys = moreKeys;
  }
}

type Step = { kind: 'enter' | 'leave' | 'divide'; pick: number; names: number[] };

t.test('a write starts when no earlier write shares a key, in any order of completion', async () => {
  const step: fc.Arbitrary<Step> = fc.record({
    kind: fc.constantFrom('enter', 'enter', 'leave', 'leave', 'divide'),
    pick: fc.nat(),
    names: fc.array(fc.nat(5), { minLength: 1, maxLength: 4 }),
  });
  fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const queues = new KeyQueues<Write>();
      /** The writes in call order. Parts take the position of their original write. */
      const model: Write[] = [];
      const begun = new Set<Write>();
      const isFirstInQueues = (write: Write): boolean =>
        model.slice(0, model.indexOf(write)).every((earlier) => !earlier.names.some((n) => write.names.includes(n)));
      for (const { kind, pick, names } of steps) {
        const at = pick % Math.max(1, model.length);
        const one = model[at];
        if (kind === 'enter') {
          const write = new Write(names.map(String));
          model.push(write);
          if (queues.enter(write)) begun.add(write);
        } else if (one !== undefined && kind === 'leave') {
          model.splice(at, 1);
          queues.leave(one);
          queues.leave(one);
        } else if (one !== undefined && begun.has(one) && new Set(one.names).size === one.names.length) {
          const groups = [
            one.names.map((_, i) => i).filter((i) => i % 2 === 0),
            one.names.map((_, i) => i).filter((i) => i % 2 === 1),
          ];
          const whole = groups.filter((group) => group.length > 0);
          const parts = whole.map((group) => new Write(group.map((i) => must(one.names[i], 'a key'))));
          queues.divide(one, whole, parts);
          queues.leave(one);
          model.splice(at, 1, ...parts);
          for (const part of parts) begun.add(part);
        }
        for (let next = queues.next(); next !== null; next = queues.next()) begun.add(next);
        if (model.some((write) => begun.has(write) !== isFirstInQueues(write))) return false;
      }
      return true;
    }),
  );
});

t.test('writes to ranges and writes to their keys start in call order, and none is left waiting', async () => {
  const step = fc.record({
    kind: fc.constantFrom('enter', 'enterRange', 'leave'),
    pick: fc.nat(),
    names: fc.array(fc.nat(5).map(String), { minLength: 1, maxLength: 3 }),
  });
  fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
      const queues = new KeyQueues<Write>();
      const model: Write[] = [];
      const [begun, ranges] = [new Set<Write>(), new Set<Write>()];
      const isInOrder = (write: Write, at: number): boolean => {
        const ahead = model.slice(0, at).filter(({ names }) => names.some((name) => write.names.includes(name)));
        if (!begun.has(write)) return ahead.length > 0;
        return ahead.every((earlier) => ranges.has(earlier) && ranges.has(write));
      };
      return steps.every(({ kind, pick, names }) => {
        if (kind === 'leave') for (const one of model.splice(pick % (model.length + 1), 1)) queues.leave(one);
        else {
          const write = new Write(names);
          model.push(write);
          if (kind === 'enterRange') ranges.add(write);
          const contains = (key: Buffer): boolean => names.includes(key.toString());
          if (kind === 'enter' ? queues.enter(write) : queues.enterRange(write, contains)) begun.add(write);
        }
        for (let next = queues.next(); next !== null; next = queues.next()) begun.add(next);
        return model.every(isInOrder);
      });
    }),
  );
});
