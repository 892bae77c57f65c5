import t from 'tap';
import { findAnomaly, type Transaction } from './list_append.js';

type Lists = Readonly<Record<string, readonly number[]>>;

function transaction(
  name: string,
  [beganMs, endedMs]: readonly [number, number],
  reads: Lists,
  appends: Readonly<Record<string, number>> = {},
): Transaction {
  return { name, beganMs, endedMs, reads: new Map(Object.entries(reads)), appends: new Map(Object.entries(appends)) };
}

const check = (final: Lists, ...transactions: Transaction[]): string | null =>
  findAnomaly(transactions, new Map(Object.entries(final)));

t.test('serializable histories pass, however their transactions overlap', async (t) => {
  const first = transaction('first', [0, 10], { x: [] }, { x: 1, y: 2 });
  const second = transaction('second', [5, 15], { x: [1], y: [2] }, { y: 3 });
  const reader = transaction('reader', [0, 20], { x: [1], y: [2] });
  const lost = transaction('lost', [0, Infinity], { x: [1] }, { x: 4, y: 5 });
  t.equal(check({ x: [1], y: [2, 3] }, first, second, reader, lost), null);
});

t.test('each anomaly is found', async (t) => {
  const blind = (name: string, ms: readonly [number, number], appends: Readonly<Record<string, number>>): Transaction =>
    transaction(name, ms, {}, appends);
  t.match(check({ x: [1], y: [] }, blind('half', [0, 1], { x: 1, y: 2 })), /of which 1 are there/);
  t.match(check({ x: [1], y: [] }, blind('half', [0, Infinity], { x: 1, y: 2 })), /of which 1 are there/);
  t.match(check({ x: [] }, blind('lost update', [0, 1], { x: 1 })), /of which 0 are there/);
  t.match(check({ x: [7] }), /had no effect/);
  t.match(check({ x: [1, 1] }, blind('twice', [0, 1], { x: 1 })), /twice/);
  t.match(
    check({ x: [1] }, blind('a', [0, 1], { x: 1 }), transaction('dirty', [0, 9], { x: [2] })),
    /never was a state/,
  );
  t.match(
    check(
      { x: [1], y: [2] },
      transaction('a', [0, 9], { x: [], y: [] }, { x: 1 }),
      transaction('b', [0, 9], { x: [], y: [] }, { y: 2 }),
    ),
    /no order explains it: .*rw/,
    'write skew',
  );
  t.match(
    check({ x: [1], y: [2] }, blind('a', [0, 9], { x: 1, y: 2 }), transaction('half seen', [0, 9], { x: [1], y: [] })),
    /no order explains it/,
    'read skew',
  );
  t.match(
    check({ x: [1] }, blind('a', [0, 5], { x: 1 }), transaction('stale', [6, 7], { x: [] })),
    /no order explains it: .*rt/,
    'a read that is out of date',
  );
});
