import * as fc from 'fast-check';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { KeyQueueEntry, KeyQueues, type QueuedWrite } from '../../../src/client/core/router/key_queues.js';

function toKey(number: number): Buffer {
  return Buffer.of(number >>> 8, number & 255);
}

/** A write to some numbered keys, or to the range from `start` up to `end` without the released keys. */
class Write {
  readonly entry: QueuedWrite;
  readonly keys: readonly number[];
  readonly start: number;
  end: number;
  readonly released = new Set<number>();

  constructor({ keys = [], start = 0, end = 0 }: Partial<Pick<Write, 'keys' | 'start' | 'end'>>, origin?: Write) {
    [this.keys, this.start, this.end] = [keys, start, end];
    const [key = toKey(start), ...moreKeys] = keys.map(toKey);
    this.entry = new KeyQueueEntry({ key, moreKeys, splitFrom: origin?.entry ?? null });
  }

  has(key: number): boolean {
    return this.keys.includes(key) || (key >= this.start && key < this.end && !this.released.has(key));
  }

  conflictsWith(other: Write): boolean {
    return this.keys.some((key) => other.has(key)) || other.keys.some((key) => this.has(key));
  }
}

class Queues extends KeyQueues<QueuedWrite> {
  readonly started = new Set<QueuedWrite>();
  /** The calls of the ranges' filters. */
  examined = 0;

  add(write: Write): Write {
    const span = { startKey: toKey(write.start), endKey: toKey(write.end) };
    const contains = (key: Buffer): boolean => {
      this.examined++;
      return write.has(key.readUInt16BE());
    };
    const { entry, keys } = write;
    if (keys.length > 0 ? this.enter(entry) : this.enterRange(entry, span, contains)) this.started.add(entry);
    return write;
  }

  startNext(): QueuedWrite[] {
    const entries: QueuedWrite[] = [];
    for (let next = this.next(); next !== null; next = this.next()) entries.push(next);
    for (const entry of entries) this.started.add(entry);
    return entries;
  }
}

t.test('a write starts exactly when no earlier one conflicts, also after splits, releases and divisions', async (t) => {
  const step = fc.record({
    kind: fc.constantFrom('keys', 'keys', 'range', 'range', 'leave', 'leave', 'change', 'change'),
    pick: fc.nat(),
    keys: fc.uniqueArray(fc.nat(11), { minLength: 1, maxLength: 3 }),
  });
  const property = fc.property(fc.array(step, { maxLength: 150, size: 'max' }), (steps) => {
    const queues = new Queues();
    const model: Write[] = [];
    const change = (write: Write, at: number, key: number): void => {
      const hasStarted = queues.started.has(write.entry);
      if (write.keys.length > 1 && hasStarted) {
        const parts = write.keys.map((one) => new Write({ keys: [one] }));
        const entries = parts.map(({ entry }) => entry);
        queues.divide(
          write.entry,
          parts.map((_, index) => [index]),
          entries,
        );
        queues.leave(write.entry);
        for (const entry of entries) queues.started.add(entry);
        model.splice(at, 1, ...parts);
      } else if (write.keys.length === 0 && hasStarted && key % 2 === 0) {
        write.released.add(key);
        queues.narrowRange(write.entry);
      } else if (write.released.size === 0 && key > write.start && key < write.end) {
        const rest = new Write({ start: key, end: write.end }, write);
        write.end = key;
        model.splice(at, 0, queues.add(rest));
      }
    };
    return steps.every(({ kind, pick, keys }) => {
      const at = pick % Math.max(1, model.length);
      const one = model[at];
      if (kind === 'keys') model.push(queues.add(new Write({ keys })));
      else if (kind === 'range')
        model.push(queues.add(new Write({ start: Math.min(...keys), end: Math.max(...keys) + 1 })));
      else if (kind === 'leave') for (const { entry } of model.splice(at, 1)) queues.leave(entry);
      else if (one !== undefined) change(one, at, must(keys[0], 'a key'));
      queues.startNext();
      return model.every(
        (write, index) =>
          queues.started.has(write.entry) !== model.slice(0, index).some((old) => old.conflictsWith(write)),
      );
    });
  });
  await t.resolves(fc.assert(property, { seed: 146, numRuns: 200 }));
});

const count = 1_000;
const times = (create: (at: number) => Write[]): Write[] => Array.from({ length: count }, (_, at) => create(at)).flat();
const whole = (): Write => new Write({ end: 2 * count });
const put = (key: number): Write => new Write({ keys: [key] });
const loads: Record<string, () => Write[]> = {
  'writes, deletions and writes': () => [
    ...times((at) => [put(at)]),
    ...times(() => [whole()]),
    ...times((at) => [put(at)]),
  ],
  'alternating calls': () => times((at) => [whole(), put(at)]),
  'a hot key': () => [...times(() => [put(1)]), ...times(() => [whole()])],
  'a sliding range': () => times((at) => [new Write({ start: at, end: at + count }), put(at + count / 2)]),
  'one large write': () => [
    ...times((at) => [new Write({ start: at, end: at + 1 })]),
    new Write({ keys: Array.from({ length: count }, (_, at) => at) }),
  ],
};

for (const [name, createLoad] of Object.entries(loads)) {
  for (const order of ['shift', 'pop'] as const) {
    t.test(`overlapping ranges do not examine every pair: ${name}, finishing by ${order}()`, (t) => {
      const queues = new Queues();
      const writes = createLoad().map((write) => queues.add(write));
      const running = [...queues.started];
      for (let entry = running[order](); entry !== undefined; entry = running[order]()) {
        queues.leave(entry);
        running.push(...queues.startNext());
      }
      t.equal(queues.started.size, writes.length);
      t.ok(queues.examined < 2 * writes.length * Math.log2(writes.length), `${queues.examined} examinations`);
      t.end();
    });
  }
}
