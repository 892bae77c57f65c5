import t from 'tap';
import { type PendingEntry, ProposalWaiters } from '../../../src/consensus/host/replica/proposal_waiters.js';

function entry(index: number, term: number): PendingEntry<unknown> {
  return {
    index,
    term,
    commands: [],
    callbacks: [],
    bytes: 0,
    deadlineTick: 0,
    proposedMs: 0,
    syncedMs: -1,
    committedMs: -1,
    appliedMs: -1,
    engineMs: 0,
  };
}

/** Removes the entries that wait at an index and returns their terms. */
function takeTerms(waiters: ProposalWaiters<unknown>, index: number): number[] {
  const found: number[] = [];
  for (let e = waiters.take(index); e !== null; e = waiters.take(index)) found.push(e.term);
  return found;
}

t.test('an index can hold entries of several terms, and take() returns all of them', async (t) => {
  const waiters = new ProposalWaiters();
  waiters.add(entry(10, 3));
  waiters.add(entry(11, 3));
  waiters.add(entry(10, 5));
  t.equal(waiters.find(10, 5)?.term, 5);
  t.equal(waiters.find(10, 4), null);
  t.strictSame(takeTerms(waiters, 10), [3, 5]);
  t.equal(waiters.take(10), null);
  t.strictSame(takeTerms(waiters, 11), [3]);
  t.equal(waiters.size, 0);
});

t.test('a deadline applies only to entries proposed before leadership was lost', async (t) => {
  const waiters = new ProposalWaiters();
  waiters.add(entry(10, 3));
  waiters.leadershipLost(100);
  waiters.add(entry(10, 5));
  waiters.add(entry(11, 5));
  t.strictSame(waiters.takeExpired(99), []);
  t.strictSame(
    waiters.takeExpired(100).map((e) => [e.index, e.term]),
    [[10, 3]],
  );
  t.equal(waiters.find(10, 3), null);
  t.equal(waiters.find(10, 5)?.term, 5);
  waiters.leadershipLost(200);
  waiters.leadershipLost(300);
  t.equal(waiters.takeExpired(200).length, 2, 'losing it again does not prolong the wait');
  t.equal(waiters.size, 0);
});

t.test('later deadlines are kept when earlier ones pass', async (t) => {
  const waiters = new ProposalWaiters();
  waiters.add(entry(10, 3));
  waiters.leadershipLost(100);
  waiters.add(entry(11, 5));
  waiters.leadershipLost(150);
  t.equal(waiters.takeExpired(120).length, 1);
  t.equal(waiters.takeExpired(149).length, 0);
  t.equal(waiters.takeExpired(150).length, 1);
});

t.test('takeThrough() removes all entries up to a snapshot’s index', async (t) => {
  const waiters = new ProposalWaiters();
  for (const [index, term] of [
    [10, 3],
    [11, 3],
    [11, 4],
    [12, 4],
  ] as const) {
    waiters.add(entry(index, term));
  }
  t.strictSame(
    waiters.takeThrough(11).map((e) => [e.index, e.term]),
    [
      [10, 3],
      [11, 3],
      [11, 4],
    ],
  );
  t.strictSame(
    waiters.takeAll().map((e) => e.index),
    [12],
  );
});
