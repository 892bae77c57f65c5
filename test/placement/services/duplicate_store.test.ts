import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { PlacementService } from '../../../src/net/gen/skerry/v1/placement.js';
import {
  DescribeStoreResponse,
  type PlacementRecoveryServer,
  PlacementRecoveryService,
} from '../../../src/net/gen/skerry/v1/placement_recovery.js';
import { placementCallTimeoutMs } from '../../../src/base/limits.js';
import { assertMatch } from '../../support/assertions.js';
import { startWholeCluster } from '../support/whole_cluster.js';

/** Starts a cluster. `register` registers the directory of its first store, and returns the error. */
async function start(t: Test) {
  const { clock, cluster, runtime, dial, store, member } = await startWholeCluster(t, { stores: 3, placements: 1 });
  const limits = { timeoutMs: placementCallTimeoutMs };
  const original = store(0);
  const described = dial(original.name).unary(PlacementRecoveryService.describeStore, { withCatalog: false }, limits);
  const description = must((await clock.resolve(described)).store, 'a description');
  const register = async (address: string) => {
    const request = { ...description, supportedVersions, address };
    return (await clock.resolve(dial(member(0).name).unary(PlacementService.registerStore, request, limits))).error;
  };
  /** Replaces the original with a process that listens at its address and describes itself differently. */
  const replace = (change: Partial<typeof description>): void => {
    original.kill();
    const implementation: Pick<PlacementRecoveryServer, 'describeStore'> = {
      describeStore: (_call, respond) =>
        respond(null, DescribeStoreResponse.create({ store: { ...description, ...change } })),
    };
    const definition = { describeStore: PlacementRecoveryService.describeStore };
    cluster.net.rpc.listen(original.name, runtime, [{ definition, implementation }]);
  };
  return { original, register, replace };
}

t.test('a copy of a directory cannot register while the original runs', async (t) => {
  const { original, register } = await start(t);
  assertMatch(t, await register('copy:1'), {
    message: /is already running at store-1:1/,
    detail: { value: { reason: 'DIRECTORY_DUPLICATED' } },
  });
  t.equal(await register(original.name), undefined, 'the original can register again');
});

for (const fault of ['kill', 'powerCut', 'pause'] as const) {
  t.test(`a store can register another address immediately after ${fault}()`, async (t) => {
    const { original, register } = await start(t);
    original[fault]();
    t.equal(await register('moved:1'), undefined);
  });
}

for (const [name, change] of [
  ['itself', { address: 'moved:1' }],
  ['another store', { directoryId: 'other' }],
] as const) {
  t.test(`a store can register another address if its old one leads to ${name}`, async (t) => {
    const { register, replace } = await start(t);
    replace(change);
    t.equal(await register('moved:1'), undefined);
  });
}
