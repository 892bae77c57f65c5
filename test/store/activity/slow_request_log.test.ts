import t from 'tap';
import { silentLogger } from '../../../src/base/logger.js';
import { noPhases } from '../../../src/model/request_phases.js';
import type { RequestPhases } from '../../../src/gen/skerry/v1/activity.js';
import { slowRequestLogMs, slowRequestsKeptMax, slowRequestsPerPhaseMax } from '../../../store/activity/limits.js';
import { SlowRequestLog } from '../../../store/activity/slow_request_log.js';
import { assertMatch } from '../../support/assertions.js';

function createLog(thresholdMs = 100) {
  const time = { ms: 0 };
  const lines: object[] = [];
  const logger = { ...silentLogger, warn: (fields: object) => void lines.push(fields) };
  const log = new SlowRequestLog({ nowMs: () => time.ms, wallMs: () => time.ms }, logger, thresholdMs);
  const details = {
    keyspaceId: 1,
    shardId: 2,
    operation: 'write',
    key: Buffer.from('secret'),
    bytes: 9,
    outcome: 'ok',
  };
  const add = (phases: Partial<RequestPhases>): void => log.add({ ...noPhases, ...phases }, () => details);
  return { log, time, lines, add };
}

t.test('a flood keeps its slowest requests, and hides no other cause', async (t) => {
  const { log, add } = createLog();
  add({ lockWaitUs: 100_000 });
  for (let n = 1; n <= 10_000; n++) add({ commitUs: 1_000_000 + n });
  const taken = log.take();
  t.equal(log.count, 10_001);
  t.equal(taken.length, 1 + slowRequestsPerPhaseMax);
  assertMatch(t, taken.slice(0, 2), [{ phases: { lockWaitUs: 100_000 } }, { phases: { commitUs: 1_010_000 } }]);
});

t.test('the server log gets the slowest request every few seconds, without its key', async (t) => {
  const { log, time, lines, add } = createLog();
  for (; time.ms <= slowRequestLogMs; time.ms += 1_000) {
    add({ commitUs: time.ms === 2_000 ? 900_000 : 200_000, syncUs: 150_000, queueUs: 1_000 });
    log.take();
  }
  assertMatch(t, lines, [
    { operation: 'write', shardId: 2, totalMs: 201, commitMs: 200, syncMs: 150, others: 0 },
    { totalMs: 901, others: slowRequestLogMs / 1_000 - 1 },
  ]);
  t.equal(lines.length, 2);
  t.notMatch(JSON.stringify(lines), /secret|"key"/);
});

t.test('sends each record once per session, and keeps a bounded number for the next one', async (t) => {
  const { log, add } = createLog();
  for (let n = 0; n < 2 * slowRequestsKeptMax; n++) {
    add({ engineUs: 200_000 });
    t.equal(log.take().length, 1);
  }
  log.resend();
  const again = log.take();
  t.equal(again.length, slowRequestsKeptMax);
  t.equal(again.at(-1)?.sequence, 2 * slowRequestsKeptMax);
  t.strictSame(log.take(), []);
});

t.test('a threshold of 0 disables the log', async (t) => {
  t.equal(createLog(0).log.thresholdUs, Infinity);
});
