import t from 'tap';
import { classifyFailure } from '../../src/storage/dev/rocksdb_dev_engine.js';

t.test('only a failure to lock the directory is classified as locked', async (t) => {
  const codes = {
    'IO error: While lock file: /data/LOCK: Resource temporarily unavailable': 'locked',
    'IO error: lock hold by current process, acquire time 1 acquiring thread 2: /data/LOCK: No locks available':
      'locked',
    'IO error: Failed to create lock file: C:/data/LOCK: The process cannot access the file': 'locked',
    'IO error: While reading a block: /data/000012.sst: Input/output error': 'io',
    'IO error: While appending to file: /var/lock/data/000013.log: No space left on device': 'io',
    'Corruption: block checksum mismatch': 'corruption',
  };
  for (const [message, code] of Object.entries(codes)) t.equal(classifyFailure(new Error(message)).code, code, message);
});
