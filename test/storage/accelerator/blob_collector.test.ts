import t from 'tap';
import { Prng } from '../../../src/base/prng.js';
import type { BlobStore, DataFiles } from '../../../src/storage/accelerator/accelerator.js';
import { BlobCollector } from '../../../src/storage/accelerator/blob_collector.js';
import { blobFileBytes } from '../../../src/storage/limits.js';
import { collection } from '../../../src/storage/space/limits.js';

const MiB = 2 ** 20;
const flushBytes = 96 * MiB;
/** The tables of the model are this small, so that their compactions always fit (compaction_guard.test.ts). */
const tableFileBytes = MiB;
const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);

/** Models RocksDB's accounting. Hidden garbage shows once the later writes have reached the last level. */
class Model implements BlobStore {
  blobs: { number: number; bytes: number; garbageBytes: number; hiddenBytes: number }[] = [];
  tableBytes = MiB;
  /** The levels between the later writes and the last level. */
  depth = 1;
  capacityBytes = Infinity;
  releasedBytes = 0;
  largeRanges = 0;
  copiedBytes = 0;
  nowMs = 0;
  share = 0;
  views: number[] = [];
  /** The files that views keep. */
  pinnedBytes = 0;
  #lastFile = 0;
  readonly #collector = new BlobCollector(this, {
    releasedBytes: () => this.releasedBytes,
    largeRanges: () => this.largeRanges,
    writes: () => this.releasedBytes,
    views: () => this.views,
    room: () => {
      const { pinnedBytes } = this;
      const listedBytes = this.bytes + pinnedBytes;
      return {
        bytes: this.capacityBytes - listedBytes - flushBytes,
        reservedBytes: blobFileBytes,
        pinnedBytes,
        listedBytes,
        unfinishedBytes: 0,
      };
    },
    isBusy: () => this.share > 0,
    nowMs: () => this.nowMs,
  });

  get bytes(): number {
    return this.tableBytes + sum(this.blobs.map(({ bytes }) => bytes));
  }

  get liveBytes(): number {
    return this.bytes - sum(this.blobs.map((blob) => blob.garbageBytes + blob.hiddenBytes));
  }

  add(bytes: number, hiddenShare = 0): void {
    this.blobs.push({ number: ++this.#lastFile, bytes, garbageBytes: 0, hiddenBytes: bytes * hiddenShare });
  }

  async limitCompactions(): Promise<void> {}

  async flush(): Promise<void> {}

  async rewrite(): Promise<boolean> {
    throw new Error('every compaction fits');
  }

  async listFiles(): Promise<DataFiles> {
    const table = {
      oldestBlob: 0,
      hasLargeValues: false,
      firstKey: 0,
      lastKey: 0,
      isCompacting: false,
      rows: 0,
      coveredBytes: 0,
    };
    const upper = Array.from({ length: this.depth }, (_, at) => ({ ...table, level: 6 - this.depth + at, bytes: 0 }));
    const oldestBlob = this.blobs[0]?.number ?? 0;
    const last = { ...table, level: 6, bytes: tableFileBytes, oldestBlob };
    // The other table files have no references, and overlap nothing.
    const others = { ...table, level: 6, bytes: this.tableBytes - tableFileBytes, firstKey: 1, lastKey: 1 };
    const tables = [...upper, last, others].map((one, number) => ({ ...one, number }));
    return {
      blobs: this.blobs,
      tables,
      levels: 7,
      baseLevel: 1,
      fileBytes: blobFileBytes,
      bufferedBytes: 0,
      isPaused: false,
    };
  }

  async pushDown(): Promise<void> {
    this.depth = Math.max(0, this.depth - 1);
    if (this.depth > 0) return;
    for (const blob of this.blobs) [blob.garbageBytes, blob.hiddenBytes] = [blob.garbageBytes + blob.hiddenBytes, 0];
  }

  async relocateOldest(share: number): Promise<void> {
    this.share = share;
  }

  #relocate(): { peakBytes: number; lastFile: number } {
    const [count, lastFile] = [Math.floor(this.share * this.blobs.length), this.#lastFile];
    const liveBytes = sum(this.blobs.slice(0, count).map((blob) => blob.bytes - blob.garbageBytes));
    for (let left = liveBytes; left > 0; left -= blobFileBytes) this.add(Math.min(left, blobFileBytes));
    const peakBytes = count === 0 ? 0 : this.bytes + this.pinnedBytes;
    const copied = this.blobs.splice(0, count);
    if (this.views.length > 0) this.pinnedBytes += sum(copied.map(({ bytes }) => bytes));
    this.copiedBytes += liveBytes;
    return { peakBytes, lastFile };
  }

  async runUntilRest(isSpaceLow = false): Promise<void> {
    for (let steps = 0; await this.#collector.step(isSpaceLow); steps++) {
      if (steps > 2_000) throw new Error('the collector does not rest');
      const first = this.#relocate();
      // The next round is written before the files of this one are deleted, and before the next step.
      const next = this.blobs.slice(0, Math.floor(this.share * this.blobs.length));
      const unplanned = next.filter(({ number }) => number <= first.lastFile);
      const peakBytes = first.peakBytes + sum(unplanned.map((blob) => blob.bytes - blob.garbageBytes));
      if (peakBytes > this.capacityBytes - flushBytes) throw new Error('a relocation has filled the disk');
    }
    if (this.share !== 0) throw new Error('RocksDB keeps relocating');
  }
}

t.test('space returns wherever the garbage is, with little free space and at most one copy', async (t) => {
  const failures: string[] = [];
  for (let seed = 1; seed <= 400; seed++) {
    const prng = new Prng(seed);
    const model = new Model();
    const [files, deadShare, isSpaceLow] = [prng.int(30, 200), 0.9 * prng.random(), prng.chance(0.3)];
    const firstDead = prng.chance(0.5) ? 0 : prng.int(0, files);
    for (let at = 0; at < files; at++) model.add(prng.int(1, 64) * MiB, at >= firstDead ? deadShare : 0);
    model.tableBytes += model.bytes * prng.random() ** 4;
    model.depth = prng.int(1, 4);
    model.capacityBytes = model.bytes + flushBytes + blobFileBytes * (prng.chance(0.5) ? 2.05 : 1_000);
    // After a restart, or among many small rows, the estimate misses what was released.
    if (prng.chance(0.7)) model.releasedBytes = model.bytes - model.liveBytes;
    else model.nowMs = collection.pushIntervalMsMin + model.tableBytes / collection.pushBytesPerMs;
    const bytesBefore = model.bytes;
    await model.runUntilRest(isSpaceLow);
    const [size, copies] = [model.bytes / model.liveBytes, model.copiedBytes / model.liveBytes];
    const { gainShare } = isSpaceLow ? collection.scarce : collection.ample;
    const gain = (bytesBefore - model.bytes + 1) / model.copiedBytes;
    if (size > (isSpaceLow ? 1 + gainShare + collection.scarce.deadShare : 1.5) || copies > 1.01 || gain < gainShare)
      failures.push(`seed ${seed}: size ${size}, ${copies} copies, gain ${gain}`);
  }
  t.strictSame(failures, []);
});

/** Removes one of 20 replicas, whose values are spread over all files, every `intervalMs`. */
async function removeReplicas(model: Model, count: number, intervalMs: number, isSpaceLow = false): Promise<void> {
  for (let removed = 0; removed < count; removed++) {
    const liveBytes = model.liveBytes;
    const share = 1 / (20 - model.largeRanges++);
    for (const blob of model.blobs) blob.hiddenBytes += share * (blob.bytes - blob.garbageBytes - blob.hiddenBytes);
    model.releasedBytes += liveBytes - model.liveBytes;
    model.nowMs += intervalMs;
    await model.runUntilRest(isSpaceLow);
  }
}

function newFullModel(): Model {
  const model = new Model();
  for (let at = 0; at < 20; at++) model.add(blobFileBytes);
  return model;
}

t.test('values are not copied while replicas leave, but soon afterwards', async (t) => {
  const model = newFullModel();
  await removeReplicas(model, 15, 5_000);
  t.equal(model.copiedBytes, 0);
  model.nowMs += collection.removals.gapMs;
  await model.runUntilRest();
  t.ok(model.bytes < 1.5 * model.liveBytes);
});

t.test('removals delay a relocation only for a limited time, and not if space matters', async (t) => {
  const slow = newFullModel();
  await removeReplicas(slow, 15, collection.removals.waitMsMax / 4);
  t.ok(slow.copiedBytes > 0, 'the removals take long');

  const full = newFullModel();
  await removeReplicas(full, 10, 5_000);
  await removeReplicas(full, 1, 5_000, true);
  t.ok(full.copiedBytes > 0, 'the disk is full');

  const growing = newFullModel();
  await removeReplicas(growing, 10, 5_000);
  growing.add(2 * collection.removals.growthShare * growing.bytes);
  await removeReplicas(growing, 1, 5_000);
  t.ok(growing.copiedBytes > 0, 'the files grow');
});

t.test('many small files are merged once', async (t) => {
  const model = new Model();
  for (let at = 0; at < 1_000; at++) model.add(10_000);
  await model.runUntilRest();
  t.ok(model.blobs.length < 10, `${model.blobs.length} files`);
  model.copiedBytes = 0;
  await model.runUntilRest();
  t.equal(model.copiedBytes, 0);
});

t.test('nothing is copied while not even two rounds of one file fit', async (t) => {
  const model = new Model();
  for (let at = 0; at < 10; at++) model.add(blobFileBytes, 0.5);
  model.releasedBytes = model.bytes / 2;
  model.capacityBytes = model.bytes + flushBytes + MiB;
  await model.runUntilRest(true);
  t.equal(model.copiedBytes, 0);
  model.capacityBytes += blobFileBytes + 2 * tableFileBytes;
  await model.runUntilRest(true);
  t.equal(model.bytes, model.liveBytes);
});

t.test('a full disk does not copy many old values to free a few new ones', async (t) => {
  const model = newFullModel();
  model.add(blobFileBytes, 0.9);
  model.releasedBytes = model.bytes - model.liveBytes;
  await model.runUntilRest(true);
  t.equal(model.copiedBytes, 0);
});

function newHalfDeadModel(): Model {
  const model = new Model();
  for (let at = 0; at < 20; at++) model.add(blobFileBytes, 0.5);
  model.releasedBytes = model.bytes / 2;
  return model;
}

t.test('nothing is copied while a view keeps the old files', async (t) => {
  for (const isSpaceLow of [false, true]) {
    const model = newHalfDeadModel();
    model.views = [1];
    await model.runUntilRest(isSpaceLow);
    model.views = [1, 2];
    await model.runUntilRest(isSpaceLow);
    t.equal(model.copiedBytes, 0);
    model.views = [];
    await model.runUntilRest(isSpaceLow);
    t.ok(model.bytes < 1.5 * model.liveBytes);
  }
});

t.test('views that overlap without a gap do not stop collection, and pin only a part of the free space', async (t) => {
  const model = newHalfDeadModel();
  const capacityBytes = model.bytes + flushBytes + 6 * blobFileBytes;
  model.capacityBytes = capacityBytes;
  for (let view = 1; view <= 20; view++) {
    [model.views, model.pinnedBytes] = [[view], 0];
    await model.runUntilRest();
    t.ok(capacityBytes - model.bytes - model.pinnedBytes >= flushBytes + 2 * blobFileBytes);
  }
  t.ok(model.bytes < 1.5 * model.liveBytes);
});
