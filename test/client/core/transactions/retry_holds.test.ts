import { Metadata } from '@grpc/grpc-js';
import t, { type Test } from 'tap';
import { unrestricted } from '../../../../src/access/authenticator.js';
import { must } from '../../../../src/base/assert.js';
import { retryHoldMs, retryHoldMsMax } from '../../../../src/base/limits.js';
import { silentLogger } from '../../../../src/base/logger.js';
import { connect, type Kv } from '../../../../src/client/index.js';
import { revisionNumber } from '../../../../src/client/kv/entry.js';
import { GatewayCall } from '../../../../src/frontends/gateway/gateway_call.js';
import { KeyspacePool } from '../../../../src/frontends/gateway/keyspace_pool.js';
import { write } from '../../../../src/frontends/gateway/writes.js';
import { OpenStreams } from '../../../../src/frontends/shared/index.js';
import { supportedVersions } from '../../../../src/model/cluster_version.js';
import { WriteRequest } from '../../../../src/gen/skerry/gateway/v1/gateway.js';
import { hasAllRounds } from '../../../support/rounds.js';
import { SimWorld } from '../../support/sim_world.js';
import { times } from './support.js';

/* The tests run in virtual time, so their shares and durations do not depend on the machine's speed. */

const world = await SimWorld.start({ splitKeys: ['m'] });
const newClient = () => connect<number>(world.options());
const [kv, other, third] = await world.resolve(Promise.all([newClient(), newClient(), newClient()]));
const runtime = world.newProcess();
const connection = world.options(runtime);
const gateway = {
  cluster: () => connection,
  clusterId: 0,
  clusterVersion: () => supportedVersions.max,
  admit: () => unrestricted,
  streams: new OpenStreams(runtime, () => true),
  runtime,
  logger: silentLogger,
};
/** The clients of three stores. */
const pools = [1, 2, 3].map(() => new KeyspacePool(gateway.cluster));

/** Tries once to add 1 to a key, and returns whether it did. */
type Attempt = (key: string) => Promise<boolean>;

const updating =
  (client: Kv<number>): Attempt =>
  (key) =>
    client.update(key, (old) => (old ?? 0) + 1).then(() => true);

function checking(client: Kv<number>, { thinkMs = 0, alsoSets = '' } = {}): Attempt {
  return async (key) => {
    const entry = await client.get(key);
    if (thinkMs > 0) await world.pass(thinkMs);
    const atomic = client.atomic().check(entry);
    if (alsoSets !== '') atomic.set(alsoSets, 0);
    return (await atomic.set(key, (entry.value ?? 0) + 1).commit()).ok;
  };
}

/** The leader counts these losses without a report, as it does for Go, Python and released clients. */
function swapping(client: Kv<number>): Attempt {
  return async (key) => {
    const old = await client.raw.get(key);
    return (await client.raw.compareAndSwap(key, old, String(Number(String(old ?? 0)) + 1))).swapped;
  };
}

const updatingRaw: Attempt = (key) =>
  kv.raw
    .transaction(async (tx) => {
      const old = await tx.getEntry(key);
      tx.add({ type: 'set', key, value: String(Number(String(old?.value ?? 0)) + 1) });
    })
    .then(() => true);

/** These two add to a second contended key, which is in the other shard. */
const updatingTwo: Attempt = async (key) => {
  await kv.transaction(async (tx) => {
    for (const name of [key, `z${key}`]) tx.set(name, ((await tx.get(name)).value ?? 0) + 1);
  });
  return true;
};
const checkingTwo: Attempt = async (key) => {
  const atomic = other.atomic();
  for (const entry of await other.getMany([key, `z${key}`])) atomic.check(entry).set(entry.key, (entry.value ?? 0) + 1);
  return (await atomic.commit()).ok;
};

let lastWrite = 0;

/** Reads directly and writes through the gateway as the Go and Python clients do across shards. */
function throughGateway(reader: Kv<number>, peer: 'go' | 'python', hasTickets = false): Attempt {
  const grpc = {
    metadata: new Metadata(),
    getAuthContext: () => ({}),
    getDeadline: () => Infinity,
    getPeer: () => peer,
  };
  return async (name) => {
    const { value, revision } = await reader.get(name);
    const key = Buffer.from(name);
    const ticket = { sessionId: 2 ** 51, sequence: ++lastWrite, key, issuedAtMs: Math.floor(runtime.wallMs()) };
    const request = WriteRequest.create({
      keyspace: connection.keyspace,
      ...(hasTickets ? { ticket } : { idempotencyKey: `write ${lastWrite}` }),
      checks: [{ key, revision: revisionNumber(revision) }],
      mutations: [{ key, tag: 1, op: { $case: 'put', value: Buffer.from(String((value ?? 0) + 1)) } }],
    });
    // The Go client chooses a store for each write, and the Python client stays with one.
    const pool = must(pools[peer === 'go' ? Math.floor(runtime.random() * pools.length) : 0], 'a pool');
    const call = new GatewayCall(gateway, pool, grpc, runtime.nowMs());
    return (await write(call, request).finally(() => call.finish())).applied;
  };
}

let lastKey = 0;

/** Runs services with three callers each on a new key until `commits` have succeeded, and counts theirs. */
async function compete(t: Test, services: readonly Attempt[], commits: number, prefix = 'a'): Promise<number[]> {
  const key = `${prefix}${++lastKey}`;
  let total = 0;
  const counts = await Promise.all(
    services.map(async (attempt) => {
      let inTime = 0;
      await times(3, async () => {
        while (total < commits) if ((await attempt(key)) && ++total <= commits) inTime++;
      });
      return inTime;
    }),
  );
  t.equal(Number(String(await kv.raw.get(key))), total, 'no update is lost');
  return counts;
}

const cases: readonly (readonly [string, readonly Attempt[], string?])[] = [
  ['atomic() and update() in two clients', [updating(kv), checking(other)]],
  [
    'update() and two callers of the gateway',
    [updating(kv), throughGateway(other, 'go'), throughGateway(third, 'python')],
  ],
  [
    'update() and two callers with tickets',
    [updating(kv), throughGateway(other, 'go', true), throughGateway(third, 'python', true)],
  ],
  ['atomic() and update() in one client', [updating(kv), checking(kv)]],
  ['atomic() across shards and update()', [updating(kv), checking(other, { alsoSets: 'z' })]],
  ['atomic() and a transaction on two keys in two shards', [updatingTwo, checkingTwo]],
  ['compareAndSwap() in two clients and a transaction', [updatingRaw, swapping(other), swapping(third)]],
  ['a fast and a slower checked writer', [checking(kv), checking(other, { thinkMs: 3 })]],
  ['atomic() and the gateway, in the shard of its records', [checking(kv), throughGateway(other, 'go')], 'n'],
];
for (const [name, services, prefix] of cases.slice(0, hasAllRounds ? undefined : 1)) {
  t.test(`each service gets a third of an equal share: ${name}`, async (t) => {
    const commits = 30 * services.length;
    const counts = await world.resolve(compete(t, services, commits, prefix));
    t.ok(Math.min(...counts) >= commits / services.length / 3, `commits: ${counts.join(', ')}`);
  });
}

/** Keeps updating a key while `main` runs, and returns how long the updates waited for holds. */
async function measureStalls(key: string, main: () => Promise<unknown>): Promise<number> {
  let isOver = false;
  let stalledMs = 0;
  const update = async (): Promise<void> => {
    while (!isOver) {
      const beganMs = runtime.nowMs();
      await kv.update(key, (old) => (old ?? 0) + 1);
      const tookMs = runtime.nowMs() - beganMs;
      if (tookMs > retryHoldMs / 2) stalledMs += tookMs;
      await world.pass(10);
    }
  };
  await kv.set(key, 0);
  await Promise.all([update(), main().finally(() => (isOver = true))]);
  return stalledMs;
}

t.test('writers that fail once, repeat one check or require absence delay no update', async (t) => {
  const lose = async (): Promise<void> => {
    const entry = await other.get('b');
    await world.pass(30);
    for (let round = 0; round < 4; round++) {
      t.notOk((await other.atomic().check(entry).set('b', 0).commit()).ok);
      t.notOk((await third.atomic().check({ key: 'b', revision: null }).set('b', 0).commit()).ok);
      await world.pass(30);
    }
  };
  t.equal(await world.resolve(measureStalls('b', lose)), 0);
});

if (hasAllRounds) {
  for (const [where, prefix] of Object.entries({ 'the same': 'g', another: 'w' })) {
    t.test(`a writer does not starve while its other writes check the same guard in ${where} shard`, async (t) => {
      const guard = await world.resolve(other.set('guard', 0).then(() => other.get('guard')));
      const writeElsewhere: Attempt = async () => {
        await other.atomic().check(guard).set('idle', 0).commit();
        return false;
      };
      const guarded: Attempt = async (key) => {
        const entry = await other.get(key);
        const atomic = other.atomic().check(guard).check(entry);
        return (await atomic.set(key, (entry.value ?? 0) + 1).commit()).ok;
      };
      const [share = 0] = await world.resolve(compete(t, [guarded, updating(kv), writeElsewhere], 60, prefix));
      // The other writes take half of the client's key queue for the guard, which halves the usual minimum.
      t.ok(share >= 5, `${share} of 60 commits`);
    });
  }

  t.test('a writer that keeps losing and never retries in time costs others a small share', async (t) => {
    const pauseMs = retryHoldMsMax + 100;
    const rounds = 10;
    const lose = async (): Promise<void> => {
      for (let round = 0; round < rounds; round++) t.notOk(await checking(other, { thinkMs: pauseMs })('c'));
    };
    const stalledMs = await world.resolve(measureStalls('c', lose));
    t.ok(stalledMs > 0 && stalledMs < (rounds * pauseMs) / 10, `updates waited for ${stalledMs} ms`);
  });

  t.test('a writer that is slower than its first hold gets a longer one', async (t) => {
    let attempts = 1;
    const win = async (): Promise<void> => {
      while (attempts < 10 && !(await checking(other, { thinkMs: 1.5 * retryHoldMs })('d'))) attempts++;
    };
    await world.resolve(measureStalls('d', win));
    t.ok(attempts < 10, `${attempts} attempts`);
  });

  t.test('a failed check is reported as such if its hold does not come in time', async (t) => {
    const lose = async (): Promise<void> => {
      const stale = [];
      for (let round = 0; round < 3; round++) stale.push(await other.set('e', round).then(() => other.get('e')));
      let attempts = 0;
      const holding = kv.update('e', async () =>
        (++attempts === 1 ? other.set('e', 9) : world.pass(500)).then(() => 0),
      );
      while (attempts < 2) await world.pass(5);
      // The second key is free, so these writes fail immediately, and then wait for the first.
      for (const { revision } of stale) {
        const atomic = third.atomic().check({ key: 'f', revision }, { key: 'e', revision });
        t.notOk((await atomic.set('f', 0).commit({ timeoutMs: 100 })).ok);
      }
      t.equal((await kv.get('e')).value, 9, 'the transaction still holds the key');
      await holding;
    };
    await world.resolve(lose());
  });
}
