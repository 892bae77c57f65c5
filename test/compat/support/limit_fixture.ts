import assert, { deepStrictEqual as same } from 'node:assert/strict';
import type { Fixture } from './cluster_user.js';
import { pollCommand } from './command.js';
import { assertContains } from './service_fixtures.js';

export const limitFixture: Fixture = {
  name: 'the storage quota and the rate limit of a keyspace',
  notInBackup: true,
  async create(user) {
    await user.createKeyspace('limited');
    await (await user.kv('limited')).raw.set('large', Buffer.alloc(8_192));
    await user.command.text('keyspace limits set limited --storage 4KiB --rate 5000');
    return async (user) => {
      const limits = { storageBytes: 4_096, requestsPerSecond: 5_000 };
      assertContains(await user.command.json('keyspace limits show limited'), limits);
      const { raw } = await user.kv('limited');
      same((await raw.get('large'))?.length, 8_192);
      // A restarted store enforces the quota once it has measured its shards.
      const error = await pollCommand('a write is rejected', () =>
        raw.set(crypto.randomUUID(), 'more').then(
          () => null,
          (error: unknown) => error,
        ),
      );
      assert.ok(error instanceof Error && 'code' in error);
      same(error.code, 'QUOTA_EXCEEDED');
    };
  },
};
