import t from 'tap';
import type { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { distinctSlots, keyOfRow } from '../../../src/frontends/redis/data/rows.js';
import { scriptsKnownMax, sharedRowRunsMin, sharedRowsMax } from '../../../src/frontends/redis/limits.js';
import { SharedRows } from '../../../src/frontends/redis/shared_rows.js';
import type { Task } from '../../../src/frontends/redis/slot_queues.js';
import { queuesFor } from './support.js';

t.test('a script queues for the undeclared keys that its last runs have all changed', async (t) => {
  let announced: string[] = [];
  const { queues } = await queuesFor(t, (client) => {
    const transaction: KeyspaceClient['transaction'] = (body, options) => {
      announced = [...new Set(options?.keys?.map((row) => String(keyOfRow(row as Buffer))))];
      return client.transaction(body, options);
    };
    return { transaction, unresponsiveShards: () => client.unresponsiveShards() } as unknown as KeyspaceClient;
  });
  const runScript = async (declared: string, ...changed: string[]): Promise<string[]> => {
    const keys = [Buffer.from(declared)];
    const run: Task['run'] = async (found) => {
      for (const key of changed.map((name) => Buffer.from(name))) {
        await found.string(key);
        found.setString(key, key);
      }
      return null;
    };
    const scriptArgs = [Buffer.from('digest')];
    await new Promise((settle) => queues.submit({ keys, slots: distinctSlots(keys), scriptArgs, run, settle }));
    return announced;
  };
  for (let at = 0; at < sharedRowRunsMin; at++) {
    t.strictSame(await runScript(`job:${at}`, 'heartbeats', `log:${at}`), [`job:${at}`]);
  }
  t.strictSame(await runScript('job', 'other'), ['job', 'heartbeats']);
  t.strictSame(await runScript('job'), ['job'], 'a run that does not change the key ends the guess');
  for (let at = 0; at < sharedRowRunsMin; at++) for (const name of ['a', 'b']) await runScript(name, `${name}:beats`);
  t.strictSame(await runScript('a'), ['a', 'a:beats'], 'each namespace has its own');
});

t.test('the remembered scripts and their rows are limited', async (t) => {
  const shared = new SharedRows();
  const script = (at: number): Parameters<SharedRows['predict']>[0] => ({
    scriptArgs: [Buffer.from(String(at))],
    keys: [],
  });
  const rows = Array.from({ length: sharedRowsMax + 1 }, (_, at) => `row ${at}`);
  for (let at = 0; at <= scriptsKnownMax; at++) {
    for (let run = 0; run < sharedRowRunsMin; run++) shared.record(script(at), rows);
  }
  t.strictSame([shared.predict(script(0)).length, shared.predict(script(1)).length], [0, sharedRowsMax]);
});
