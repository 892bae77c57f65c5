import t, { type Test } from 'tap';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { SkerryError } from '../../../src/client/errors.js';
import { keyRow } from '../../../src/frontends/redis/data/rows.js';
import { watchedKeysMax } from '../../../src/frontends/redis/limits.js';
import { testShards } from './split_keys.js';
import type { KvService } from '../../../store/kv/kv_service.js';
import { Watches } from '../../../store/watches/watches.js';
import { until } from '../../placement/support/running_members.js';
import { redisFor } from './support.js';
import { WireClient } from './wire_client.js';

t.test('WATCH of a missing key', async (t) => {
  const { cluster, connect, ports } = await redisFor(t);
  const [watcher, other] = [connect(), connect()];
  const commitsAfter = async (change: () => Promise<unknown>): Promise<boolean[]> => {
    const outcomes: boolean[] = [];
    for (const command of ['incr', 'get'] as const) {
      await watcher.watch('k');
      await change();
      outcomes.push((await watcher.multi()[command]('count').exec()) !== null);
    }
    return outcomes;
  };
  const send = (lines: string) => async (): Promise<void> => {
    for (const [name = '', ...args] of lines.split('; ').map((line) => line.split(' '))) await other.call(name, args);
  };

  await t.test('aborts if the key has existed meanwhile', async (t) => {
    for (const lines of [
      'SET k 1; DEL k',
      'RPUSH k 1; LPOP k',
      'SET k 1; FLUSHDB',
      'FLUSHDB; SADD k 1; RENAME k j',
      'MULTI; SET k 1; DEL k; EXEC',
    ]) {
      t.strictSame(await commitsAfter(send(lines)), [false, false], lines);
    }
    t.strictSame(await commitsAfter(() => other.set('k', 1, 'PX', 2_000).then(() => cluster.advance(2_100))), [
      false,
      false,
    ]);
  });

  await t.test('commits after commands that leave it missing', async (t) => {
    const harmless =
      'SET {k}near 1; DEL k; FLUSHDB; LPOP k; LTRIM k 1 0; LREM k 0 a; SREM k a; SPOP k; ' +
      'HDEL k a; ZREM k a; ZPOPMIN k; ZADD k XX 1 a; ZREMRANGEBYSCORE k 0 1; ' +
      'SINTERSTORE k none; RPUSHX k a; XTRIM k MAXLEN 0';
    for (const line of harmless.split('; ')) t.strictSame(await commitsAfter(send(line)), [true, true], line);
  });

  await t.test('sees a change just before the commit, and one that a range deletion undoes at once', async (t) => {
    const client = await KeyspaceClient.connect({ ...cluster.connection, keyspace: 'redis' });
    const rival = await KeyspaceClient.connect({ ...cluster.connection, keyspace: 'redis' });
    t.teardown(() => [client, rival].forEach((one) => one.close()));
    const row = keyRow(Buffer.from('raw'), 0);
    const neighbour = keyRow(Buffer.from('{raw}neighbour'), 0);
    const undos = [() => rival.delete(row), () => rival.deleteRange({ prefix: row })];
    const cases = undos.flatMap((undo) => [[row], [neighbour, row]].map((rows) => ({ undo, rows })));
    for (const { undo, rows } of cases) {
      const absence = await client.watchAbsence(rows, {});
      const { value } = await client.transaction(
        async (transaction) => {
          if (absence.hasChanged) return 'aborted';
          for (const read of absence.toReads()) transaction.dependOn(read);
          transaction.add({ type: 'set', key: keyRow(Buffer.from('result'), 0), value: '1' });
          await Promise.all([client.set(row, '1'), undo()]);
          await undo();
          return 'committed';
        },
        { isIndependent: true },
      );
      t.equal(value, 'aborted');
    }
  });

  const many = Array.from({ length: 200 }, (_, at) => `many${at}`);
  const countRequests = async (t: Test, keys: string[]): Promise<number> => {
    const begins = t.capture(Watches.prototype, 'begin', Reflect.get(Watches.prototype, 'begin'));
    await watcher.watch(keys);
    begins.restore();
    return begins().length;
  };

  await t.test('takes one request for each shard, and notices a change of any key', async (t) => {
    t.equal(await countRequests(t, many), testShards);
    await other.set('unwatched', 1);
    t.strictSame(await watcher.multi().set('result', 1).exec(), [[null, 'OK']]);
    for (const [at, key] of ['many0', 'many77', 'many150', 'many199'].entries()) {
      await watcher.watch(many);
      await send(`SET ${key} 1; DEL ${key}`)();
      t.equal(await watcher.multi()[at % 2 === 0 ? 'incr' : 'get']('count').exec(), null, key);
    }
  });

  await t.test('sees an entry that was created before the watch began', async (t) => {
    const client = await KeyspaceClient.connect({ ...cluster.connection, keyspace: 'redis' });
    t.teardown(() => client.close());
    await other.set('{early}b', 1);
    const rows = ['{early}a', '{early}b'].map((key) => keyRow(Buffer.from(key), 0));
    const absence = await client.watchAbsence(rows, {});
    t.equal(absence.hasChanged, true);
  });

  await t.test('commits once a failed WATCH has been repeated', async (t) => {
    const commitAfterWatching = async (key: string): Promise<unknown> => {
      const failure = () => Promise.reject(new SkerryError('SERVER_BUSY', 'busy'));
      const { restore } = t.capture(KeyspaceClient.prototype, 'watchAbsence', failure);
      await t.rejects(watcher.watch('k'), /busy/);
      restore();
      await watcher.watch(key);
      return watcher.multi().echo('done').exec();
    };
    await t.rejects(commitAfterWatching('another'), /EXECABORT/);
    t.strictSame(await commitAfterWatching('k'), [[null, 'done']]);
  });

  await t.test('discards the transaction after a rejected WATCH or EXEC', async (t) => {
    const client = new WireClient(ports[0] ?? 0);
    t.teardown(() => client.close());
    const increment = async (...exec: string[]): Promise<string> => {
      await client.call('MULTI');
      await client.call('INCR', 'guarded');
      return client.call('EXEC', ...exec);
    };
    const tooMany = Array.from({ length: watchedKeysMax + 1 }, (_, at) => `k${at}`);
    t.match(await client.call('WATCH', ...tooMany), /^-ERR/);
    t.match(await increment(), /^-EXECABORT .* WATCH failed/);
    t.equal(await increment(), '*1 :1');
    await client.call('WATCH', ...tooMany);
    await client.call('UNWATCH');
    t.equal(await increment(), '*1 :2');
    t.match(await increment('x'), /^-EXECABORT Transaction discarded because of: wrong number of arguments/);
    t.equal(await client.call('GET', 'guarded'), '$1 2');
  });

  await t.test('leaves no watch at the store', async (t) => {
    const { watches } = cluster.stores[0]?.ownStore as KvService;
    const before = watches.count;
    for (const end of ['UNWATCH', 'RESET', 'MULTI\r\nDISCARD', 'MULTI\r\nEXEC', 'MULTI\r\nWRONG\r\nEXEC', 'QUIT']) {
      const client = new WireClient(ports[0] ?? 0);
      t.teardown(() => client.close());
      await client.call('WATCH', 'k', 'k', 'l');
      t.equal(watches.count, before + 2);
      client.write(`${end}\r\n`);
      await until(`${end} has closed the watches`, () => watches.count === before);
    }
  });

  await t.test('sees a write that has expired when it is applied, but not the removal of its row', async (t) => {
    const client = await KeyspaceClient.connect({ ...cluster.connection, keyspace: 'redis' });
    t.teardown(() => client.close());
    const expired = {
      type: 'set',
      key: keyRow(Buffer.from('k'), 0),
      value: '1',
      expiresAtMs: cluster.now() - 1_000,
    } as const;
    const writeExpired = () => client.write({ checks: [], mutations: [expired] }, {});
    t.strictSame(await commitsAfter(writeExpired), [false, false]);
    t.strictSame(await commitsAfter(() => cluster.advance(10_000)), [true, true]);
  });
});
