import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { pollWaitMs } from '../../src/client/core/history/limits.js';
import { SkerryClient } from '../../src/client/index.js';
import { Permission } from '../../src/gen/skerry/v1/access.js';
import { ResultKind } from '../../src/net/wire/kv_codec.js';
import type { Requester } from '../../store/access/store_access.js';
import { ReadSnapshots } from '../../store/history/read_snapshots.js';
import { KvCall } from '../../store/kv/kv_call.js';
import { KvReads } from '../../store/kv/kv_reads.js';
import { requestAccountLimits } from '../../store/memory/limits.js';
import { GuardedWorld } from './support/guarded_world.js';
import { type Attempt, type Row, type Scene, storeOf, ways } from './support/ways_in.js';

/* A store admits every request with its user, its bytes and its deadline, whichever way it has come in. */

const root = join(import.meta.dirname, '../../..');
/** The size of a key, and thus the least that a request must be charged. */
const keyBytes = 200;
/** The virtual time for the network and for the ticks of the timers. */
const marginMs = 1_000;

const guarded = await GuardedWorld.start({ splitKeys: [] });
const { world } = guarded;
const { clock } = world;
await world.resolve(guarded.admin.setSettings({ 'pause.balancing': true, 'pause.splits': true }));
const member = await guarded.user('member', [Permission.READ], [Permission.WRITE]);
const neighbor = await guarded.user('neighbor', [Permission.READ, 'other'], [Permission.WRITE, 'other']);
const stranger = await guarded.user('stranger');
const owner = await world.resolve(SkerryClient.connect({ ...world.options(), token: guarded.adminToken }));
await world.resolve(owner.history.setRetention(3_600_000));
owner.close();
const shardId = must(world.shardIds()[0], 'a shard');
const leader = world.leaderOf(shardId);
const follower = must(
  world.cluster.stores.find((one) => one !== leader),
  'a follower',
);
const scene: Scene = { world, shardId, leader, follower };

let lastKey = 0;
const createKey = (): Buffer => Buffer.from(`k${++lastKey}/`.padEnd(keyBytes, 'x'));

interface WithheldCall {
  readonly caller: Requester;
  readonly op: { readonly body: Buffer };
  readonly isDone: boolean;
}

/** Keeps the stores from responding with a result, so that an admitted operation can end only by an error. */
function withholdResults(t: Test): { readonly calls: WithheldCall[]; readonly release: () => void } {
  const calls: WithheldCall[] = [];
  const withheld: (() => void)[] = [];
  const complete = Reflect.get(KvCall.prototype, 'complete');
  const run = Reflect.get(ReadSnapshots.prototype, 'run');
  const mocks = [
    t.capture(KvReads.prototype, 'serveFromCache', () => false),
    t.capture(KvCall.prototype, 'complete', function (this: KvCall, ...args: Parameters<typeof complete>) {
      if (args[0] === ResultKind.error) complete.apply(this, args);
      else {
        calls.push(this);
        withheld.push(() => complete.apply(this, args));
      }
    }),
    t.capture(ReadSnapshots.prototype, 'run', async function (this: ReadSnapshots, ...args: Parameters<typeof run>) {
      // It has no call, so only the account of operations shows its end.
      calls.push({ caller: args[1], op: { body: args[0].span.startKey }, isDone: true });
      await new Promise<void>((resolve) => withheld.push(resolve));
      return run.apply(this, args);
    }),
  ];
  const release = (): void => {
    for (const mock of mocks) mock.restore();
    for (const respond of withheld.splice(0)) respond();
  };
  t.teardown(release);
  return { calls, release };
}

/** Returns the accounts of requests that hold anything, in all stores. */
function listUsedAccounts(): string[] {
  const names = ['responses', ...(Object.keys(requestAccountLimits) as (keyof typeof requestAccountLimits)[])] as const;
  return world.cluster.stores.flatMap((machine) =>
    names.filter((name) => storeOf(machine).memory[name].bytes !== 0).map((name) => `${machine.name} ${name}`),
  );
}

async function checkEmpty(t: Test, { deadlineMs }: Row, when: string): Promise<void> {
  // The last poll of a cancelled feed stays at the shard until its wait has ended.
  const endMs = clock.nowMs + marginMs + (deadlineMs === null ? pollWaitMs : 0);
  while (listUsedAccounts().length > 0 && clock.nowMs < endMs) await clock.advance(10);
  t.strictSame(listUsedAccounts(), [], `the accounts are empty ${when}`);
}

async function finish({ outcome, cancel }: Attempt): Promise<string> {
  const found = await world.resolve(outcome);
  cancel();
  return found;
}

async function checkRow(t: Test, row: Row, leaderSeesUser: boolean): Promise<void> {
  const outsider = row.isKeyless === true ? stranger : neighbor;
  t.equal(await finish(row.send(outsider.token, createKey())), 'denied');
  t.equal(await finish(row.send(member.token, createKey())), 'served');
  await checkEmpty(t, row, 'after a response');

  const { calls, release } = withholdResults(t);
  const { access, memory } = storeOf(leader);
  const key = createKey();
  // Redis also makes calls of its own.
  const listOwnCalls = (): WithheldCall[] => calls.filter(({ op }) => row.isKeyless === true || op.body.includes(key));
  const attempt = row.send(member.token, key);
  t.teardown(attempt.cancel);
  const isCharged = (): boolean => memory.operations.count > 0 && row.accounts.every(({ bytes }) => bytes >= keyBytes);
  await clock.until(() => listOwnCalls().length > 0 && isCharged(), 'the request is charged', 5 * marginMs);
  t.equal(access.identify(must(listOwnCalls()[0], 'a call').caller).user, leaderSeesUser ? 'member' : 'a server');

  if (row.deadlineMs === null) attempt.cancel();
  else t.notOk(['served', 'denied'].includes(await clock.resolve(attempt.outcome, row.deadlineMs + marginMs)));
  // The shard keeps the operation of a cancelled stream until that operation's own deadline.
  const hasLeftShard = (): boolean => row.deadlineMs === null || listOwnCalls().every(({ isDone }) => isDone);
  await clock.until(
    () => hasLeftShard() && row.accounts.every(({ bytes }) => bytes === 0),
    'the request is released',
    marginMs,
  );
  attempt.cancel();
  release();
  await checkEmpty(t, row, 'after the deadline');
}

for (const [name, { open, leaderSeesUser }] of Object.entries(ways)) {
  t.test(name, async (t) => {
    for (const [kind, row] of Object.entries(await open(t, scene))) {
      await t.test(kind, (t) => checkRow(t, row, leaderSeesUser));
    }
  });
}

t.test('the table has every way in', async (t) => {
  const frontends = readdirSync(join(root, 'src/frontends')).filter((name) => name !== 'shared');
  const entries = readdirSync(join(root, 'store'), { recursive: true, encoding: 'utf8' })
    .map((name) => join('store', name))
    .filter(
      (path) => path.endsWith('.ts') && /(?<!pipeline)\.execute\(op\b/.test(readFileSync(join(root, path), 'utf8')),
    );
  t.strictSame(
    new Set(Object.values(ways).map(({ source }) => source)),
    new Set([...entries, ...frontends.map((name) => `src/frontends/${name}`)]),
  );
});
