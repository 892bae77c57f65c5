import { SessionRecord } from '../../../src/gen/skerry/v1/kv.js';
import { anyRevision } from '../../../src/net/wire/kv_codec.js';
import { encodeStep, type LogAuthor, type Write } from './log_author.js';
import { MixedLoad } from './mixed_load.js';

/* What the recorded logs contain. A scenario has phases, and takes the cluster version of each from a list. */

/** The limits of all releases so far on sessions, the sequences of one, and the timelines of a shard. */
const tableSize = 4_096;
/** The limit on the locks of a shard in cluster versions 1 and 2. */
const smallLockCount = 16_384;

type Scenario = (log: LogAuthor, versions: readonly number[]) => Promise<void>;

const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

function put(key: string, sessionId: number, sequence: number, more: Write = {}): Write {
  return { sessionId, sequence, mutations: [{ kind: 'set', key: Buffer.from(key), value: Buffer.of(1) }], ...more };
}

/** Returns a function that ends a phase. The last version applies to all further phases. */
function startPhases(log: LogAuthor, versions: readonly number[]): () => void {
  const left = [...versions];
  const takeVersion = (): void => log.setVersion(left.shift() ?? log.stamp.clusterVersion);
  takeVersion();
  return () => {
    log.checkpoint();
    takeVersion();
  };
}

const mixed: Scenario = async (log, versions) => {
  const endPhase = startPhases(log, versions);
  const seed = versions.reduce((sum, version) => sum + version);
  const plain = new MixedLoad(log, await log.addKeyspace(), seed);
  const mirrored = new MixedLoad(log, await log.addKeyspace(), seed + 1_000);
  const phases = Math.max(4, versions.length);
  for (let phase = 0; phase < phases; phase++) {
    await plain.run(versions.length === 1 ? 70 : 40);
    await mirrored.mirror(phase % 2 === 0 ? 4 : 2);
    endPhase();
  }
};

/** Merges with a learner, merges that end in a later phase, and one whose source has lost its target. */
const merges: Scenario = async (log, versions) => {
  const endPhase = startPhases(log, versions);
  const [learning, id] = [await log.addKeyspace({ hasLearner: true }), await log.addKeyspace()];
  await log.split(learning, 'b');
  await log.merge(learning, 'a', 'b');
  for (const key of 'bcdefg') await log.split(id, key);
  for (const [at, key] of ['a', 'b', 'c', 'd', 'e', 'f', 'g'].entries())
    await log.write(log.findOwner(id, key), put(key, 1_024, 10 + at, { ackedBelow: 10 + at }));
  const [committed, aborted] = [log.findOwner(id, 'a'), log.findOwner(id, 'c')];
  await log.prepareMerge(committed, log.findOwner(id, 'b'));
  await log.prepareMerge(aborted, log.findOwner(id, 'd'));
  endPhase();
  await log.endMerge(committed, 'commit');
  await log.merge(id, 'd', 'e');
  endPhase();
  await log.endMerge(aborted, 'commit');
  await log.merge(id, 'c', 'b');
  await log.merge(id, 'g', 'f');
  for (const key of 'abcg')
    await log.write(
      log.findOwner(id, key),
      put(key, 1_024, 11, { retry: true }),
      put(key, 2_048, 1, { shardVersion: 2 }),
    );
  endPhase();
};

/** Two shards overflow their tables. Retries follow each step: a split, merges, the aging and an expiry. */
const evictions: Scenario = async (log, versions) => {
  const endPhase = startPhases(log, versions);
  const id = await log.addKeyspace();
  const toSessionId = (number: number): number => number * 1_024 + (number % 5 === 0 ? 2 : 1);
  let sequence = 1;
  const open = async (key: string, first: number, count: number): Promise<void> => {
    const writes = range(count).map((at) => ({ sessionId: toSessionId(first + at), sequence: 2 }));
    // Descending ids show whether the order of use is kept.
    for (const part of range(Math.ceil(count / 256)))
      await log.write(log.findOwner(id, key), ...writes.slice(part * 256, (part + 1) * 256).reverse());
    if (log.stamp.clusterVersion >= 13)
      await log.admin(log.findOwner(id, key), { $case: 'archiveSessions', value: {} });
  };
  const retry = async (): Promise<void> => {
    sequence++;
    for (const key of 'amz') {
      const writes = [1, 2, 3, 4, 5, 6, 7, 8, 11, 12, 21, 22, 23, 24, 31, 32, 259, 4_101].flatMap((number) => [
        put(key, toSessionId(number), 1, { retry: true, isRecent: number % 2 === 0 }),
        ...(number % 3 === 0 ? [put(key, toSessionId(number), 10 * sequence, { retry: true, isRecent: true })] : []),
        ...(number % 7 === sequence % 7 ? [put(key, toSessionId(number), 10 * sequence + 1)] : []),
      ]);
      await log.write(log.findOwner(id, key), ...writes);
    }
    endPhase();
  };
  const age = async (isOld: boolean): Promise<void> => {
    const machine = log.findOwner(id, 'a');
    await log.admin(machine, { $case: 'ageEvictions', value: { lastIndex: isOld ? machine.applied.index : 0 } });
  };
  await log.split(id, 'z');
  await log.write(log.findOwner(id, 'z'), ...[3, 4, 12, 4_101].map((one) => put('z', toSessionId(one), 1)));
  await open('a', 1, tableSize + 40);
  await retry();
  await age(false);
  await open('a', 5_000, 20);
  // An expiry of most sessions keeps the rest of the log cheap to replay.
  const expire = (key: string, kept: number): Promise<unknown> => {
    const machine = log.findOwner(id, key);
    return log.admin(machine, { $case: 'expireSessions', value: { lastIndex: machine.applied.index - kept } });
  };
  await age(false);
  await expire('a', 6);
  await log.split(id, 'm');
  await retry();
  await log.merge(id, 'm', 'z');
  await retry();
  await age(false);
  await log.merge(id, 'z', 'a');
  await retry();
  await age(false);
  await age(true);
  await retry();
  await expire('a', 0);
  await retry();
};

/** One session fills its window of sequences in two shards, which then merge. */
const windows: Scenario = async (log, versions) => {
  const endPhase = startPhases(log, versions);
  const id = await log.addKeyspace();
  await log.split(id, 'm');
  const writes = range(tableSize + 4).map((at) => ({ sessionId: 1_024, sequence: 2 + at }));
  await log.write(log.findOwner(id, 'a'), ...writes);
  await log.write(log.findOwner(id, 'm'), put('m', 1_024, 9_000, { ackedBelow: 50 }));
  endPhase();
  await log.merge(id, 'm', 'a');
  await log.write(log.findOwner(id, 'a'), ...[3, 20, 60].map((one) => put('a', 1_024, one, { retry: true })));
  endPhase();
};

/** A step exceeds the small lock table, and a merge exceeds the limit on timelines. */
const limits: Scenario = async (log, versions) => {
  const endPhase = startPhases(log, versions);
  const toKey = (at: number): Buffer => Buffer.from([0x61, at >> 8, at & 0xff]);
  const timelines = range(tableSize + 2).map((at) => ({
    startKey: toKey(at),
    endKey: toKey(at + 1),
    id: 1 + (at % 2),
  }));
  const id = await log.addKeyspace({ history: SessionRecord.fromPartial({ timelines }) });
  await log.split(id, 'a\x08');
  await log.merge(id, 'a', 'z');
  endPhase();
  for (const [at, count] of [1, smallLockCount].entries()) {
    const value = { id: { sessionId: 1_024, number: at + 1 }, primaryKey: Buffer.from('p') };
    const checks = range(count).map(() => ({ key: toKey(at), revision: anyRevision }));
    await log.write(log.findOwner(id, 'a'), { checks, transaction: encodeStep({ $case: 'prepare', value }) });
  }
  endPhase();
};

const everyVersion = range(13).map((at) => [at + 1]);

/** The costly scenarios run only at the versions on both sides of a rule that they reach. */
const plans: Record<string, readonly [Scenario, readonly (readonly number[])[]]> = {
  // After a raise, a new leader may still stamp entries with the version that it has recorded.
  mixed: [mixed, [...everyVersion, everyVersion.flat(), [1, 2, 1, 13, 5, 13], [6, 5, 9, 8, 12, 11]]],
  merges: [merges, [...everyVersion, [4, 13], [11, 12], [11, 13], [12, 11], [11, 12, 11]]],
  evictions: [evictions, [[4], [5], [11], [12], [13], [4, 5, 12, 13], [11, 13], [12, 13], [13, 12]]],
  windows: [windows, [[11], [12], [13], [12, 11]]],
  limits: [limits, [[2], [3], [12], [13]]],
};

export const scenarios = Object.entries(plans).flatMap(([kind, [scenario, lists]]) =>
  lists.map((versions) => ({
    name: `${kind}_${versions.length > 6 ? 'all' : versions.join('_')}`,
    write: (log: LogAuthor) => scenario(log, versions),
  })),
);
