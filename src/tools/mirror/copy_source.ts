import { wholeKeyspace } from '../../client/core/history/history_calls.js';
import type { ReadSnapshot } from '../../client/core/history/read_snapshot.js';
import { keyAfter, noKey } from '../../model/encoded_key.js';
import type { SnapshotRow } from '../../gen/skerry/v1/history.js';
import { MirrorRecord, MirrorRole } from '../../gen/skerry/v1/mirror.js';
import { asBuffer } from '../../net/wire/generated_messages.js';
import { applyChanges, hideStandby, revealStandby, toMutation } from './apply_changes.js';
import type { KeyspaceClaim } from './claim.js';
import { batchKeysMax, requestTimeoutMs } from './limits.js';
import { startLineage } from './lineage.js';
import { atSource, type MirrorSource, toSourceError } from './source.js';
import { verifyLineage } from './verify_lineage.js';

/** Returns the record of a standby whose entries are to be replaced by a copy of the source. */
export function newCopyRecord({ peer }: MirrorSource): MirrorRecord {
  return { ...MirrorRecord.create(), role: MirrorRole.COPYING, peer, copyFrom: noKey };
}

/**
 * Brings a standby from the role `copying` to a consistent state of the source, and makes it readable.
 *
 * An interrupted copy continues from a newer snapshot. The cursor stays at the revision of the first one, and
 * the changes between the two then correct the keys that were copied earlier. `progress` receives the number
 * of entries of each page.
 */
export async function copySource(
  claim: KeyspaceClaim,
  source: MirrorSource,
  progress: (entries: number) => void,
): Promise<void> {
  await hideStandby(claim, {});
  const { cursor, copyFrom } = claim.record;
  if (cursor === 0) await claim.client.mirror.deleteSpan(wholeKeyspace, claim.options);
  if (copyFrom !== undefined) await copyEntries(claim, source, asBuffer(copyFrom), progress);
  await applyChanges(claim, source, claim.record.consistentAt);
  await revealStandby(claim);
}

async function copyEntries(
  claim: KeyspaceClaim,
  source: MirrorSource,
  startKey: Buffer,
  progress: (entries: number) => void,
): Promise<void> {
  const { signal } = claim;
  const { history, isOrdered } = source.client;
  const snapshot = await atSource(history.openSnapshot(wholeKeyspace, { timeoutMs: requestTimeoutMs, signal }));
  try {
    const { revision } = snapshot;
    const cursor = claim.record.cursor || revision;
    // A snapshot ends with its stores' processes, so pages that can still be read belong to this history.
    const earlier = claim.record.cursor === 0 ? undefined : await verifyLineage(claim, source);
    const lineage = await startLineage(await source.openLog(signal), revision, earlier?.isPartial ?? false);
    const checkpoint = (copyFrom: Buffer | undefined): Promise<void> =>
      claim.commit([], { ...source.describeProgress(cursor, claim.record), consistentAt: revision, copyFrom, lineage });
    let isLineageStored = earlier === undefined;
    for await (const rows of readPages(snapshot, startKey, signal)) {
      const last = rows.at(-1);
      if (last === undefined) continue;
      const mutations = rows.map(({ key, row }) => toMutation(isOrdered, asBuffer(key), asBuffer(row)));
      if (!isLineageStored) await checkpoint(startKey);
      isLineageStored = true;
      await claim.writeUnordered(mutations, revision);
      await checkpoint(keyAfter(last.key));
      progress(rows.length);
    }
    await checkpoint(undefined);
  } finally {
    await snapshot.close();
  }
}

async function* readPages(
  snapshot: ReadSnapshot,
  startKey: Buffer,
  signal: AbortSignal,
): AsyncGenerator<readonly SnapshotRow[], void> {
  const scan = { startKey, endKey: noKey, prefix: noKey, limit: Infinity, pageSize: batchKeysMax, keysOnly: false };
  try {
    yield* snapshot.pages(scan, { time: { timeoutMs: requestTimeoutMs, endMs: Infinity }, signal });
  } catch (error) {
    throw toSourceError(error);
  }
}
