import t from 'tap';
import { silentLogger } from '../../../src/base/logger.js';
import { fileCheckMs, idleFileCheckMs } from '../../../src/consensus/log/limits.js';
import { openRaftLog } from '../../../src/consensus/log/raft_log.js';
import { MemoryDisk } from '../../../src/testing/simulated/memory_disk.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { append, create, directory, entry } from './support.js';

const segmentBytes = 8192;
const first = `${directory}/000000000001.log`;

async function openWatched() {
  const [disk, clock] = [new MemoryDisk(), new VirtualClock()];
  const fatal: Error[] = [];
  const options = { disk, directory, runtime: new VirtualRuntime(clock, 1), logger: silentLogger, segmentBytes };
  const log = await openRaftLog({ ...options, onFatal: (error) => fatal.push(error) });
  await log.write([create(1)]);
  log.watchFiles([]);
  let index = 0;
  const write = async (): Promise<number> => {
    await log.write([append(1, entry(++index, 1, 'x'.repeat(500)))]);
    return index;
  };
  return { disk, clock, log, fatal, write };
}

async function readFile(disk: MemoryDisk, path: string): Promise<Buffer> {
  return Buffer.from(await (await disk.open(path, { create: false })).read(0, segmentBytes));
}

async function writeFile(disk: MemoryDisk, path: string, content: Buffer): Promise<void> {
  await (await disk.open(path, { create: true })).writeThrough([content], 0);
}

async function replaceFile(disk: MemoryDisk, path: string, content: Buffer): Promise<void> {
  await disk.unlink(path);
  await writeFile(disk, path, content);
}

/** Each gets an earlier content of the first segment. */
const losses: Record<string, (disk: MemoryDisk, earlier: Buffer) => Promise<void>> = {
  'the current segment is deleted': (disk) => disk.unlink(first),
  'the next segment is deleted': (disk) => disk.unlink(`${directory}/000000000002.log`),
  'the identity is deleted': (disk) => disk.unlink(`${directory}/identity`),
  'a segment is replaced with an exact copy': async (disk) => replaceFile(disk, first, await readFile(disk, first)),
  'a segment is replaced with an empty file': (disk) => replaceFile(disk, first, Buffer.alloc(0)),
  'a segment is overwritten with an earlier copy': (disk, earlier) => writeFile(disk, first, earlier),
};

for (const [name, lose] of Object.entries(losses)) {
  void t.test(`the log fails at its next check if ${name}`, async (t) => {
    const { disk, clock, fatal, write } = await openWatched();
    const earlier = await readFile(disk, first);
    await write();
    await clock.advance(1.5 * fileCheckMs);
    t.strictSame(fatal, []);
    await lose(disk, earlier);
    await write();
    await clock.advance(fileCheckMs);
    assertMatch(t, fatal, [{ code: 'fileLost', message: /raftlog\/.* while the server was running/ }]);
    await assertRejects(t, write(), { code: 'failed' });
  });
}

void t.test('an idle log notices a loss too', async (t) => {
  const { disk, clock, fatal } = await openWatched();
  await clock.advance(1.5 * fileCheckMs);
  await disk.unlink(first);
  await clock.advance(idleFileCheckMs + fileCheckMs);
  t.equal(fatal.length, 1);
});

void t.test('neither segments that are recycled during a check nor a failed check fail the log', async (t) => {
  const { disk, clock, log, fatal, write } = await openWatched();
  let opens = 0;
  disk.intercept = (operation, path) => {
    if (operation !== 'open' || !path.endsWith('.log')) return undefined;
    if (++opens % 10 === 0) throw new Error('too many open files');
    return new Promise((resolve) => void clock.addTimer(700, resolve));
  };
  for (let round = 0; round < 400; round++) {
    await log.write([{ kind: 'compact', groupId: 1, index: await write(), term: 1 }]);
    await clock.advance(100);
  }
  t.ok(opens > 20);
  t.notOk((await disk.list(directory)).includes('000000000010.log'), 'segments were recycled');
  t.strictSame(fatal, []);
  await clock.resolve(log.close());
});
