import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import t from 'tap';
import { Prng } from '../../src/base/prng.js';
import { dataKey, redoKey } from '../../src/storage/keys.js';
import { loadBinding } from '../../src/storage/rocksdb/load_binding.js';
import { openEngineCopy } from '../../src/tools/salvage/engine_copy.js';
import { decodeFormat1Session } from '../../src/migration/format1/codec.js';
import { format1 } from '../../src/migration/format1/index.js';
import { Format1Sessions } from '../../src/migration/format1/sessions.js';
import { format1StagedSnapshot } from '../../src/migration/format1/staged_snapshot.js';
import { collect } from './support/command.js';
import { buildRelease, requiresRelease } from './support/releases.js';
import { testDirectory } from '../support/test_directory.js';

/** Compares the reader of directory format 1 with the code of 45cd09f, in states that a crash rarely leaves. */

async function importOld<Module>(path: string): Promise<Module> {
  return (await import(pathToFileURL(join(await buildRelease('45cd09f'), 'dist', path)).href)) as Module;
}

type Rows = Iterable<[number, unknown]>;
interface OldTable {
  judge(sessionId: number, sequence: number, retry: boolean, keys: Buffer[]): string;
  record(sessionId: number, sequence: number, ackedBelow: number, index: number, outcome: string, keys: Buffer[]): void;
  copyFor(index: number): OldTable;
  rows(): Rows;
}

t.test('the same retries are skipped, across splits and merges', requiresRelease('45cd09f'), async (t) => {
  const { SessionTable } = await importOld<{ SessionTable: { load(rows: Rows): OldTable } }>('store/session_table.js');
  const { mergeSessions } = await importOld<{ mergeSessions: (...args: unknown[]) => Rows }>('store/session_merge.js');
  const { encodeSessionRecord } = await importOld<{ encodeSessionRecord: (row: unknown) => Buffer }>(
    'store/records.js',
  );
  const load = (old: OldTable): Format1Sessions =>
    new Format1Sessions([...old.rows()].map(([id, row]) => [id, decodeFormat1Session(encodeSessionRecord(row))]));
  const prng = new Prng(1);
  const boundary = Buffer.from('m');
  let shards = [{ old: SessionTable.load([]), reader: new Format1Sessions([]) }];
  const seen = new Set<string>();
  const differences: number[] = [];
  for (let index = 10; index < 14_000; index++) {
    const [target, source] = shards;
    if (index % 1_000 === 0 && target !== undefined) {
      const sourceAbove = prng.chance(0.5);
      if (source === undefined) shards.push({ old: target.old.copyFor(5), reader: target.reader.copyFor(5) });
      else {
        const rows = mergeSessions(target.old.rows(), source.old.rows(), { key: boundary, sourceAbove }, index);
        const reader = target.reader.mergedWith(source.reader, boundary, sourceAbove, index);
        shards = [{ old: SessionTable.load(rows), reader }];
      }
    }
    const shard = shards[prng.int(0, shards.length - 1)];
    if (shard === undefined) throw new Error('there is always a shard');
    if (index % 3_001 === 0) shard.reader = load(shard.old);
    // A few sessions are busy, and the others fill the table until it evicts.
    const sessionId = prng.chance(0.3) ? prng.int(1, 20) : prng.int(21, 20_000);
    const sequence = (index >> 7) + prng.int(0, 6);
    const write = {
      sessionId,
      sequence,
      ackedBelow: sequence - prng.int(0, 4),
      retry: prng.chance(0.4),
      mutations: [],
    };
    write.ackedBelow = Math.max(0, write.ackedBelow);
    const key = Buffer.from(prng.chance(0.5) ? 'a' : 'z');
    const verdict = shard.old.judge(sessionId, sequence, write.retry, [dataKey(1, key)]);
    seen.add(verdict);
    const isSkipped = verdict === 'duplicate' || verdict === 'expired';
    if (shard.reader.check(write, [key]) !== (isSkipped ? 'skip' : verdict)) differences.push(index);
    if (isSkipped) continue;
    const outcome = verdict === 'refused' || prng.chance(0.2) ? 'refused' : 'applied';
    shard.old.record(sessionId, sequence, write.ackedBelow, index, outcome, [dataKey(1, key)]);
    shard.reader.record(write, index, outcome, [key]);
  }
  t.strictSame(differences, []);
  t.equal(seen.size, 4, 'every verdict occurred');
  t.ok(
    [...(shards[0]?.old.rows() ?? [])].some(([id]) => id === 0),
    'sessions were evicted',
  );
});

t.test('a staged snapshot is read', requiresRelease('45cd09f'), async (t) => {
  interface Writer {
    write(chunk: Buffer): Promise<void>;
    finish(): Promise<{ path: string }>;
  }
  const old = await importOld<{ StagedFileWriter: { create(...args: unknown[]): Promise<Writer> } }>(
    'src/multiraft/staging.js',
  );
  const { NodeDisk } = await importOld<{ NodeDisk: new () => unknown }>('src/raftlog/node_disk.js');
  const header = {
    groupId: 1,
    replicaId: 2,
    meta: { index: 9, term: 6 },
    descriptor: Buffer.from('shard'),
    formatVersion: 1,
  };
  const writer = await old.StagedFileWriter.create(new NodeDisk(), testDirectory(t), 'staged', header);
  const chunks = [Buffer.from('first'), Buffer.alloc(100_000, 7)];
  for (const chunk of chunks) await writer.write(chunk);
  t.strictSame(await collect(format1StagedSnapshot((await writer.finish()).path).read()), chunks);
});

t.test('a range delete that a crash interrupted is completed', async (t) => {
  const path = testDirectory(t);
  mkdirSync(join(path, 'engine'));
  const { binding } = await loadBinding(['nxtedition']);
  const db = await binding.open({ path: join(path, 'engine') });
  const batch = db.newBatch();
  for (const key of 'abc') batch.put(Buffer.from(key), Buffer.from('1'));
  // Two operations: delete the range from a to c, and put d = 2.
  const record = ['02000000', '02', '01000000', '01000000', '6163', '00', '01000000', '01000000', '6432'];
  batch.put(redoKey, Buffer.from(record.join(''), 'hex'));
  batch.write(true);
  await db.close();
  const source = {
    kind: 'store',
    path,
    id: 1,
    clusterId: 1,
    binding: undefined,
    enginePath: join(path, 'engine'),
    logPath: '',
    fingerprint: '',
  } as const;
  const { engine } = await openEngineCopy({ ...source, format: format1 }, path);
  const values = await engine.getMany(['a', 'b', 'c', 'd'].map((key) => Buffer.from(key)));
  t.strictSame(
    values.map((value) => value?.toString() ?? null),
    [null, null, '1', '2'],
  );
  await engine.close();
});
