import t from 'tap';
import { operatorFailuresMin, operatorFailureWindowMs, stepOverdueMs } from '../../placement/limits.js';
import { newOperator, type OperatorPlan, type OperatorState, transition } from '../../placement/operators/operator.js';
import { OperatorTable } from '../../placement/operators/operator_table.js';
import { findFailingOperators } from '../../placement/reports/operator_issues.js';
import { must } from '../../src/base/assert.js';
import { startWholeCluster } from './support/whole_cluster.js';
import { furtherTest } from '../support/rounds.js';

furtherTest(t, 'health names an operator whose step makes no progress, until it does', async (t) => {
  const { clock, cluster, admin } = await startWholeCluster(t, { stores: 4, placements: 1 }, { splitKeys: [] });
  const { shardId, replicas } = must(cluster.shards()[0], 'a shard');
  const free = must(
    cluster.stores.find(({ storeId }) => replicas.every((r) => r.storeId !== storeId)),
    'a store without the shard',
  );
  const arriving = must(free.store, 'a running store').replicas;
  const acceptSnapshot = arriving.acceptSnapshot.bind(arriving);
  arriving.acceptSnapshot = () => false;
  const fromStoreId = must(replicas[0], 'a replica').storeId;
  await admin((one) => one.moveReplica({ shardId, fromStoreId, toStoreId: free.storeId, wait: false }));
  const findingsAfter = async (ms: number): Promise<string> => {
    await clock.advance(ms);
    return (await admin((one) => one.clusterStatus())).findings.join('\n');
  };
  t.equal(await findingsAfter(stepOverdueMs - 5_000), '');
  t.match(
    await findingsAfter(10_000),
    /^operator \d+ \(move-replica\) of shard \d+ has been at the step ".+" for \d+ s$/,
  );
  arriving.acceptSnapshot = acceptSnapshot;
  t.equal(await findingsAfter(30_000), '');
});

t.test('health warns of a change that keeps failing, until it succeeds or is no longer tried', async (t) => {
  const table = new OperatorTable();
  const plan: OperatorPlan = { shardId: 7, kind: 'balance-replica', source: 'scheduler', steps: [], reason: '' };
  const finish = (state: OperatorState, reason: string, times: number, change: Partial<OperatorPlan> = {}): void => {
    for (let i = 0; i < times; i++) {
      const operator = newOperator(table.history().length + 1, { ...plan, ...change }, 0);
      transition(operator, state, reason, 0);
      table.remember(operator, 0);
    }
  };
  const warnings = (nowMs = 0, exists = true): string[] =>
    findFailingOperators(table, nowMs, () => exists).map(({ problem }) => problem);
  finish('canceled', 'canceled by an administrator', operatorFailuresMin);
  finish('replaced', 'the shard has changed', operatorFailuresMin);
  finish('timeout', 'late', operatorFailuresMin - 1);
  finish('success', '', 1, { kind: 'balance-leader' });
  t.strictSame(warnings(), []);
  finish('canceled', 'rejected by store 2: no', 1);
  t.strictSame(warnings(), [`balance-replica of shard 7 has failed 3 times in a row: rejected by store 2: no`]);
  t.strictSame(warnings(operatorFailureWindowMs + 1), []);
  t.strictSame(warnings(0, false), []);
  finish('success', '', 1);
  t.strictSame(warnings(), []);
});
