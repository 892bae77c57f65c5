import t from 'tap';
import { hashToken } from '../../src/access/token.js';
import { anonymous } from '../../src/model/identity.js';
import { MemoryEngine } from '../../src/storage/memory/memory_engine.js';
import { AccessRules } from '../../src/gen/skerry/v1/access.js';
import { decodeErrorResult, OpKind } from '../../src/net/wire/kv_codec.js';
import { StoreAccess, type Requester } from '../../store/access/store_access.js';
import type { Caller } from '../../store/kv/kv_call.js';
import { StoreWorld } from '../store/support/store_world.js';
import { VirtualClock, VirtualRuntime } from '../../src/testing/simulated/virtual_runtime.js';

const clock = new VirtualClock();
const runtime = new VirtualRuntime(clock, 1);
const none = AccessRules.create();
const requester = (token: string): Requester => ({ identity: anonymous, tokenHash: hashToken(token) });

function rulesWith(version: number, expiresAtMs: number): AccessRules {
  const token = { tokenId: 1, user: 'ada', hash: hashToken('hers'), expiresAtMs, createdAtMs: 0 };
  return { ...none, version, required: true, users: [{ name: 'ada', roles: [], number: 1 }], tokens: [token] };
}

/** Returns 'ok' or the kind of the error. */
function outcomeOf(access: StoreAccess, who: Requester): string {
  return access.admit(who).error?.detail?.$case ?? 'ok';
}

t.test('a new store denies all callers until it has the access rules, and an old store allows all', async (t) => {
  const fresh = new StoreAccess(new MemoryEngine(), runtime, () => undefined);
  await clock.resolve(fresh.load(true));
  t.equal(outcomeOf(fresh, requester('any')), 'serverIsBusy');
  t.notOk(await clock.resolve(fresh.update(none)), 'there is nothing to keep');
  t.equal(outcomeOf(fresh, requester('any')), 'ok');
  const old = new StoreAccess(new MemoryEngine(), runtime, () => undefined);
  await clock.resolve(old.load(false));
  t.equal(outcomeOf(old, requester('any')), 'ok');
});

t.test('a store keeps its rules across a restart and ignores updates from a stale placement leader', async (t) => {
  const engine = new MemoryEngine();
  const before = new StoreAccess(engine, runtime, () => undefined);
  await clock.resolve(before.load(false));
  t.ok(await clock.resolve(before.update(rulesWith(7, 0))));
  const access = new StoreAccess(engine, runtime, () => undefined);
  await clock.resolve(access.load(false));
  t.equal(access.version, 7);
  t.notOk(await clock.resolve(access.update({ ...none, version: 6 })));
  t.equal(outcomeOf(access, requester('hers')), 'ok');
  t.equal(outcomeOf(access, requester('another')), 'unauthenticated');
});

t.test('a stale route does not reveal shard boundaries to a user without a grant in the keyspace', async (t) => {
  const world = await StoreWorld.start(1);
  t.teardown(() => world.close());
  await world.create(world.shard(1, [1], { startKey: Buffer.from('secret') }));
  const { store } = world.store(1);
  await world.clock.resolve(store.access.update(rulesWith(9, 0)));
  const head = { id: 1, shardId: 1, timeoutMs: 0, consistency: 0, allowForward: false } as const;
  const answers: (string | undefined)[] = [];
  const ada: Caller = {
    ...requester('hers'),
    load: null,
    respond: (_op, _kind, body) => void answers.push(decodeErrorResult(body).detail?.$case),
  };
  store.kv.execute({ ...head, confVer: 9, version: 9, kind: OpKind.get, body: Buffer.from('x') }, ada);
  t.strictSame(answers, ['permissionDenied']);
});

t.test('an expired token is rejected, including for callers that have already authenticated', async (t) => {
  let changes = 0;
  const access = new StoreAccess(new MemoryEngine(), runtime, () => {
    changes++;
  });
  await clock.resolve(access.update(rulesWith(1, runtime.wallMs() + 1_000)));
  const ada = requester('hers');
  t.equal(outcomeOf(access, ada), 'ok');
  changes = 0;
  await clock.advance(990);
  t.equal(outcomeOf(access, ada), 'ok');
  t.equal(changes, 0);
  await clock.advance(20);
  t.equal(outcomeOf(access, ada), 'unauthenticated');
  t.equal(changes, 1, 'open connections are authorized again');
  access.stop();
});
