import t from 'tap';
import { overloadMemoryMs, overloadTriesMax, overloadTriesPerSecond } from '../../../src/client/limits.js';
import { OverloadBudgets } from '../../../src/client/core/load/overload_budget.js';
import { FlowWorld } from '../support/flow_world.js';

const rejection = { limit: 'write_delay', retryAfterMs: 500 };

function attempt(budgets: OverloadBudgets, count: number): void {
  for (let i = 0; i < count; i++) budgets.tryAttempt(1, true, 0);
}

/** Returns the budgets after store 1 has had `count` attempts at time 0. */
function triedTimes(count: number): OverloadBudgets {
  const budgets = new OverloadBudgets();
  budgets.recordRejection(1, rejection, 0);
  attempt(budgets, count);
  return budgets;
}

const mayTry = (budgets: OverloadBudgets, nowMs: number): boolean => budgets.tryAttempt(1, false, nowMs) === null;

t.test('a store with an exhausted budget gets no attempts', async (t) => {
  t.equal(mayTry(triedTimes(overloadTriesMax - 1), 0), true);
  t.equal(mayTry(triedTimes(overloadTriesMax), 0), false);
});

t.test('a success earns back a rejected attempt, up to the limit', async (t) => {
  const budgets = triedTimes(overloadTriesMax + 500);
  budgets.recordServed(1);
  t.equal(mayTry(budgets, 0), true);
  for (let i = 0; i < 3 * overloadTriesMax; i++) budgets.recordServed(1);
  attempt(budgets, overloadTriesMax);
  t.equal(mayTry(budgets, 0), false, 'no more was saved up than the bound');
});

t.test('the budget refills over time, so that a store that serves nothing is tried again', async (t) => {
  const budgets = triedTimes(overloadTriesMax);
  t.equal(mayTry(budgets, 500 / overloadTriesPerSecond), false);
  t.equal(mayTry(budgets, 1_000 / overloadTriesPerSecond), true);
  t.equal(mayTry(budgets, 1_000 / overloadTriesPerSecond), false);
});

t.test('a store at three times its capacity gets about twice what it serves, regardless of retries', async (t) => {
  // The store can serve a third of the offered load, and rejected operations are retried.
  const budgets = triedTimes(0);
  let asked = 0;
  let served = 0;
  for (let second = 0; second < 60; second++) {
    budgets.recordRejection(1, rejection, second * 1_000);
    let again = 0;
    for (let i = 0; i < 3_000 + again; i++) {
      if (!mayTry(budgets, second * 1_000)) break;
      asked++;
      if (i % 3 === 0) {
        served++;
        budgets.recordServed(1);
      } else again++;
    }
  }
  t.ok(asked <= 2 * served + overloadTriesMax + 60 * overloadTriesPerSecond, `${asked} asked, ${served} served`);
});

t.test('each overloaded store has separate budgets for reads and writes, until it has recovered', async (t) => {
  const world = new FlowWorld(2);
  const { flow } = world;
  const [write, read] = [world.createRequest(1, { storeId: 1 }), world.createRequest(1, { isWrite: false })];
  const countAttempts = (nowMs: number): number =>
    Array.from({ length: 2 * overloadTriesMax }).filter(() => flow.admitAttempt(write, 1, nowMs) === null).length;
  flow.finishAttempt(write, rejection, 0);
  t.equal(countAttempts(0), overloadTriesMax);
  t.strictSame(flow.admitAttempt(write, 1, 0), rejection);
  t.equal(flow.admitAttempt(read, 1, 0), null);
  t.equal(flow.admitAttempt(write, 2, 0), null);
  flow.finishAttempt(write, rejection, 1_000);
  t.ok(countAttempts(overloadMemoryMs) <= overloadTriesMax);
  t.equal(countAttempts(1_000 + overloadMemoryMs), 2 * overloadTriesMax, 'forgotten');
});
