import { once } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import t from 'tap';
import type { LogBatch } from '../../../src/client/index.js';
import { readAheadBytesMax } from '../../../src/tools/mirror/limits.js';
import { readAhead } from '../../../src/tools/mirror/read_ahead.js';
import { assertRejects } from '../../support/assertions.js';

const row = Buffer.alloc(readAheadBytesMax / 4);
const { signal } = new AbortController();

function countingLog(length: number) {
  const log = {
    read: 0,
    isClosed: false,
    async *open(stopped: AbortSignal): AsyncGenerator<LogBatch> {
      try {
        while (log.read < length) {
          stopped.throwIfAborted();
          const revision = ++log.read;
          yield { changes: [{ type: 'set', key: Buffer.of(1), row, revision }], resolved: revision };
        }
        throw new Error('the source is gone');
      } finally {
        log.isClosed = true;
      }
    },
  };
  return log;
}

t.test('reads ahead up to its limit, joins the batches, and stops with its consumer', async (t) => {
  const log = countingLog(Infinity);
  const batches = readAhead((stopped) => log.open(stopped), signal);
  const first = (await batches.next()).value?.resolved ?? 0;
  await nextTurn();
  t.equal(log.read, first + 4);
  const { value } = await batches.next();
  t.strictSame(
    value?.changes.map(({ revision }) => revision - first),
    [1, 2, 3, 4],
  );
  await nextTurn();
  await batches.return();
  t.ok(log.isClosed);
});

t.test('the changes that arrived before a failure are delivered first', async (t) => {
  const log = countingLog(3);
  let resolved = 0;
  const consume = async (): Promise<void> => {
    for await (const batch of readAhead((stopped) => log.open(stopped), signal))
      resolved = await nextTurn(batch.resolved);
  };
  await assertRejects(t, consume(), /the source is gone/);
  t.equal(resolved, 3);
});

t.test('stops although a batch that was already on its way fills the buffer', async (t) => {
  async function* open(stopped: AbortSignal): AsyncGenerator<LogBatch> {
    yield { changes: [], resolved: 1 };
    if (!stopped.aborted) await once(stopped, 'abort');
    yield { changes: [1, 2, 3, 4].map((at) => ({ type: 'set', key: Buffer.of(at), row, revision: 2 })), resolved: 2 };
  }
  const batches = readAhead(open, signal);
  await batches.next();
  t.equal(await Promise.race([batches.return().then(() => 'stopped'), nextTurn('waiting')]), 'stopped');
});
