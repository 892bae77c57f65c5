import t from 'tap';
import type { TypedError } from '../../../src/model/wire_errors.js';
import {
  deadlineExceeded,
  failedPrecondition,
  placementUnavailable,
  serverIsBusy,
  undetermined,
} from '../../../src/model/wire_errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import { ShardRoute } from '../../../src/gen/skerry/v1/meta.js';
import {
  GetShardByIdRequest,
  GetShardByIdResponse,
  RegisterStoreRequest,
} from '../../../src/gen/skerry/v1/placement.js';
import { PlacementCalls } from '../../../store/placement/placement_calls.js';
import { PlacementRejection, Registration } from '../../../store/placement/registration.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { assertRejects } from '../../support/assertions.js';

interface World {
  readonly clock: VirtualClock;
  readonly registration: Registration;
  /** Members that were asked for the cluster's id. */
  readonly asked: readonly string[];
}

/** A new store with two placement members, whose errors `answer` determines. */
function worldOf(answer: (address: string, at: number) => TypedError | undefined): World {
  const clock = new VirtualClock();
  const runtime = new VirtualRuntime(clock, 1);
  const asked: string[] = [];
  const registration = new Registration({
    runtime,
    logger: silentLogger,
    members: new PlacementCalls(['a:1', 'b:1'], runtime),
    connector: {
      bootstrap: (address) => {
        asked.push(address);
        return Promise.resolve({
          error: answer(address, asked.length - 1),
          clusterId: 7,
          clusterVersion: { active: 14, required: 14 },
        });
      },
      registerStore: () => Promise.resolve({ error: undefined, clusterId: 7, storeId: 3 }),
    },
    store: () => RegisterStoreRequest.create(),
    onRejected: () => undefined,
  });
  return { clock, registration, asked };
}

/** Registers against members that return these errors and then succeed. Returns the contacted addresses. */
async function ask(answers: readonly TypedError[]): Promise<readonly string[]> {
  const { clock, registration, asked } = worldOf((_address, at) => answers[at]);
  await clock.resolve(registration.waitForIds(() => t.fail('the directory is new')));
  return asked;
}

t.test('transient errors are retried at one member after another', async (t) => {
  const passing = [deadlineExceeded(), undetermined(0, 0), placementUnavailable(''), serverIsBusy('queue', 10)];
  for (const error of passing) t.strictSame(await ask([error]), ['a:1', 'b:1'], error.message);
  t.strictSame(await ask(passing), ['a:1', 'b:1', 'a:1', 'b:1', 'a:1']);
});

t.test('the store follows a redirect to the leader', async (t) => {
  t.strictSame(await ask([placementUnavailable('leader:1')]), ['a:1', 'leader:1']);
});

t.test('concurrent failures at one member advance to the next member only once', async (t) => {
  const { clock, registration, asked } = worldOf((address) =>
    address === 'a:1' ? placementUnavailable('') : undefined,
  );
  await clock.resolve(
    Promise.all([
      registration.waitForIds(() => t.fail('the directory is new')),
      registration.waitForIds(() => t.fail('the directory is new')),
    ]),
  );
  t.strictSame(asked, ['a:1', 'a:1', 'b:1', 'b:1']);
});

t.test('a shard lookup switches members if one fails or does not know the shard', async (t) => {
  const members = new PlacementCalls(['gone:1', 'stranger:1', 'b:1'], new VirtualRuntime(new VirtualClock(), 1));
  const asked: string[] = [];
  const unexpectedCall = (): never => t.fail('an unexpected call') as never;
  const connector = {
    getShardById: (address: string): Promise<GetShardByIdResponse> => {
      asked.push(address);
      if (address === 'gone:1') return Promise.reject(new Error('no connection'));
      const route = address === 'b:1' ? ShardRoute.create() : undefined;
      return Promise.resolve(GetShardByIdResponse.create({ route }));
    },
    ...{ bootstrap: unexpectedCall, registerStore: unexpectedCall, openSession: unexpectedCall, close: unexpectedCall },
  };
  const ask = (): Promise<GetShardByIdResponse> => members.findShard(connector, GetShardByIdRequest.create());
  await t.rejects(ask(), /no connection/);
  for (let i = 0; i < 3; i++) await ask();
  t.strictSame(asked, ['gone:1', 'stranger:1', 'b:1', 'b:1']);
});

t.test('a permanent error is a PlacementRejection', async (t) => {
  await assertRejects(t, ask([failedPrecondition('STORE_REMOVED')]), PlacementRejection);
});

t.test('a store waits for a silent member only if no other one can have become the leader', async (t) => {
  const runtime = new VirtualRuntime(new VirtualClock(), 1);
  const ask = (members: PlacementCalls, leaders: Record<string, string>): Promise<boolean> => {
    const findLeader = (address: string): Promise<string> =>
      address in leaders ? Promise.resolve(leaders[address] ?? '') : Promise.reject(new Error('no response'));
    return members.isStillLeader({ findLeader }, 'a:1');
  };
  const three = new PlacementCalls(['a:1', 'b:1', 'c:1'], runtime);
  t.ok(await ask(three, { 'c:1': 'a:1' }));
  t.notOk(await ask(three, { 'b:1': 'c:1' }), 'another member leads');
  t.notOk(await ask(three, { 'b:1': '' }), 'an election has begun');
  t.notOk(await ask(three, {}), 'no member responds');
  t.ok(await ask(new PlacementCalls(['a:1'], runtime), {}));
  const aliased = new PlacementCalls(['alias:1'], runtime);
  aliased.learn({ members: [{ memberId: 1, address: 'a:1' }], version: 1, nextMemberId: 2, transportId: 1 });
  t.ok(await ask(aliased, {}), 'the only member has two addresses');
});
