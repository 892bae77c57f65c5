import fc from 'fast-check';
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { DelayWindow } from '../../../src/model/delay_window.js';
import { ClientAdmission } from '../../../src/client/core/load/client_admission.js';
import { waitingOpBytes } from '../../../src/client/limits.js';

interface Item {
  readonly bytes: number;
  admitted: boolean;
  parked: boolean;
  deferred: boolean;
  done: boolean;
}

const windowOf = (ops: number): DelayWindow =>
  new DelayWindow({ targetMs: 1, intervalMs: 1, opsMin: ops, opsFirst: ops, opsMax: ops, growthOps: 1 });
const item = (bytes: number): Item => ({ bytes, admitted: false, parked: false, deferred: false, done: false });
/** The queue capacity in bytes for this many one-byte items. */
const capacityFor = (items: number): number => items * (waitingOpBytes + 1);

t.test('when the window is full, operations queue in order, and are rejected above the queue limit', async (t) => {
  const admission = new ClientAdmission<Item>(windowOf(2), 1_000, capacityFor(2));
  const items = [item(1), item(1), item(1), item(1), item(1)];
  t.strictSame(
    items.map((i) => admission.enter(i)),
    ['admitted', 'admitted', 'waiting', 'waiting', 'refused'],
  );
  t.equal(admission.next(), null);
  const [first] = items;
  if (first !== undefined) {
    first.done = true;
    admission.leave(first);
  }
  t.equal(admission.next(), items[2]);
  t.equal(admission.next(), null);
  t.equal(admission.waiting, 1);
});

t.test('bytes are limited too, but an oversized item is admitted alone', async (t) => {
  const admission = new ClientAdmission<Item>(windowOf(10), 100, capacityFor(10));
  const large = item(500);
  t.equal(admission.enter(large), 'admitted');
  t.equal(admission.enter(item(1)), 'waiting');
  large.done = true;
  admission.leave(large);
  t.equal(admission.next()?.bytes, 1);
  t.equal(admission.enter(item(99)), 'admitted');
  t.equal(admission.enter(item(1)), 'waiting');
});

t.test('an item that finishes while queued frees its capacity', async (t) => {
  const admission = new ClientAdmission<Item>(windowOf(1), 100, capacityFor(5));
  const [running, cancelled, next] = [item(1), item(1), item(1)];
  for (const i of [running, cancelled, next]) admission.enter(i);
  cancelled.done = true;
  admission.leave(cancelled);
  t.equal(admission.waiting, 1);
  running.done = true;
  admission.leave(running);
  t.equal(admission.next(), next);
});

t.test('operations that are not at a store leave the window, and are bounded by its maximum size', async (t) => {
  const window = new DelayWindow({ targetMs: 1, intervalMs: 1, opsMin: 1, opsFirst: 1, opsMax: 3, growthOps: 1 });
  const admission = new ClientAdmission<Item>(window, 1_000, capacityFor(10));
  const [a, b, c, d] = [item(1), item(1), item(1), item(1)];
  for (const i of [a, b, c, d]) admission.enter(i);
  t.equal(admission.next(), null);
  admission.park(a);
  t.equal(admission.next(), b);
  t.equal(admission.next(), null, 'the window is full again');
  admission.park(b);
  admission.park(b);
  t.equal(admission.next(), c);
  admission.park(c);
  t.equal(admission.inFlight, 3);
  t.equal(admission.next(), null, 'three are in flight: no more, wherever they are');
  admission.unpark(a);
  t.equal(window.ops, 1);
  for (const i of [a, b]) {
    i.done = true;
    admission.leave(i);
  }
  t.equal(admission.inFlight, 1);
  t.equal(admission.inFlightBytes, 1);
  t.equal(admission.next(), d);
});

t.test('counts and limits hold for any sequence of operations', async () => {
  fc.assert(
    fc.property(fc.array(fc.tuple(fc.boolean(), fc.nat(60)), { maxLength: 300 }), (steps) => {
      const admission = new ClientAdmission<Item>(windowOf(5), 100, capacityFor(20));
      const known: Item[] = [];
      for (const [enters, n] of steps) {
        if (enters) {
          const one = item(n);
          if (admission.enter(one) !== 'refused') known.push(one);
        } else if (known.length > 0) {
          const [one] = known.splice(n % known.length, 1);
          if (one === undefined) return false;
          one.done = true;
          admission.leave(one);
          while (admission.next() !== null);
        }
        const running = known.filter((i) => i.admitted);
        const bytes = running.reduce((sum, i) => sum + i.bytes, 0);
        if (running.length > 5 || bytes > 100) return false;
        if (admission.inFlight !== running.length || admission.inFlightBytes !== bytes) return false;
        if (admission.waiting !== known.length - running.length) return false;
      }
      return true;
    }),
  );
});

t.test('a deferred item frees its slot, and returns ahead of the queue although parked items fill it', async (t) => {
  const admission = new ClientAdmission<Item>(windowOf(1), 1_000, capacityFor(2));
  const [deferred, parked, queued] = [item(1), item(1), item(1)];
  admission.enter(deferred);
  t.ok(admission.defer(deferred));
  t.equal(admission.enter(parked), 'admitted');
  t.equal(admission.enter(queued), 'waiting');
  t.notOk(admission.defer(parked), 'the deferred item counts towards the limit of the queue');
  admission.resume(deferred);
  t.equal(admission.nextResumed(), null, 'the window is full');
  admission.park(parked);
  t.equal(admission.nextResumed(), deferred);
  for (const one of [deferred, parked]) admission.leave(one);
  t.equal(admission.next(), queued);
  t.equal(admission.deferred, 0);
});

t.test('the queue does not retain an operation that has left it, because it may have a large result', async (t) => {
  const admission = new ClientAdmission<Item>(windowOf(1), 100, capacityFor(10));
  const first = item(1);
  admission.enter(first);
  admission.enter(item(1));
  admission.enter(item(1));
  admission.leave(first);
  const second = new WeakRef(must(admission.next(), 'the second item'));
  // A weak reference keeps its target until the end of the current job.
  await setImmediate();
  setFlagsFromString('--expose-gc');
  (runInNewContext('gc') as () => void)();
  t.equal(second.deref(), undefined);
  t.equal(admission.waiting, 1);
});
