import t from 'tap';
import { silentLogger } from '../../../src/base/logger.js';
import { clusterMismatch, failedPrecondition, type TypedError } from '../../../src/model/wire_errors.js';
import { MemberList } from '../../../src/gen/skerry/v1/members.js';
import { RegisterStoreRequest } from '../../../src/gen/skerry/v1/placement.js';
import { addressTakenRetryMs } from '../../../store/limits.js';
import { PlacementCalls } from '../../../store/placement/placement_calls.js';
import { type PlacementRejection, Registration } from '../../../store/placement/registration.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';

interface World {
  readonly clock: VirtualClock;
  readonly registration: Registration;
  readonly members: PlacementCalls;
  /** The addresses that the store registered. */
  readonly reported: readonly string[];
  readonly rejections: readonly PlacementRejection[];
}

/** A store at s:1 whose registrations fail with these errors and then succeed. */
function worldOf(errors: readonly TypedError[], clusterVersion = { active: 13, required: 13 }, clusterId = 0): World {
  const clock = new VirtualClock();
  const runtime = new VirtualRuntime(clock, 1);
  const members = new PlacementCalls(['p:1'], runtime);
  const reported: string[] = [];
  const rejections: PlacementRejection[] = [];
  const registration = new Registration({
    runtime,
    logger: silentLogger,
    members,
    connector: {
      bootstrap: () => Promise.resolve({ error: undefined, clusterId: 7, clusterVersion }),
      registerStore: (_member, { address, clusterId }) => {
        reported.push(address);
        return Promise.resolve({ error: errors[reported.length - 1], clusterId, storeId: 3 });
      },
    },
    store: () => RegisterStoreRequest.create({ address: 's:1', clusterId }),
    onRejected: (rejection) => void rejections.push(rejection),
  });
  return { clock, registration, members, reported, rejections };
}

t.test('a new store gets its ids', async (t) => {
  const { clock, registration } = worldOf([]);
  t.strictSame(await clock.resolve(registration.waitForIds(() => t.fail('the directory is new'))), {
    clusterId: 7,
    storeId: 3,
    clusterVersion: { active: 13, required: 13 },
  });
});

for (const version of [12, 15]) {
  t.test(`a new store does not register with a cluster of version ${version}`, async (t) => {
    const { clock, registration, reported } = worldOf([], { active: version, required: version });
    const message = new RegExp(`supports cluster versions 13 to 14, but the cluster has version ${version}`);
    await assertRejects(t, clock.resolve(registration.waitForIds(() => t.fail('the directory is new'))), message);
    t.strictSame(reported, []);
  });
}

t.test('a store registers again when placement has a different address for it', async (t) => {
  const { clock, registration, reported } = worldOf([]);
  registration.recorded('s:1');
  await clock.advance(10);
  t.strictSame(reported, []);
  registration.recorded('');
  registration.recorded('');
  await clock.advance(10);
  t.strictSame(reported, ['s:1'], 'once at a time');
  registration.recorded('elsewhere:1');
  await clock.advance(10);
  t.strictSame(reported, ['s:1', 's:1']);
});

t.test('a store retries while its address is taken, and treats any other rejection as permanent', async (t) => {
  const { clock, registration, reported, rejections } = worldOf([
    failedPrecondition('ADDRESS_TAKEN'),
    failedPrecondition('STORE_TOMBSTONE'),
  ]);
  registration.reportAddress();
  await clock.advance(addressTakenRetryMs - 1);
  t.equal(reported.length, 1);
  t.strictSame(rejections, []);
  await clock.advance(2);
  t.equal(reported.length, 2);
  assertMatch(t, rejections, [{ typed: { detail: { value: { reason: 'STORE_TOMBSTONE' } } } }]);
});

t.test('a registered store skips members of another cluster, whether remembered or configured', async (t) => {
  for (const error of [clusterMismatch(7, 8), failedPrecondition('NOT_BOOTSTRAPPED')]) {
    const { clock, registration, members, reported, rejections } = worldOf([error, error]);
    members.learn(MemberList.create({ version: 1, members: [{ memberId: 1, address: 'remembered:1' }] }));
    members.advancePast('p:1');
    registration.reportAddress();
    await clock.advance(10_000);
    t.strictSame([reported.length, rejections.length], [3, 0], error.message);
  }
});

t.test('a store with an unsupported version starts only at the version that placement reports', async (t) => {
  const [missed, current] = [
    { active: 12, required: 13 },
    { active: 13, required: 13 },
  ];
  const start = (reported: typeof missed, recorded = missed, clusterId = 7): Promise<unknown> => {
    const { clock, registration } = worldOf([], reported, clusterId);
    return clock.resolve(registration.waitForVersion(recorded));
  };
  t.strictSame(await start(current), current);
  t.strictSame(await start(missed, current), current, 'with a supported version, it does not ask');
  await assertRejects(t, start(missed), /the cluster has version 12: stop all its servers/);
  await assertRejects(t, start(current, missed, 8), { message: clusterMismatch(8, 7).message });
});
