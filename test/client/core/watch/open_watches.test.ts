import t from 'tap';
import { batchOpsMax } from '../../../../src/client/limits.js';
import { OpenWatches } from '../../../../src/client/core/connections/open_watches.js';
import { ResultKind } from '../../../../src/net/wire/kv_codec.js';
import { assertMatch } from '../../../support/assertions.js';

t.test('control messages for many watches are split across frames', async (t) => {
  const watches = new OpenWatches(() => undefined);
  // These watch ids are unknown, so each one must be canceled.
  for (let id = 1; id <= batchOpsMax + 1; id++) watches.dispatch(id, ResultKind.watch, Buffer.alloc(0));
  t.equal(watches.takeControlOps().length, batchOpsMax);
  t.ok(watches.hasControlOps);
  assertMatch(t, watches.takeControlOps(), [{ id: batchOpsMax + 1 }]);
  t.notOk(watches.hasControlOps);
});
