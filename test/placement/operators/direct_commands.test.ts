import t from 'tap';
import type { StoreCommand } from '../../../src/gen/skerry/v1/placement.js';
import { directCommandsMax } from '../../../placement/limits.js';
import { DirectCommands } from '../../../placement/operators/direct_commands.js';

const epoch = { confVer: 1, version: 1 };

t.test('each command has a unique id, by which a rejection is matched to it', (t) => {
  const sent: StoreCommand[] = [];
  const commands = new DirectCommands((_storeId, command) => sent.push(command));
  commands.send(1, { $case: 'destroyReplica', value: { shardId: 4, replicaId: 5, epoch } });
  commands.send(2, { $case: 'createShards', value: { shards: [], firstLeaders: [] } });
  const [first, second] = sent.map((command) => command.commandId);
  t.not(first, second);
  t.equal(commands.describe(first ?? 0), 'destroy replica 5 of shard 4');
  t.match(commands.describe(second ?? 0), /create 0 shards/);
  t.equal(commands.describe(1), null, 'an operator’s');
  t.end();
});

t.test('forgets the oldest commands above the limit', (t) => {
  const ids: number[] = [];
  const commands = new DirectCommands((_storeId, command) => ids.push(command.commandId));
  const send = (replicaId: number): void =>
    commands.send(1, { $case: 'destroyReplica', value: { shardId: 4, replicaId, epoch } });
  for (let i = 0; i <= directCommandsMax; i++) send(i);
  t.equal(commands.describe(ids[0] ?? 0), null);
  t.equal(commands.describe(ids[1] ?? 0), 'destroy replica 1 of shard 4');
  t.end();
});
