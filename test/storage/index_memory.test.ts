import t from 'tap';
import { tableBytesPerCacheByteMax } from '../../src/storage/limits.js';
import { nxteditionBinding } from '../../src/storage/rocksdb/nxtedition_binding.js';
import { importNxtedition, type NativeDatabase } from '../../src/storage/rocksdb/nxtedition_module.js';
import { loadTestedBinding } from './tested_binding.js';
import { testDirectory } from '../support/test_directory.js';

const { name } = await loadTestedBinding();
const skip = name !== 'nxtedition' && 'only nxtedition can keep indexes in the cache';

t.test('indexes and filters are in the block cache, unless it is too small for them', { skip }, async (t) => {
  const native = await importNxtedition();
  const path = testDirectory(t);
  let handle: NativeDatabase;
  const binding = nxteditionBinding(
    Object.create(native, { db_init: { value: (at: string) => (handle = native.db_init(at)) } }) as typeof native,
  );
  const [rows, valueBytes] = [16_384, 1_024];
  const db = await binding.open({ path });
  const batch = db.newBatch();
  for (let i = 0; i < rows; i++) batch.put(Buffer.from(`key${i}`), Buffer.alloc(valueBytes));
  batch.write(false);
  await db.close();
  const measureOutside = async (cacheBytes: number): Promise<number> => {
    const reopened = await binding.open({ path, cacheBytes });
    t.equal(reopened.getMany([Buffer.from('key7')])[0]?.length, valueBytes);
    const bytes = Number(native.db_get_property(handle, 'rocksdb.estimate-table-readers-mem'));
    await reopened.close();
    return bytes;
  };
  const cacheBytesMin = (rows * valueBytes) / tableBytesPerCacheByteMax;
  t.ok((await measureOutside(2 * cacheBytesMin)) < rows);
  t.ok((await measureOutside(cacheBytesMin / 2)) > 4 * rows);
});
