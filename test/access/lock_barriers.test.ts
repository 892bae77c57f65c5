import t from 'tap';
import { hashToken } from '../../src/access/token.js';
import { must } from '../../src/base/assert.js';
import { Permission } from '../../src/gen/skerry/v1/access.js';
import { TransactionStep } from '../../src/gen/skerry/v1/kv.js';
import { encodeKey, endOfPrefix, noKey } from '../../src/model/encoded_key.js';
import { anonymous } from '../../src/model/identity.js';
import { encodeGenerated } from '../../src/net/wire/generated_messages.js';
import {
  decodeErrorResult,
  encodeScanOp,
  encodeWriteCommand,
  OpKind,
  ResultKind,
} from '../../src/net/wire/kv_codec.js';
import { GuardedWorld } from './support/guarded_world.js';

/* A lock barrier stops the transactions of other users, so it covers only what its own user may read. */

const bytes = (text: string): Buffer => Buffer.from(text);
const head = { id: 0, confVer: 0, version: 0, timeoutMs: 0, consistency: 0, allowForward: false };
const noSession = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [] };

for (const [name, keyspace] of Object.entries({ ordered: {}, hash: { shards: 1 } })) {
  t.test(`a scan with a prefix and without bounds: ${name}`, async (t) => {
    const guarded = await GuardedWorld.start(keyspace);
    const { world, adminToken } = guarded;
    const reader = await guarded.user('reader', [Permission.READ, 'own/']);
    const { shardId, partitioning } = must(world.cluster.shards()[0], 'a shard');
    const { kv } = must(world.leaderOf(shardId).store, 'a store');
    const execute = (token: string, kind: OpKind, body: Buffer): Promise<string | undefined> =>
      world.resolve(
        new Promise((resolve) => {
          const respond = (_op: object, result: ResultKind, content: Buffer): void =>
            resolve(result === ResultKind.error ? decodeErrorResult(content).detail?.$case : 'ok');
          const caller = { identity: anonymous, tokenHash: hashToken(token), load: null, respond };
          kv.execute({ ...head, shardId, kind, body }, caller);
          kv.flush();
        }),
      );
    const sessionId = await guarded.sessionOf('root');
    let number = 0;
    const begin = () => ({ id: { sessionId, number: ++number }, primaryKey: bytes('primary'), clock: 0 });
    const runStep = (step: NonNullable<TransactionStep['step']>, keys: string[]): Promise<string | undefined> => {
      const mutations = keys.map((key) => ({ kind: 'set', key: bytes(key), value: noKey }) as const);
      const transaction = encodeGenerated(TransactionStep, TransactionStep.create({ step }));
      return execute(adminToken, OpKind.write, encodeWriteCommand({ ...noSession, mutations, transaction }));
    };
    const lockKey = (key: string) => runStep({ $case: 'prepare', value: begin() }, [key]);
    const lockPrefix = (text: string) => {
      const prefix = bytes(text);
      const range =
        name === 'hash'
          ? { startKey: noKey, endKey: noKey, prefix }
          : { startKey: encodeKey(partitioning, prefix), endKey: endOfPrefix(prefix), prefix: noKey };
      return runStep({ $case: 'lockRanges', value: { ...begin(), ranges: [range] } }, []);
    };

    t.equal(await lockKey('own/locked'), 'ok');
    const scan = { startKey: noKey, endKey: noKey, prefix: bytes('own/'), limit: 0, reverse: false, keysOnly: false };
    t.equal(await execute(reader.token, OpKind.scan, encodeScanOp(scan)), 'keyLocked');
    t.equal(await lockKey('own/key'), 'keyLocked');
    t.equal(await lockPrefix('own/part/'), 'keyLocked');
    for (const other of ['before/', 'subsequent/']) {
      t.equal(await lockKey(`${other}key`), 'ok');
      t.equal(await lockPrefix(`${other}part/`), 'ok');
    }
  });
}
