import t from 'tap';
import { SkerryError, type SkerryErrorCode } from '../../../src/client/index.js';
import { DenoKvError } from '../../../src/frontends/deno_kv/data/values.js';
import { toHttpError } from '../../../src/frontends/deno_kv/http_error.js';

/** Clients retry after a 5xx, including writes, so a 5xx must mean that nothing was applied. */
t.test('returns a 5xx only for transient errors that applied nothing', async (t) => {
  const statusOf = (code: SkerryErrorCode, details = {}): number =>
    toHttpError(new SkerryError(code, 'why', { details })).status;
  t.equal(statusOf('SERVER_BUSY'), 503);
  t.equal(statusOf('DEADLINE_EXCEEDED'), 503);
  t.equal(statusOf('ABORTED'), 503);
  t.equal(statusOf('ABORTED', { maybeApplied: true }), 409);
  t.equal(statusOf('CLIENT_CLOSED', { maybeApplied: true }), 409);
  t.equal(statusOf('UNDETERMINED'), 409);
  t.equal(statusOf('INTERNAL'), 409);
  t.equal(toHttpError(new Error('a bug')).status, 409);
  t.equal(statusOf('INVALID_ARGUMENT'), 400);
  t.equal(statusOf('PERMISSION_DENIED'), 403);
  t.equal(toHttpError(new DenoKvError('too long')).status, 400);
});
