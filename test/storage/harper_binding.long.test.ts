import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { packageRoot } from '../../src/base/package_root.js';
import { runFile, withHarper } from '../support/harper_runs.js';

// The other files of the engine suite do not open a production binding.
const opensRocksdb = /^(rocksdb_(?!dev_)|batch_applier|rebuild|space_reclaimer).*\.test\.ts$/;
for (const name of readdirSync(join(packageRoot, 'test/storage'))) {
  if (opensRocksdb.test(name)) runFile(`storage/${name}`, withHarper);
}

// Only this newer Node.js has the post-quantum key exchange.
runFile('net/tls/tls_files.test.ts', withHarper);
