import { deepStrictEqual as same } from 'node:assert/strict';
import { exitCodes } from '../../../src/base/config/exit_codes.js';
import type { Fixture } from './cluster_user.js';

/** 742047d5 drops a keyspace with more than 256 shards in steps, which are commands in placement's log. */
const shards = 257;

export const dropFixture: Fixture = {
  name: 'a large keyspace that was dropped in steps',
  async create({ command }) {
    await command.text(`keyspace create large --shards ${shards} --replicas 1`);
    await command.text('keyspace drop large --confirm large');
    return async ({ command }) => same((await command.run('kv get --keyspace large a')).code, exitCodes.notFound);
  },
};
