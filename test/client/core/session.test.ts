import * as fc from 'fast-check';
import t from 'tap';
import { Session } from '../../../src/client/core/router/session.js';
import type { SequencedWrite } from '../../../src/client/core/router/session.js';
import { assertThrows } from '../../support/assertions.js';

const noneGivenUp = (): void => {
  throw new Error('no write was given up');
};

function write(session: Session): SequencedWrite {
  const made: SequencedWrite = { sequence: 0, partOf: [], node: null, moreNodes: null, isAbandoned: false };
  session.number(made);
  return made;
}

t.test('sequence numbers are consecutive and unique', async (t) => {
  const session = new Session(noneGivenUp);
  const first = write(session);
  t.equal(first.sequence, 1);
  t.equal(write(session).sequence, 2);
  assertThrows(t, () => session.number(first), { name: 'AssertionError' });
});

t.test('the low watermark of a shard is its smallest outstanding sequence number, or else the next one', async (t) => {
  const session = new Session(noneGivenUp);
  const [a, b, c] = [write(session), write(session), write(session)];
  session.assignToShard(a, 10);
  session.assignToShard(b, 20);
  session.assignToShard(c, 10);
  t.equal(session.ackedBelow(10), 1);
  t.equal(session.ackedBelow(20), 2);
  t.equal(session.ackedBelow(30), 4);
  session.remove(a);
  session.remove(a);
  t.equal(session.ackedBelow(10), 3, 'a write of another shard does not hold it back');
});

t.test('a write that is waiting for a retry holds back the watermark', async (t) => {
  const session = new Session(noneGivenUp);
  const waiting = write(session);
  session.assignToShard(waiting, 10);
  for (let i = 0; i < 100; i++) {
    const quick = write(session);
    session.assignToShard(quick, 10);
    session.remove(quick);
  }
  t.equal(session.ackedBelow(10), waiting.sequence);
});

t.test('after a split the watermarks follow the keys', async (t) => {
  const session = new Session(noneGivenUp);
  const [left, right] = [write(session), write(session)];
  session.assignToShard(left, 10);
  session.assignToShard(right, 10);
  const displaced = session.unassign([10]);
  t.strictSame(
    displaced.map((w) => w.sequence),
    [1, 2],
  );
  session.assignToShard(right, 11);
  session.assignToShard(left, 10);
  t.equal(session.ackedBelow(10), 1);
  t.equal(session.ackedBelow(11), 2);
});

t.test('a write with an unknown shard is reassigned on every range change', async (t) => {
  const session = new Session(noneGivenUp);
  const unrouted = write(session);
  session.assignToShards(unrouted, [null]);
  t.equal(session.ackedBelow(10), 2, 'it holds no known shard back');
  t.strictSame(session.unassign([]), [unrouted]);
  session.assignToShard(unrouted, 10);
  t.strictSame(session.unassign([]), []);
  t.equal(session.ackedBelow(10), 1);
});

t.test('a write with keys in several shards holds each of them back', async (t) => {
  const session = new Session(noneGivenUp);
  const wide = write(session);
  session.assignToShards(wide, [10, 20, 10, null]);
  write(session);
  t.strictSame([session.ackedBelow(10), session.ackedBelow(20), session.ackedBelow(30)], [1, 1, 3]);
  session.remove(wide);
  t.strictSame([session.ackedBelow(10), session.ackedBelow(20)], [3, 3]);
  t.strictSame(session.unassign([]), []);
});

t.test('an abandoned write finishes once the watermark of its current shard has passed it', async (t) => {
  const over: number[] = [];
  const session = new Session(({ sequence }) => over.push(sequence));
  const [first, second, third, other] = [write(session), write(session), write(session), write(session)];
  for (const one of [first, second, third]) session.assignToShard(one, 10);
  session.assignToShard(other, 20);
  session.abandon(other);
  t.strictSame(over, [4], 'nothing older holds its shard back');
  session.abandon(second);
  session.abandon(third);
  t.strictSame([over, session.ackedBelow(10)], [[4], 1]);
  // The shard splits. The first two writes are on the left, and the third is on the right, where nothing
  // blocks it.
  for (const one of session.unassign([10])) session.assignToShards(one, [one === third ? 11 : 10]);
  t.strictSame(over, [4, 3]);
  session.remove(first);
  t.strictSame([over, session.ackedBelow(10)], [[4, 3, 2], 5]);
});

t.test('a part holds the watermark at the sequence number of its original, until it is abandoned', async (t) => {
  const over: number[] = [];
  const session = new Session(({ sequence }) => over.push(sequence));
  const [whole, between, part] = [write(session), write(session), write(session)];
  session.assignToShards(whole, [10, 20]);
  part.partOf = [whole.sequence];
  session.assignToShard(part, 10);
  session.assignToShard(between, 10);
  session.remove(whole);
  t.strictSame([session.ackedBelow(10), session.ackedBelow(20)], [1, 4]);
  session.abandon(part);
  t.strictSame([over, session.ackedBelow(10)], [[], 2], 'it can still take effect');
  session.remove(between);
  t.strictSame([over, session.ackedBelow(10)], [[3], 4]);
});

t.test('a write holds back the watermark throughout its reassignment', async (t) => {
  const over: number[] = [];
  const session = new Session(({ sequence }) => over.push(sequence));
  const [first, second] = [write(session), write(session)];
  for (const one of [first, second]) session.assignToShard(one, 10);
  session.abandon(second);
  session.assignToShard(first, 10);
  session.assignToShards(first, [10]);
  t.strictSame(over, []);
  session.remove(first);
  t.strictSame(over, [2]);
});

type Step = { kind: 'begin' | 'move' | 'end'; pick: number; shard: number };

t.test('watermarks match a reference model for any sequence of operations', async () => {
  const step: fc.Arbitrary<Step> = fc.record({
    kind: fc.constantFrom('begin', 'begin', 'move', 'end'),
    pick: fc.nat(),
    shard: fc.integer({ min: 1, max: 4 }),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const session = new Session(noneGivenUp);
      const model = new Map<SequencedWrite, number>();
      let next = 1;
      for (const { kind, pick, shard } of steps) {
        const outstanding = [...model.keys()];
        const one = outstanding[pick % Math.max(1, outstanding.length)];
        if (kind === 'begin') {
          const begun = write(session);
          next++;
          session.assignToShard(begun, shard);
          model.set(begun, shard);
        } else if (one !== undefined && kind === 'move') {
          session.assignToShard(one, shard);
          model.set(one, shard);
        } else if (one !== undefined) {
          session.remove(one);
          model.delete(one);
        }
        for (let s = 1; s <= 4; s++) {
          const inShard = [...model].filter(([, where]) => where === s).map(([w]) => w.sequence);
          if (session.ackedBelow(s) !== Math.min(next, ...inShard)) return false;
        }
      }
      return true;
    }),
  );
});
