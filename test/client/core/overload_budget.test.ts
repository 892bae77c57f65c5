import t from 'tap';
import { overloadMemoryMs, overloadTriesMax, overloadTriesPerSecond } from '../../../src/client/limits.js';
import { OverloadBudget, OverloadBudgets } from '../../../src/client/core/load/overload_budget.js';

const rejection = { limit: 'write_delay', retryAfterMs: 500 };

/** Returns a budget after `count` attempts at time 0. */
function triedTimes(count: number): OverloadBudget {
  const budget = new OverloadBudget(rejection, 0);
  for (let i = 0; i < count; i++) budget.recordAttempt();
  return budget;
}

t.test('a store with an exhausted budget gets no attempts', async (t) => {
  t.equal(triedTimes(overloadTriesMax - 1).mayTry(0), true);
  t.equal(triedTimes(overloadTriesMax).mayTry(0), false);
});

t.test('a success earns back a rejected attempt, up to the limit', async (t) => {
  const budget = triedTimes(overloadTriesMax + 500);
  budget.recordServed();
  t.equal(budget.mayTry(0), true);
  for (let i = 0; i < 3 * overloadTriesMax; i++) budget.recordServed();
  for (let i = 0; i < overloadTriesMax; i++) budget.recordAttempt();
  t.equal(budget.mayTry(0), false, 'no more was saved up than the bound');
});

t.test('the budget refills over time, so that a store that serves nothing is tried again', async (t) => {
  const budget = triedTimes(overloadTriesMax);
  t.equal(budget.mayTry(500 / overloadTriesPerSecond), false);
  t.equal(budget.mayTry(1_000 / overloadTriesPerSecond), true);
  budget.recordAttempt();
  t.equal(budget.mayTry(1_000 / overloadTriesPerSecond), false);
});

t.test('a store at three times its capacity gets about twice what it serves, regardless of retries', async (t) => {
  // The store can serve a third of the offered load, and rejected operations are retried.
  const budget = new OverloadBudget(rejection, 0);
  let asked = 0;
  let served = 0;
  for (let second = 0; second < 60; second++) {
    let again = 0;
    for (let i = 0; i < 3_000 + again; i++) {
      if (!budget.mayTry(second * 1_000)) break;
      asked++;
      budget.recordAttempt();
      if (i % 3 === 0) {
        served++;
        budget.recordServed();
      } else again++;
    }
  }
  t.ok(asked <= 2 * served + overloadTriesMax + 60 * overloadTriesPerSecond, `${asked} asked, ${served} served`);
});

t.test('each overloaded store has separate budgets for reads and writes', async (t) => {
  const budgets = new OverloadBudgets();
  budgets.recordRejection(1, true, rejection, 0);
  for (let i = 0; i < overloadTriesMax; i++) budgets.find(1, true, 0)?.recordAttempt();
  t.equal(budgets.find(1, true, 0)?.mayTry(0), false);
  t.strictSame(budgets.find(1, true, 0)?.last, rejection);
  t.equal(budgets.find(1, false, 0), undefined);
  t.equal(budgets.find(2, true, 0), undefined);
  budgets.recordRejection(1, true, rejection, 1_000);
  t.not(budgets.find(1, true, overloadMemoryMs), undefined);
  t.equal(budgets.find(1, true, 1_000 + overloadMemoryMs), undefined, 'forgotten');
});
