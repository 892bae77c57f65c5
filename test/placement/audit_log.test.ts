import { existsSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { auditTo, type AuditEntry } from '../../placement/audit_log.js';
import { must } from '../../src/base/assert.js';
import { silentLogger } from '../../src/base/logger.js';
import { Permission } from '../../src/gen/skerry/v1/access.js';
import { GuardedWorld } from '../access/support/guarded_world.js';

t.test('logs administrative calls with their user, including rejected ones, without keys or hashes', async (t) => {
  const guarded = await GuardedWorld.start();
  const { world, admin } = guarded;
  const { audited } = must(world.cluster.placements[0], 'a placement machine');
  const ada = await guarded.user('ada', [Permission.READ, 'secret']);
  audited.length = 0;
  const { token } = ada;
  const asAda = await world.resolve(world.cluster.admin(token));
  const [shardId = 0] = world.shardIds();
  const splitKey = Buffer.from('secret');
  t.equal(await guarded.outcome(() => asAda.splitShard({ shardId, splitKey, wait: false })), 'PERMISSION_DENIED');
  t.equal(await guarded.outcome(() => asAda.listStores()), 'PERMISSION_DENIED');
  t.equal(await guarded.outcome(() => admin.dropKeyspace('nothing')), 'KEYSPACE_NOT_FOUND');
  t.equal(await guarded.outcome(() => admin.createToken('ada')), 'ok');
  const short = audited.map(({ user, token, call, outcome }) => [user, token, call, outcome]);
  t.same(short, [
    ['ada', ada.tokenId, 'Admin.SplitShard', 'permissionDenied'],
    ['root', 1, 'Admin.DropKeyspace', 'keyspaceNotFound'],
    ['root', 1, 'Access.Change', 'ok'],
  ]);
  t.same(audited[0]?.request, { shardId, splitKey: '6 bytes', wait: false });
  const text = JSON.stringify(audited);
  t.notOk(text.includes('secret') || text.includes(token));
  asAda.close();
  admin.close();
});

t.test('a log file may be renamed at any time', async (t) => {
  const path = join(t.testdir(), 'audit.jsonl');
  const audit = auditTo(path, silentLogger);
  const entry: AuditEntry = { time: '', user: 'ada', token: 1, call: 'Admin.SplitShard', request: {}, outcome: 'ok' };
  audit(entry);
  audit(entry);
  renameSync(path, `${path}.1`);
  audit({ ...entry, user: 'bob' });
  const read = (name: string): AuditEntry[] =>
    readFileSync(name, 'utf8')
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line) as AuditEntry);
  t.same(read(`${path}.1`), [entry, entry]);
  t.same(
    read(path).map(({ user }) => user),
    ['bob'],
  );
  auditTo(join(path, 'no', 'folder'), silentLogger)(entry);
  t.notOk(existsSync(join(path, 'no')), 'a log that cannot be written fails no call');
});
