import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { idempotencyTag } from '../../src/net/wire/client_rows.js';
import { skipWithoutGo } from './go_toolchain.js';
import { checkHistories } from './histories.js';
import { skipWithoutPython } from './python_toolchain.js';

const options = { skip: skipWithoutGo || skipWithoutPython };

t.test('three languages stay serializable through lost responses, kills, splits and merges', options, async (t) => {
  const kv = await checkHistories(t, packageRoot);
  t.equal(await kv.raw.count({ prefix: Buffer.of(idempotencyTag) }), 0, 'no commit has left a record');
});
