import t from 'tap';
import { Permission } from '../../../../src/gen/skerry/v1/access.js';
import { startCluster } from '../../../../src/testing/index.js';
import { GuardedWorld } from '../../../access/support/guarded_world.js';
import { assertMatch, assertRejects } from '../../../support/assertions.js';
import { dayMs, describe, take } from './support.js';

await t.test('snapshots, feeds and history settings need their grants', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world, admin } = guarded;
  const root = await guarded.connect('root', guarded.adminToken);
  const ada = await guarded.connect('ada', (await guarded.user('ada', [Permission.READ, 'a'])).token);
  const bob = await guarded.connect('bob', (await guarded.user('bob', [Permission.WRITE])).token);
  const denies = async (what: string, attempt: () => Promise<unknown>): Promise<void> =>
    void t.equal(await guarded.outcome(attempt), 'PERMISSION_DENIED', what);
  await denies('a reader sets the retention', () => ada.raw.history.setRetention(dayMs));
  await denies('a reader of a prefix takes a hold', () => ada.raw.history.hold({ id: 'mine', ttlMs: 1_000 }));
  await denies('a writer takes a snapshot', () => bob.snapshot());
  await world.resolve(root.raw.history.setRetention(dayMs));
  const after = await world.resolve(root.set('a0', 0));
  await world.resolve(root.atomic().set('a1', 1).set('b1', 'secret').commit());
  await world.resolve(root.deleteRange({ start: 'a5', end: 'c' }));

  const snapshot = await world.resolve(ada.snapshot());
  t.equal((await world.resolve(snapshot.get('a1'))).value, 1);
  await denies('another key of a snapshot', () => snapshot.get('b1'));
  const toCode = ({ code }: { code: string }): string => code;
  const together = ['a0', 'b1', 'a1', 'b2'].map((key) => snapshot.get(key).then(({ value }) => value, toCode));
  t.strictSame(await world.resolve(Promise.all(together)), [0, 'PERMISSION_DENIED', 1, 'PERMISSION_DENIED']);
  await denies('a wider list of a snapshot', () => snapshot.list({}).keys().next());
  await denies('a wider feed', () => take(ada.changes({}, { after }), 1));
  await denies('a wider initial snapshot', () => take(ada.changes({}, { snapshot: true }), 1));

  const feed = ada.changes({ prefix: 'a' }, { after });
  const { changes } = await world.resolve(take(feed, 2));
  t.strictSame(changes.map(describe), ['a1=1', 'deleteRange']);
  assertMatch(t, changes[1], { start: Buffer.from('a5'), end: Buffer.from('b') }, 'the range is clipped to the prefix');
  const waiting = take(feed, 1);
  waiting.catch(() => undefined);
  await guarded.user('ada', [Permission.READ, 'x']);
  await world.resolve(root.set('a2', 2));
  await denies('a waiting feed whose grant was revoked', () => waiting);
  await world.resolve(Promise.all([root, ada, bob].map((kv) => kv.close())));
  admin.close();
});

await t.test('snapshots and feeds work in skerry/testing, and a cursor expires when its clock advances', async (t) => {
  await using cluster = await startCluster();
  const kv = await cluster.connect();
  await kv.raw.history.setRetention(60_000);
  await kv.set('a', 1);
  const snapshot = await kv.snapshot();
  await kv.set('a', 2);
  t.equal((await snapshot.get('a')).value, 1);
  await snapshot.close();
  const feed = kv.changes({}, { after: snapshot.revision });
  t.strictSame((await take(feed, 1)).changes.map(describe), ['a=2']);
  await feed.return?.();
  for (let i = 0; i < 2; i++) await cluster.advance(90_000);
  await assertRejects(t, take(kv.changes({}, { after: snapshot.revision }), 1), {
    code: 'FAILED_PRECONDITION',
    message: /no longer available/,
  });
});
