import * as fc from 'fast-check';
import t from 'tap';
import type { KeyNode, QueuedWrite } from '../../../src/client/core/router/key_queues.js';
import { KeyQueueEntry, KeyQueues, prepareNodes, sharedChecksMax } from '../../../src/client/core/router/key_queues.js';
import { keyQueueSlots } from '../../../src/client/limits.js';
import { must } from '../../../src/base/assert.js';
import { runSlice } from '../../../src/base/slices.js';

class Write implements QueuedWrite {
  readonly key: Buffer;
  readonly moreKeys: readonly Buffer[];
  readonly isShared = false;
  readonly checksFrom = -1;
  isBlocked = false;
  readonly holder = this;
  keyHash = -1;
  nextKey: KeyNode | null = null;
  previous: KeyNode | null = null;
  following: KeyNode | null = null;
  moreKeyNodes: readonly KeyNode[] | null = null;
  position = 0;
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
  await fc.assert(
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
  await fc.assert(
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
          const sorted = names.toSorted();
          const span = { startKey: Buffer.from(sorted[0] ?? ''), endKey: Buffer.from(`${sorted.at(-1)}\0`) };
          const contains = (key: Buffer): boolean => names.includes(key.toString());
          if (kind === 'enter' ? queues.enter(write) : queues.enterRange(write, span, contains)) begun.add(write);
        }
        for (let next = queues.next(); next !== null; next = queues.next()) begun.add(next);
        return model.every(isInOrder);
      });
    }),
  );
});

t.test('a range and a write examine only each other', (t) => {
  const queues = new KeyQueues<Write>();
  let examined = 0;
  const enterRange = (prefix: string): boolean =>
    queues.enterRange(
      new Write([prefix]),
      { startKey: Buffer.from(`${prefix}/`), endKey: Buffer.from(`${prefix}0`) },
      (key) => {
        examined++;
        return key.toString().startsWith(`${prefix}/`);
      },
    );
  const users = Array.from({ length: 200 }, (_, at) => `user${at}`);
  const enterWrite = (name: string): boolean => queues.enter(new Write([name]));
  t.ok(users.every((user) => enterWrite(`${user}/old`) && !enterRange(user) && !enterWrite(`${user}/new`)));
  t.equal(examined, 2 * users.length);
  // The sorted keys are dropped meanwhile.
  for (let at = 0; at < 3 * keyQueueSlots; at++) {
    const write = new Write([`brief/${at}`]);
    queues.enter(write);
    queues.leave(write);
  }
  t.ok(enterWrite('late/1') && enterRange('brief') && !enterRange('late'));
  t.end();
});

t.test('a write runs exactly when no earlier one conflicts with it, and checks do not conflict', async (t) => {
  const step = fc.record({
    keys: fc.array(fc.nat(3), { minLength: 1, maxLength: 3 }),
    changed: fc.nat(2),
    leaves: fc.nat(12),
    isPrepared: fc.boolean(),
  });
  const property = fc.property(fc.array(step, { minLength: 20, maxLength: 60 }), (steps) => {
    const queues = new KeyQueues<QueuedWrite>();
    const live: { readonly entry: QueuedWrite; readonly keys: number[]; readonly changed: number }[] = [];
    const started = new Set<QueuedWrite>();
    const changesKeyOf = (one: (typeof live)[number], other: typeof one): boolean =>
      one.keys.slice(0, one.changed).some((key) => other.keys.includes(key));
    return steps.every(({ keys, changed, leaves, isPrepared }) => {
      const [key, ...moreKeys] = keys.map((one) => Buffer.of(one));
      const entry = new KeyQueueEntry({ key: must(key, 'a key'), moreKeys });
      entry.checksFrom = changed;
      const prepared = runSlice(prepareNodes(entry), Infinity);
      if (isPrepared && prepared.done === true) entry.prepared = prepared.value;
      live.push({ entry, keys, changed });
      if (queues.enter(entry)) started.add(entry);
      for (const left of live.splice(leaves, 1)) queues.leave(left.entry);
      for (let next = queues.next(); next !== null; next = queues.next()) started.add(next);
      return live.every(
        (one, at) =>
          started.has(one.entry) !== live.slice(0, at).some((old) => changesKeyOf(one, old) || changesKeyOf(old, one)),
      );
    });
  });
  await t.resolves(fc.assert(property, { seed: 1 }));
});

t.test('a check above the limit starts when any running one has finished', (t) => {
  const queues = new KeyQueues<QueuedWrite>();
  const checks = Array.from(
    { length: sharedChecksMax + 2 },
    () => new KeyQueueEntry({ key: Buffer.of(1), moreKeys: [] }),
  );
  for (const check of checks) check.checksFrom = 0;
  t.equal(checks.filter((check) => queues.enter(check)).length, sharedChecksMax);
  for (const [at, finished] of [5, 0].entries()) {
    queues.leave(must(checks[finished], 'a check'));
    t.ok(queues.next() === checks[sharedChecksMax + at]);
    t.equal(queues.next(), null);
  }
  t.end();
});

t.test('the queues keep their order while the table grows and shrinks', (t) => {
  const queues = new KeyQueues<QueuedWrite>();
  const create = (): QueuedWrite[] =>
    Array.from(
      { length: 5 * keyQueueSlots },
      (_, at) => new KeyQueueEntry({ key: Buffer.from(String(at)), moreKeys: [] }),
    );
  const [first, second] = [create(), create()];
  t.ok(first.every((write) => queues.enter(write)));
  t.notOk(second.some((write) => queues.enter(write)));
  const startsNext = (write: QueuedWrite, at: number): boolean => {
    queues.leave(write);
    const next = must(queues.next(), 'the second write');
    queues.leave(next);
    return next === second[at];
  };
  t.ok(first.every(startsNext));
  t.end();
});
