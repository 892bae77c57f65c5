import t from 'tap';
import { repeatedLogMs } from '../../../src/base/limits.js';
import { silentLogger } from '../../../src/base/logger.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { StoreWorld } from '../support/store_world.js';

t.test('a snapshot that waits for an overlapping replica is logged once per interval', async (t) => {
  const counts = new Map<string, number>();
  const { info } = Object.getOwnPropertyDescriptors(silentLogger);
  t.teardown(() => void Object.defineProperty(silentLogger, 'info', info));
  silentLogger.info = (_fields, message) => void counts.set(message, (counts.get(message) ?? 0) + 1);
  const world = await StoreWorld.start(2, 1);
  await world.create(world.shard(1, [1]), world.shard(2, [2]));
  await world.changeReplicas([{ role: ReplicaRole.LEARNER, replicaId: 12, storeId: 2 }]);
  await world.clock.advance(5_000);
  const expectCounts = (count: number): void => {
    t.equal(counts.get('a snapshot must wait: its range overlaps another replica'), count);
    t.equal(counts.get('the receiver did not accept a snapshot'), count);
    t.equal(counts.get('rejected an incoming snapshot'), count);
  };
  expectCounts(1);
  await world.clock.advance(repeatedLogMs);
  expectCounts(2);
  await world.close();
});
