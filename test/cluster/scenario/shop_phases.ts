import type { Test } from 'tap';
import { SkerryError } from '../../../src/client/index.js';
import { KeyCodec } from '../../../src/client/kv/key_codec.js';
import type { ServerProcess } from '../../../src/tools/local_cluster/server_process.js';
import { runHosted } from '../../tools/cli/support/run_hosted.js';
import { assertMatch } from '../../support/assertions.js';
import { eventually } from '../support.js';
import { countItems, initialStock, stockKey } from './order_service.js';
import { type Scenario, untilHealthy } from './scenario.js';
import { hangMs } from './workers.js';
import { knownLeader } from '../../support/known_leader.js';

/* The phases that concern the order service. */

async function skerry({ cluster }: Scenario, ...args: string[]): Promise<void> {
  const { code, stderr } = await runHosted(['--timeout', String(hangMs), ...args], { env: cluster.environment });
  if (code !== 0) throw new Error(`skerry ${args.join(' ')} exited with ${String(code)}: ${stderr}`);
}

/** A hundred buyers order concurrently, while the store that leads the stock is killed. */
export async function killDuringRush(t: Test, scenario: Scenario): Promise<void> {
  const { cluster, orders } = scenario;
  const before = orders.orderCount;
  const killLeader = async (): Promise<ServerProcess> => {
    await eventually('some orders are placed', () => orders.orderCount > before + 20 || null, hangMs);
    await orders.checkReport(t);
    const leader = await eventually('the client knows the leader of the stock', () => {
      const leaderId = knownLeader(orders.kv.raw, KeyCodec.whole.encode(stockKey));
      return cluster.stores.find(({ ready }) => ready.storeId === leaderId) ?? null;
    });
    await leader.kill('SIGKILL');
    await orders.checkReport(t);
    return leader;
  };
  const [victim] = await Promise.all([killLeader(), orders.placeOrders(100)]);
  await victim.start();
  await untilHealthy(scenario);
}

/** Stops the regular orders and the checkers that follow them, and then exceeds the shop's quota. */
export async function reachQuota(t: Test, scenario: Scenario): Promise<void> {
  const { orders, queue, feed, checkers } = scenario;
  for (const checker of [orders, queue, feed]) checkers.delete(checker);
  await Promise.all([orders.regulars.stop(), queue.stop(), feed.finish(t)]);
  await orders.placeOrders(5);
  await skerry(scenario, 'keyspace', 'limits', 'set', 'shop', '--storage', '1KiB');
  const rejection = await eventually('the quota applies', () =>
    orders.placeOrder(0).then(
      () => null,
      (error: unknown) => error,
    ),
  );
  t.type(rejection, SkerryError);
  assertMatch(t, rejection, { code: 'QUOTA_EXCEEDED' });
  await orders.check(t);
  await queue.discardAll();
  await skerry(scenario, 'keyspace', 'limits', 'set', 'shop', '--storage', 'none');
}

export async function restoreDeletedOrders(t: Test, scenario: Scenario): Promise<void> {
  const { orders, archive } = scenario;
  await using before = await orders.kv.snapshot();
  await orders.kv.deleteRange({ prefix: ['order'] });
  t.equal(await orders.kv.count({ prefix: ['order'] }), 0);
  assertMatch(t, await archive.stop(), { code: 0 }, 'the archiver has run through all phases');
  await skerry(scenario, 'backup', 'restore', '--from', archive.directory, '--at', before.revision, '--as', 'before');
  const restored = await scenario.openTyped('before');
  t.equal(await restored.count({ prefix: ['order'] }), orders.orderCount);
  t.equal(await countItems(restored), initialStock);
}
