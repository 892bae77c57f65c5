import { deepStrictEqual as same, rejects } from 'node:assert/strict';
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

/** Without `build: false`, a client that could not read the stored indexes would build them again. */
async function openMembers(user: ClusterUser, build: boolean) {
  const indexes = { byEmail: { on: ['email'], unique: true }, byTeam: { on: ['team'] } } as const;
  const kv = (await user.kv('documents')) as Kv<Member>;
  return kv.collection('members', { key: 'id', indexes, build });
}

/** 50163e2a introduced collections. */
export const collectionFixture: Fixture = {
  name: 'a collection with a unique and a secondary index',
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
