import t from 'tap';
import { nodeRuntime } from '../../../../src/base/node_runtime.js';
import { SkerryError } from '../../../../src/client/errors.js';
import { type Operation, WriteOperation } from '../../../../src/client/core/router/operation.js';
import { Session } from '../../../../src/client/core/router/session.js';
import { LockReleaser } from '../../../../src/client/core/transactions/lock_releaser.js';
import type { TransactionPort } from '../../../../src/client/core/transactions/steps.js';
import { CommitOperation } from '../../../../src/client/core/transactions/commit_operation.js';
import { TransactionStep } from '../../../../src/gen/skerry/v1/kv.js';
import { decodeWriteCommand, encodeWriteResult, type Mutation, ResultKind } from '../../../../src/net/wire/kv_codec.js';

const set = (key: string): Mutation => ({ kind: 'set', key: Buffer.from(key), value: Buffer.from('1') });

t.test('a commit with a lost response is not retried after a lock resolver has removed its record', async (t) => {
  const session = new Session(() => undefined);
  session.open(7);
  const written = { current: null, failedChecks: [], findings: [], applied: true };
  const answer = (step: Operation): void => {
    if (step instanceof WriteOperation) {
      session.number(step.sessionEntry);
      session.assignToShard(step.sessionEntry, step.shardId);
    }
    step.encode(session);
    const content = TransactionStep.decode(decodeWriteCommand(step.body).transaction ?? Buffer.alloc(0)).step;
    // The store commits, a lock resolver cleans up everything, and only then does the client check the
    // status.
    if (content?.$case === 'commit') step.reject(new SkerryError('UNDETERMINED', 'no answer'));
    else step.accept(ResultKind.write, encodeWriteResult({ ...written, revision: content?.$case === 'ask' ? 0 : 5 }));
  };
  const end = await new Promise<string>((resolve) => {
    const port: TransactionPort = {
      runtime: nodeRuntime(),
      sessionId: session.id,
      encodedKey: (key) => key,
      findShardStart: (key) => key,
      shardStarts: () => [],
      divideSpan: (span) => [{ ...span, shard: null }],
      newTransactionId: () => ({ sessionId: session.id, number: 1 }),
      submit: answer,
    };
    const init = { key: Buffer.from('a'), consistency: 0, deadlineMs: Infinity, bytes: 0, reject: () => undefined };
    const core = {
      ...port,
      hasClusterVersion: () => true,
      judgeShard: () => 'responsive' as const,
      locks: new LockReleaser(port),
    };
    const write = new CommitOperation(core, init, [Buffer.from('b')], [set('a'), set('b')], () => undefined, {});
    write.suspend();
    write.onSuspended([[0], [1]], {
      narrow: () => undefined,
      successors: () => [],
      resume: () => resolve('again'),
      finishSuspended: (_write, error) => resolve(error?.code ?? 'written'),
    });
  });
  t.equal(end, 'UNDETERMINED');
});
