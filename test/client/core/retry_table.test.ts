import t from 'tap';
import { classifyFailure, retryTable, toSkerryError } from '../../../src/client/core/router/retry_table.js';
import { Error as ErrorReply } from '../../../src/gen/skerry/v1/error.js';
import { assertMatch } from '../../support/assertions.js';

t.test('every typed error of the protocol has a row in the retry table', async (t) => {
  // Field numbers of the oneof; an unknown one leaves the detail empty.
  for (let field = 2; field <= 19; field++) {
    const reply = ErrorReply.decode(
      Buffer.from([
        0x0a,
        0x01,
        0x78,
        ((field << 3) % 128) | 2 | (field >= 16 ? 128 : 0),
        ...(field >= 16 ? [field >> 4] : []),
        0,
      ]),
    );
    t.not(reply.detail, undefined, `field ${field} is a typed error`);
    t.equal(classifyFailure(reply), reply.detail?.$case);
    t.not(retryTable[classifyFailure(reply)], undefined);
  }
});

t.test('an error from a newer server is unknown, uncertain and final', async (t) => {
  const reply: ErrorReply = { message: 'news', detail: undefined };
  t.equal(classifyFailure(reply), 'unknown');
  t.strictSame(retryTable.unknown, { action: 'fail', certain: false, code: 'INTERNAL' });
});

t.test('only failures that may hide an applied write are uncertain', async (t) => {
  const uncertain = Object.entries(retryTable).flatMap(([kind, rule]) => (rule.certain ? [] : [kind]));
  t.strictSame(uncertain.sort(), ['connectionLost', 'sessionExpired', 'undetermined', 'unknown']);
});

t.test('an uncertain failure never ends in a code that claims there was no effect', async (t) => {
  for (const [kind, rule] of Object.entries(retryTable)) {
    if (!rule.certain && rule.action === 'fail') t.match(rule.code, /^(UNDETERMINED|INTERNAL)$/, kind);
  }
});

t.test('an error reply keeps its machine-readable details', async (t) => {
  const error = toSkerryError({
    message: 'key too large',
    detail: { $case: 'invalidArgument', value: { field: 'key', reason: 'KEY_TOO_LARGE' } },
  });
  t.equal(error.code, 'INVALID_ARGUMENT');
  t.equal(error.retryable, false);
  assertMatch(t, error.details, { kind: 'invalidArgument', reason: 'KEY_TOO_LARGE' });
});
