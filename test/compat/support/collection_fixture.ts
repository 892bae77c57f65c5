import { deepStrictEqual as same, rejects } from 'node:assert/strict';
import { z } from 'zod';
import type { Kv } from '../../../src/client/index.js';
import type { ClusterUser, Fixture } from './cluster_user.js';
import { collect } from './command.js';

interface Member {
  readonly id: number;
  readonly email: string;
  readonly team: string;
}

const ada: Member = { id: 1, email: 'ada@example.com', team: 'core' };
const grace: Member = { id: 2, email: 'grace@example.com', team: 'core' };

async function openMembers(user: ClusterUser, build: boolean) {
  const indexes = { byEmail: { on: ['email'], unique: true }, byTeam: { on: ['team'] } } as const;
  const kv = (await user.kv('documents')) as Kv<Member>;
  return kv.collection('members', { key: 'id', indexes, build });
}

/** 50163e2a introduced collections. */
export const collectionFixture: Fixture = {
  name: 'a collection with a unique and a secondary index',
  converted: true,
  async create(user) {
    await user.createKeyspace('documents');
    const members = await openMembers(user, true);
    for (const member of [ada, grace]) await members.set(member);
    return async (user) => {
      const members = await openMembers(user, false);
      same((await members.index('byEmail').get([ada.email])).value, ada);
      const team = await collect(members.index('byTeam').list({ prefix: ['core'] }));
      same(
        team.map(({ value }) => value),
        [ada, grace],
      );
      await rejects(members.set({ ...ada, id: 3 }), { code: 'ALREADY_EXISTS' });
    };
  },
};

/** Earlier releases indexed what a schema reads, and let plain writes bypass the indexes. */
export const bypassedCollectionFixture: Fixture = {
  name: 'a collection with two schemas and plain writes',
  consumed: true,
  async create(user) {
    await user.createKeyspace('bypassed');
    const indexes = { byEmail: { on: ['email'], unique: true }, byTeam: { on: ['team'] } } as const;
    const schema = z.object({ id: z.number(), email: z.string().toLowerCase(), team: z.string().default('core') });
    const kv = await user.kv('bypassed');
    await (await kv.collection('members', { schema, key: 'id', indexes })).set(ada);
    await (await kv.collection('members', { key: 'id' })).set({ id: 2, email: 'Grace@example.com' });
    await kv.set(['members', 3], { ...ada, id: 3 });
    return async (user) => {
      const members = await (
        await user.kv('bypassed')
      ).collection('members', { schema, key: 'id', indexes, build: false });
      const listValues = async (list: ReturnType<typeof members.list>) =>
        (await collect(list)).map(({ value }) => value);
      const all = [ada, grace, { ...ada, id: 3 }];
      same(await listValues(members.list()), all);
      same(await listValues(members.index('byTeam').list({ prefix: ['core'] })), all);
      same(await listValues(members.index('byEmail').list({ prefix: [ada.email] })), [all[0], all[2]]);
      same((await members.index('byEmail').get([grace.email])).value, grace);
      await rejects(members.set({ ...grace, id: 4 }), { code: 'ALREADY_EXISTS' });
    };
  },
};
