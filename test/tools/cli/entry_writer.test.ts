import { setImmediate as nextTurn } from 'node:timers/promises';
import { Readable } from 'node:stream';
import t from 'tap';
import { EntryWriter } from '../../../src/tools/cli/import/entry_writer.js';
import { ImportReport } from '../../../src/tools/cli/import/import_report.js';
import { type SkerryClient, SkerryError } from '../../../src/client/index.js';
import { assertRejects } from '../../support/assertions.js';

/** Imports the pairs into a store that rejects a write with the error that `admit` throws. */
async function importPairs(pairs: readonly string[][], admit: (value: string, inFlight: number) => void) {
  const stored = new Map<string, string>();
  let inFlight = 0;
  let counted = 0;
  const set = async (key: Buffer, value: Buffer): Promise<void> => {
    admit(String(value), inFlight);
    inFlight++;
    await nextTurn();
    inFlight--;
    stored.set(String(key), String(value));
  };
  const entries = pairs.map(([key = '', value = ''], line) => {
    return { line, key: Buffer.from(key), value: Buffer.from(value), tag: 0, expiresAt: undefined };
  });
  const client = { set } as unknown as SkerryClient;
  await new EntryWriter(client, new ImportReport(), () => counted++).writeAll(Readable.from(entries));
  return { stored, counted };
}

const busy = new SkerryError('SERVER_BUSY', 'the keyspace has reached its request rate limit');

t.test('an import slows down when writes are rejected, and loses none', async (t) => {
  const pairs = Array.from({ length: 500 }, (_, id): [string, string] => [`item/${id}`, String(id)]);
  let rejections = 0;
  const { stored, counted } = await importPairs(pairs, (_, inFlight) => {
    if (inFlight < 40) return;
    rejections++;
    throw busy;
  });
  t.ok(rejections > 0);
  t.equal(counted, 500);
  t.strictSame([...stored].sort(), pairs.sort());
});

t.test('a rejected entry does not overwrite a later one of its key', async (t) => {
  let attempts = 0;
  const pairs = ['old', 'new'].map((value) => ['key', value]);
  const { stored } = await importPairs(pairs, () => {
    if (attempts++ === 0) throw busy;
  });
  t.equal(stored.get('key'), 'new');
});

t.test('any other error ends the import', async (t) => {
  const importing = importPairs([['key', 'value']], () => {
    throw new SkerryError('QUOTA_EXCEEDED', 'the keyspace is full');
  });
  await assertRejects(t, importing, { code: 'QUOTA_EXCEEDED' });
});
