import t from 'tap';
import { WriteOperation } from '../../../src/client/core/router/operation.js';
import { deadlineError, finalError } from '../../../src/client/core/router/operation_errors.js';
import type { Error as ErrorReply } from '../../../src/gen/skerry/v1/error.js';

const invalid = (reason: string): ErrorReply => ({
  message: reason,
  detail: { $case: 'invalidArgument', value: { field: 'transaction', reason } },
});

t.test(
  'an invalid-argument error proves that earlier attempts had no effect, unless it depends on a store clock',
  async (t) => {
    const init = { key: Buffer.from('a'), consistency: 0, deadlineMs: Infinity, bytes: 0, reject: () => undefined };
    const write = new WriteOperation(init, [], [], () => undefined);
    const codeAfter = (reason: string): string => finalError(write, 'INVALID_ARGUMENT', invalid(reason), reason).code;
    t.equal(codeAfter('REVISION_TOO_LATE'), 'INVALID_ARGUMENT', 'nothing was sent before');
    write.markMaybeApplied();
    t.equal(codeAfter('KEY_TOO_LARGE'), 'INVALID_ARGUMENT');
    t.equal(codeAfter('REVISION_TOO_LATE'), 'UNDETERMINED');
  },
);

t.test('a timeout while placement is unavailable names no store', async (t) => {
  const init = { key: Buffer.from('a'), consistency: 0, deadlineMs: 0, bytes: 0, reject: () => undefined };
  const write = new WriteOperation(init, [], [], () => undefined);
  write.lastFailure = { kind: 'placementUnavailable', storeId: 0, message: 'no member responded' };
  t.match(deadlineError(write).message, /\(last: placementUnavailable, no member responded\)/);
});
