import { runInNewContext } from 'node:vm';
import t from 'tap';
import { hasCode, toError } from '../../src/base/thrown.js';

t.test('recognizes an error from another context, as under Jest', async (t) => {
  const error: unknown = runInNewContext("Object.assign(new Error('missing'), { code: 'ENOENT' })");
  t.equal(toError(error), error);
  t.ok(hasCode(error, 'ENOENT'));
  t.notOk(hasCode({ code: 'ENOENT' }, 'ENOENT'));
});
