import t, { type Test } from 'tap';
import { unrestricted } from '../../src/access/authenticator.js';
import { Permissions } from '../../src/access/permissions.js';
import { sessionIdFor } from '../../src/access/session_owner.js';
import { hashToken } from '../../src/access/token.js';
import { must } from '../../src/base/assert.js';
import { encodeKey } from '../../src/frontends/deno_kv/kv/key_codec.js';
import type { Admit } from '../../src/frontends/shared/index.js';
import { Permission } from '../../src/gen/skerry/v1/access.js';
import { anonymous } from '../../src/model/identity.js';
import { encodeWriteCommand, OpKind } from '../../src/net/wire/kv_codec.js';
import { RetryHolds } from '../../store/transactions/retry_holds.js';
import { denoKvFor } from '../frontends/deno_kv/support.js';
import { bytes, Caller, gatewayFor, putOf } from '../frontends/gateway/support.js';
import { redisFor } from '../frontends/redis/support.js';
import { GuardedWorld } from './support/guarded_world.js';

const emptyOp = { id: 0, shardId: 0, confVer: 0, version: 0, timeoutMs: 0, consistency: 0, allowForward: true };

/* A retry hold delays the other writers of a key, so a user gets none for a key that it may only read. */

const permissions = new Permissions({ name: 'app', number: 1 }, [
  { permission: Permission.READ, keyspaceId: 0, prefix: bytes('') },
  { permission: Permission.WRITE, keyspaceId: 0, prefix: bytes('a-own') },
  { permission: Permission.WRITE, keyspaceId: 0, prefix: encodeKey(['a-own']) },
]);
const admit: Admit = ({ tokenHash }) => (tokenHash === null ? unrestricted : { permissions });
const { cluster, connect } = await redisFor(t, { admit });
const caller = new Caller(t, (await gatewayFor(t, cluster, { admit })).address, { token: 'token' });
const toChecks = (keys: readonly string[]) => keys.map((key) => ({ key: bytes(key), revision: 1 }));
let sequence = 0;

/** `lose` makes a write whose checks of the keys fail. */
async function checkLosses(t: Test, lose: (keys: string[]) => Promise<unknown>): Promise<void> {
  const losses = t.capture(RetryHolds.prototype, 'recordLoss', (_call, _attempt, respond: (isHeld: boolean) => void) =>
    respond(false),
  );
  const takeKeys = () => losses.args().flatMap(([, { keys }]) => [...keys].map((key) => /a-[a-z]+/.exec(key)?.[0]));
  await lose(['a-other']);
  t.strictSame(takeKeys(), []);
  await lose(['a-own', 'a-other']);
  t.strictSame(takeKeys(), ['a-own']);
}

const requests = {
  'a plain write': () => ({}),
  'an idempotency key': () => ({ idempotencyKey: `key${++sequence}` }),
  'a ticket': () => ({
    ticket: { sessionId: sessionIdFor(7, 1), sequence: ++sequence, key: bytes('a-own'), issuedAtMs: 0 },
  }),
};
for (const [name, more] of Object.entries(requests)) {
  t.test(`the gateway, with ${name}`, (t) =>
    checkLosses(t, (keys) => caller.write({ checks: toChecks(keys), mutations: [putOf('a-own', '')], ...more() })),
  );
}

t.test('Redis', async (t) => {
  const [owner, app] = [connect(), connect()];
  await app.auth('token');
  const change = () => owner.mset('a-own', 'v', 'a-other', 'v');
  await change();
  await checkLosses(t, async (keys) => {
    await app.watch(keys);
    await change();
    t.equal(await app.multi().set('a-own', 'lost').exec(), null);
  });
});

t.test('Deno KV', async (t) => {
  const kv = await (await denoKvFor(t, { admit })).connect();
  const check = (key: string) => ({ key: [key], versionstamp: '00000000000000010000' });
  const begin = (keys: string[]) => kv.atomic().check(...keys.map(check));
  await checkLosses(t, (keys) => begin(keys).set(['a-own'], '').commit());
  // A minimum depends on the stored value, so it is applied by a transaction.
  await checkLosses(t, (keys) => begin(keys).min(['a-own'], 1n).commit());
});

for (const role of ['leader', 'follower']) {
  t.test(`a client that leaves the counting to the leader, and calls a ${role}`, async (t) => {
    const guarded = await GuardedWorld.start({ splitKeys: ['m'] });
    const { world } = guarded;
    const { token } = await guarded.user('app', [Permission.READ], [Permission.WRITE, 'a-own']);
    const shardId = must(world.shardIds()[0], 'a shard');
    const leader = world.leaderOf(shardId);
    const machine = world.cluster.stores.find((one) => (one === leader) === (role === 'leader'));
    const { kv } = must(machine?.store, 'a store');
    const mutations = [{ kind: 'delete', key: bytes('a-own') }] as const;
    const head = { sessionId: sessionIdFor(7, 2), ackedBelow: 0, retry: false, partOf: [], mutations };
    const byToken = { identity: anonymous, tokenHash: hashToken(token) };
    const byCertificate = { identity: { kind: 'user', name: 'app' }, tokenHash: null } as const;
    for (const credentials of [byToken, byCertificate]) {
      await checkLosses(t, (keys) => {
        const body = encodeWriteCommand({ ...head, sequence: ++sequence, checks: toChecks(keys) });
        const op = { ...emptyOp, shardId, kind: OpKind.write, body };
        return world.resolve(new Promise((respond) => kv.execute(op, { ...credentials, load: null, respond })));
      });
    }
  });
}
