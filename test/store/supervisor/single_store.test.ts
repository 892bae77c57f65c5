import { readdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { lockStoreDirectory } from '../../../src/base/locks/directory_lock.js';
import { storeConfigSchema } from '../../../store/store_config.js';
import { needsSupervisor } from '../../../store/supervisor/process_plan.js';
import { moveSingleStore } from '../../../store/supervisor/single_store.js';
import { testDirectory } from '../../support/test_directory.js';

const store = () => ({ identity: '{}', raftlog: {}, engine: {}, 'engine.new': {} });
const list = (...path: string[]): string[] => readdirSync(join(...path)).sort();

t.test('moves only the files of the store', async (t) => {
  const dataDir = testDirectory(t, { ...store(), 'process-1': store(), 'identity.pem': '', 'staging.yaml': '' });
  t.equal(moveSingleStore(dataDir), null);
  t.strictSame(list(dataDir), ['identity.pem', 'process-0', 'process-1', 'staging.yaml']);
  t.strictSame(list(dataDir, 'process-0'), list(dataDir, 'process-1'));
});

t.test('finishes an interrupted move, even if only one process is configured', async (t) => {
  const dataDir = testDirectory(t, { raftlog: {}, 'process-0.moving': { identity: '{}', engine: {} } });
  t.ok(needsSupervisor(storeConfigSchema.parse({ placement: ['p:1'], dataDir })));
  t.equal(moveSingleStore(dataDir), null);
  t.strictSame([list(dataDir), list(dataDir, 'process-0')], [['process-0'], ['engine', 'identity', 'raftlog']]);
});

t.test('a store that runs or cannot be moved stays complete', async (t) => {
  const dataDir = testDirectory(t, { ...store(), 'process-0': { other: '' } });
  const before = list(dataDir);
  const lock = lockStoreDirectory(dataDir);
  t.throws(() => moveSingleStore(dataDir), /is in use/);
  lock.release();
  t.match(moveSingleStore(dataDir), /ENOTEMPTY|EEXIST/);
  t.strictSame(list(dataDir), before);
  symlinkSync('../staging', join(dataDir, 'staging'));
  t.match(moveSingleStore(dataDir), /staging is a symbolic link/);
});
