import t from 'tap';
import { readerMailboxBytes } from '../../src/storage/limits.js';
import { Mailbox } from '../../src/storage/rocksdb/reader_mailbox.js';
import { unpackBuffers } from '../../src/storage/rocksdb/rocksdb_protocol.js';

/** The two ends of a mailbox. */
function open(): { pool: Mailbox; reader: Mailbox } {
  const pool = Mailbox.create(new Int32Array(new SharedArrayBuffer(4)));
  return { pool, reader: new Mailbox(pool.memory) };
}

const get = (...keys: string[]) => ({ kind: 'get', keys, bytesMax: 1 << 24 }) as const;

t.test('keys and values keep their bytes, and a response outlives the next job', async (t) => {
  const { pool, reader } = open();
  t.ok(pool.putGet(get('\x00\xff', '', 'k')));
  pool.announceJob();
  t.equal(pool.takeResponse(), null);
  const job = reader.waitForJob();
  t.strictSame(
    job?.keys.map((key) => key.toString('hex')),
    ['00ff', '', '6b'],
  );
  t.equal(job?.bytesMax, 1 << 24);
  t.ok(reader.putResponse([Buffer.from('value'), undefined, Buffer.alloc(0)]));
  const values = unpackBuffers(pool.takeResponse() ?? undefined);
  t.equal(pool.takeResponse(), null);
  pool.putGet(get('another key'));
  t.strictSame(
    values.map((value) => value?.toString()),
    ['value', undefined, ''],
  );
});

t.test('keys or values that do not fit leave the mailbox free for the next job', async (t) => {
  const { pool, reader } = open();
  t.notOk(pool.putGet(get('k'.repeat(readerMailboxBytes - 3))));
  t.ok(pool.putGet(get('k'.repeat(readerMailboxBytes - 4))));
  pool.announceJob();
  t.equal(reader.waitForJob()?.keys[0]?.length, readerMailboxBytes - 4);
  t.notOk(reader.putResponse([Buffer.alloc(readerMailboxBytes - 3)]));
  t.equal(pool.takeResponse(), null);
  t.ok(pool.putGet(get('k')));
});

t.test('a message that is announced during a get comes after it', async (t) => {
  const { pool, reader } = open();
  pool.putGet(get('k'));
  pool.announceJob();
  pool.announceJob();
  t.not(reader.waitForJob(), null);
  reader.putResponse([undefined]);
  t.equal(reader.waitForJob(), null);
  t.not(pool.takeResponse(), null, 'the response is kept');
});
