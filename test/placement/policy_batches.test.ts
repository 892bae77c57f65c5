import t from 'tap';
import { must } from '../../src/base/assert.js';
import type { SkerryError } from '../../src/client/index.js';
import { TypedFailure } from '../../placement/typed_failure.js';
import { failedPrecondition } from '../../src/model/wire_errors.js';
import { keyspaceName } from '../sim/workload.js';
import { startWholeCluster } from './support/whole_cluster.js';

async function setUp(t: Parameters<typeof startWholeCluster>[0]) {
  const whole = await startWholeCluster(t, { stores: 3, placements: 1 }, {});
  await whole.admin((client) => client.setSettings({ 'pause.splits': true }));
  return { ...whole, proposer: must(whole.cluster.placementLeader(), 'a leader').proposer };
}

t.test('hundreds of concurrent edits succeed although each commit takes 100 ms', async (t) => {
  const { admin, runtime, proposer } = await setUp(t);
  const propose = proposer.propose.bind(proposer);
  proposer.propose = async (command) => {
    await new Promise<void>((resolve) => runtime.after(100, resolve));
    return propose(command);
  };
  const prefixes = Array.from({ length: 300 }, (_, at) => `tenant-${at}/`);
  await admin(async (client) => {
    const results = await Promise.all(prefixes.map((prefix) => client.setKeyspaceRange(keyspaceName, { prefix })));
    t.strictSame(new Set(results.map(({ differences }) => differences.length)), new Set([1]), 'each has its result');
    const { policy, revision } = await client.getKeyspacePolicyEntry(keyspaceName);
    t.strictSame(
      policy.ranges?.map(({ prefix }) => String(prefix)),
      prefixes.toSorted(),
    );
    t.equal(results.filter((result) => result.revision === revision).length, 1);
  });
});

for (const isRejected of [false, true]) {
  t.test(
    `the edits of a batch see each other, ${isRejected ? 'also after its rejection' : 'and fail alone'}`,
    async (t) => {
      const { admin, runtime, proposer } = await setUp(t);
      const propose = proposer.propose.bind(proposer);
      let batches = 0;
      proposer.propose = async (command) => {
        if (command.earlierClaims !== undefined) batches++;
        if (command.earlierClaims !== undefined && isRejected)
          throw new TypedFailure(failedPrecondition('OF_ONE_EDIT'));
        await new Promise<void>((resolve) => runtime.after(200, resolve));
        return propose(command);
      };
      await admin(async (client) => {
        const edits = [
          () => client.setKeyspaceRange(keyspaceName, { prefix: 'a' }),
          () => client.setKeyspaceRange(keyspaceName, { prefix: 'b' }),
          () => client.removeKeyspaceRange(keyspaceName, { prefix: 'a' }),
          () => client.removeKeyspaceRange(keyspaceName, { prefix: 'a' }),
          // It names no ranges, but its command must contain those of the earlier edits.
          () => client.applyKeyspacePolicy(keyspaceName, { voters: 2 }),
        ];
        const results = [];
        for (const edit of edits) {
          results.push(
            edit().then(
              () => 'ok',
              (error: unknown) => (error as SkerryError).details['reason'],
            ),
          );
          await new Promise<void>((resolve) => runtime.after(20, resolve));
        }
        t.strictSame(await Promise.all(results), ['ok', 'ok', 'ok', 'RANGE_NOT_FOUND', 'ok']);
        const { voters, ranges = [] } = await client.getKeyspacePolicy(keyspaceName);
        t.strictSame([voters, ranges.map(({ prefix }) => String(prefix)), batches], [2, ['b'], 1]);
      });
    },
  );
}
