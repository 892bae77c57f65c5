import t from 'tap';
import { OutstandingOperations } from '../../../src/client/core/connections/outstanding.js';
import { outstandingSlotsMax, slotUsesMax } from '../../../src/client/limits.js';

t.test('the ids of a slot start again, and a late response matches no other operation', async (t) => {
  const outstanding = new OutstandingOperations(3);
  const ids: number[] = [];
  for (let use = 0; use < 5; use++) {
    const operation = { use };
    const id = outstanding.nextId;
    outstanding.put(operation);
    t.equal(outstanding.take(ids.at(-1) ?? 0), null);
    t.equal(outstanding.take(id), operation);
    ids.push(id);
  }
  t.strictSame(
    ids.map((id) => id / outstandingSlotsMax),
    [1, 2, 3, 1, 2],
  );
  t.ok(Number.isSafeInteger(slotUsesMax * outstandingSlotsMax + (outstandingSlotsMax - 1)), 'the highest id fits');
});
