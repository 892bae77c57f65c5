import t from 'tap';
import { Prng } from '../../../src/base/prng.js';
import { type Measurement, noEngineSpace, SpaceAccount } from '../../../src/storage/space/account.js';
import { collection, slowing, smallWrites, spacePromise } from '../../../src/storage/space/limits.js';

const MiB = 2 ** 20;
const reserveBytes = 256 * MiB;
const segmentBytes = 64 * MiB;
const stepMs = 100;

/**
 * A disk whose engine does the worst that its figures allow. A write takes three times its size until the next
 * flush, the background work takes all of its need at once, and collection may be slow.
 */
class Model {
  readonly account = new SpaceAccount(reserveBytes);
  liveBytes = 0;
  deadBytes = 0;
  /** The dead bytes that a snapshot keeps, or null if none is open. */
  pinnedBytes: number | null = null;
  workBytes = 140 * MiB;
  nowMs = 0;
  lowestFreeBytes = Infinity;
  #copiedBytes = 0;
  #isCollecting = false;
  readonly totalBytes: number;

  constructor(totalBytes: number) {
    this.totalBytes = totalBytes;
    this.measure();
  }

  get usedBytes(): number {
    return this.liveBytes + this.deadBytes + (this.pinnedBytes ?? 0) + this.#copiedBytes;
  }

  get isPromised(): boolean {
    const { liveFactor, constantBytes } = spacePromise;
    return this.totalBytes >= liveFactor * this.liveBytes + (this.pinnedBytes ?? 0) + constantBytes;
  }

  write(bytes: number, replacedShare: number): boolean {
    if (!this.account.reserveWrite(bytes)) return false;
    this.liveBytes += bytes;
    this.#copiedBytes += 2 * bytes;
    this.release(replacedShare * bytes);
    return true;
  }

  release(wantedBytes: number): void {
    const bytes = Math.min(this.liveBytes, Math.floor(wantedBytes));
    this.liveBytes -= bytes;
    if (this.pinnedBytes === null) this.deadBytes += bytes;
    else this.pinnedBytes += bytes;
  }

  toggleSnapshot(): void {
    [this.deadBytes, this.pinnedBytes] = this.pinnedBytes === null ? [0, this.deadBytes] : [this.pinnedBytes, null];
  }

  work(freedBytesMax: number): void {
    this.lowestFreeBytes = Math.min(
      this.lowestFreeBytes,
      this.totalBytes - this.usedBytes - this.workBytes - segmentBytes,
    );
    this.#copiedBytes = 0;
    const share = this.account.state === 'enough' ? 1 / 3 : collection.scarce.gainShare;
    const isWorthwhile = (): boolean => this.deadBytes > share * this.liveBytes;
    if (isWorthwhile()) this.deadBytes -= Math.min(this.deadBytes, freedBytesMax);
    this.#isCollecting = isWorthwhile();
    this.nowMs += stepMs;
  }

  measure(): void {
    const { nowMs, totalBytes, usedBytes, deadBytes, workBytes } = this;
    this.account.update({
      nowMs,
      totalBytes,
      freeBytes: totalBytes - usedBytes,
      usedBytes,
      engine: { deadBytes, pinnedBytes: this.pinnedBytes ?? 0, workBytes, collectionBytes: 64 * MiB },
      segmentBytes,
      stagedBytes: 0,
      writtenBytes: this.account.writtenBytes,
      isCollecting: this.#isCollecting,
    });
  }
}

t.test('the disk never fills up, and no write is rejected while it holds what the promise asks', (t) => {
  const failures: string[] = [];
  const seen = { enough: 0, slowed: 0, full: 0, slowedWhilePromised: 0 };
  for (let seed = 1; seed <= 200; seed++) {
    const prng = new Prng(seed);
    const model = new Model(prng.int(1_500, 20_000) * MiB);
    const freedBytesMax = prng.int(1, 60) * MiB;
    let replacedShare = 0;
    for (let step = 0; step < 2_000; step++) {
      if (prng.chance(0.01)) replacedShare = prng.chance(0.6) ? 1 : 2 * prng.random();
      if (prng.chance(0.005)) model.toggleSnapshot();
      if (prng.chance(0.002)) model.release(prng.random() * model.liveBytes);
      for (let writes = prng.int(0, 20); writes > 0; writes--) model.write(prng.int(1, 8 * MiB), replacedShare);
      model.work(freedBytesMax);
      model.measure();
      const { state, figures } = model.account;
      seen[state]++;
      if (state === 'slowed' && model.isPromised) seen.slowedWhilePromised++;
      if (state === 'full' && model.isPromised) failures.push(`seed ${seed} rejects writes at step ${step}`);
      if (figures.liveBytes + figures.deadBytes + figures.pinnedBytes !== model.usedBytes)
        failures.push(`seed ${seed} loses bytes at step ${step}`);
    }
    if (model.lowestFreeBytes < 0) failures.push(`seed ${seed} lacks ${-model.lowestFreeBytes} bytes`);
  }
  t.strictSame(failures.slice(0, 5), []);
  t.ok(Math.min(...Object.values(seen)) > 1_000, `every state was reached: ${JSON.stringify(seen)}`);
  t.end();
});

function measure(account: SpaceAccount, changes: Partial<Measurement>): string {
  const sizes = { totalBytes: 10_000 * MiB, freeBytes: 0, usedBytes: 5_000 * MiB, segmentBytes, stagedBytes: 0 };
  account.update({ ...sizes, nowMs: 0, engine: noEngineSpace, writtenBytes: 0, isCollecting: false, ...changes });
  return `${account.state} ${account.level}`;
}

t.test('writers wait for a collection only while it may free enough', (t) => {
  const account = new SpaceAccount(reserveBytes);
  const short = { freeBytes: reserveBytes - MiB, isCollecting: true };
  t.equal(measure(account, short), 'slowed enough');
  t.equal(measure(account, { ...short, nowMs: slowing.msMax - 1 }), 'slowed enough');
  const late = { ...short, nowMs: slowing.msMax };
  t.equal(measure(account, late), 'full full');
  const engine = { ...noEngineSpace, deadBytes: 100 * MiB };
  t.equal(measure(account, { ...late, engine }), 'slowed enough', 'a deletion has made it worthwhile');
  const rested = { ...late, engine, isCollecting: false };
  t.equal(measure(account, rested), 'slowed enough', 'its files may not be deleted yet');
  t.equal(measure(account, { ...rested, nowMs: late.nowMs + slowing.msMin }), 'full full');
  t.equal(measure(account, { ...late, freeBytes: reserveBytes + MiB }), 'full full', 'hysteresis');
  t.equal(measure(account, { ...late, freeBytes: 2 * reserveBytes }), 'enough enough');
  t.end();
});

t.test('a collection that was expected to free enough gets its time, even if the estimate falls', (t) => {
  const failures: string[] = [];
  let rejections = 0;
  for (let seed = 1; seed <= 200; seed++) {
    const prng = new Prng(seed);
    const account = new SpaceAccount(reserveBytes);
    let [nowMs, hopefulMs] = [0, 0];
    for (let step = 0; step < 300; step++) {
      const [isCollecting, deadBytes] = [prng.chance(0.95), prng.chance(0.03) ? 500 * MiB : prng.int(0, 50) * MiB];
      if (isCollecting && deadBytes > 100 * MiB) hopefulMs = nowMs;
      const wasFull = account.state === 'full' && hopefulMs < nowMs;
      measure(account, { nowMs, isCollecting, freeBytes: 156 * MiB, engine: { ...noEngineSpace, deadBytes } });
      const isFull = wasFull || nowMs - hopefulMs >= (isCollecting ? slowing.msMax : slowing.msMin);
      if (isFull) rejections++;
      if (isFull !== (account.state === 'full')) failures.push(`seed ${seed} is ${account.state} at step ${step}`);
      nowMs += prng.int(100, 2_000);
    }
  }
  t.strictSame(failures.slice(0, 5), []);
  t.ok(rejections > 1_000, `${rejections} measurements reject`);
  t.end();
});

t.test('the reserve grows with the need of the engine and with incoming replicas', (t) => {
  const account = new SpaceAccount(reserveBytes);
  const engine = { ...noEngineSpace, workBytes: 500 * MiB, collectionBytes: 100 * MiB };
  t.equal(measure(account, { engine, freeBytes: 1_000 * MiB, stagedBytes: 50 * MiB }), 'enough enough');
  t.equal(account.figures.reservedBytes, (500 + 64 + 100 + 50) * MiB);
  t.strictSame([account.fitsReplicas(168 * MiB), account.fitsReplicas(169 * MiB)], [true, false]);
  t.equal(measure(account, { engine, freeBytes: 563 * MiB }), 'slowed critical');
  t.end();
});

t.test('a large deletion on a disk with room does not stop the writers', (t) => {
  const account = new SpaceAccount(reserveBytes);
  const GiB = 1_024 * MiB;
  const sizes = { totalBytes: 1_000 * GiB, freeBytes: 50 * GiB, usedBytes: 300 * GiB, isCollecting: true };
  t.equal(measure(account, { ...sizes, engine: { ...noEngineSpace, deadBytes: 200 * GiB } }), 'enough enough');
  t.ok(account.isLagging);
  while (account.reserveWrite(MiB));
  t.ok(account.writtenBytes > 32 * MiB && account.writtenBytes < GiB, 'they get a small share of the room');
  t.end();
});

t.test('small writes pass the waiting large ones, up to a limit for each shortage', (t) => {
  const account = new SpaceAccount(reserveBytes);
  const short = { freeBytes: reserveBytes - MiB, isCollecting: true };
  const countAccepted = (changes: Partial<Measurement>): number => {
    measure(account, { ...changes, writtenBytes: account.writtenBytes });
    let count = 0;
    while (account.reserveWrite(smallWrites.bytesMax)) count++;
    return count;
  };
  measure(account, short);
  t.notOk(account.reserveWrite(smallWrites.bytesMax + 1));
  t.strictSame([countAccepted(short), countAccepted(short)], [MiB / smallWrites.bytesMax, 0]);
  for (const changes of [
    { ...short, freeBytes: MiB },
    { ...short, nowMs: slowing.msMax },
  ]) {
    measure(account, { freeBytes: 2 * reserveBytes });
    measure(account, short);
    t.equal(countAccepted(changes), 0, `none at the level ${account.level}`);
  }
  measure(account, { freeBytes: 2 * reserveBytes });
  t.equal(countAccepted(short), MiB / smallWrites.bytesMax);
  t.end();
});

t.test('a reserve of 0 holds back no write', (t) => {
  const account = new SpaceAccount(0);
  t.equal(measure(account, { engine: { ...noEngineSpace, workBytes: MiB } }), 'enough enough');
  t.strictSame([account.reserveWrite(MiB), account.reserveWrite(MiB)], [true, true]);
  t.end();
});
