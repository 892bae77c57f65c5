import t from 'tap';
import { EntryType } from '../../../src/raft/message.js';
import { AdminCommand } from '../../../src/gen/skerry/v1/kv.js';
import { type Command, encodeEntryPayload, noStamp } from '../../../src/net/wire/entry_codec.js';
import { mayApplyUnsynced } from '../../../store/shard/unsynced_apply.js';

const write: Command = { kind: 'write', bytes: Buffer.from('any') };

function admin($case: NonNullable<AdminCommand['command']>['$case']): Command {
  const command = AdminCommand.fromPartial({ command: { $case, value: {} } });
  return { kind: 'admin', bytes: Buffer.from(AdminCommand.encode(command).finish()) };
}

function mayRunAhead(...commands: Command[]): boolean {
  const data = encodeEntryPayload(commands, noStamp);
  return mayApplyUnsynced({ index: 6, term: 6, type: EntryType.EntryNormal, data });
}

void t.test('an entry waits for the local sync only if it splits, merges or repairs its shard', (t) => {
  t.ok(mayRunAhead(write));
  for (const kind of [
    'checksum',
    'archiveSessions',
    'expireSessions',
    'ageEvictions',
    'history',
    'expireEntries',
  ] as const)
    t.ok(mayRunAhead(write, admin(kind)), kind);
  for (const kind of ['split', 'prepareMerge', 'commitMerge', 'forbidMerge', 'rollbackMerge', 'repairTime'] as const) {
    t.notOk(mayRunAhead(write, admin('history'), admin(kind)), kind);
  }
  t.end();
});
