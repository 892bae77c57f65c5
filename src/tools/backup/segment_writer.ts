import type { Runtime } from '../../base/runtime.js';
import { type KeyspaceHistory, SkerryError } from '../../client/index.js';
import { cursorExpiredReason, originalTimeline } from '../../model/timeline.js';
import { type ArchiveId, type SegmentBounds, segmentChunkNames, segmentName, writeSegment } from './archive.js';
import type { BackupTarget } from './backup_target.js';
import { cutAt, toRecords } from './change_log.js';
import { ChangeSetWriter } from './change_set.js';
import { writeChunk } from './chunk.js';
import { requestTimeoutMs, segmentBytesMax } from './limits.js';
import type { Cut } from './manifest.js';

/** Appends the changes of one keyspace to its archive. */
export class SegmentWriter {
  readonly #target: BackupTarget;
  readonly #id: ArchiveId;
  readonly #runtime: Runtime;
  #position: Cut;
  /** The last segment if it has no changes. An idle keyspace extends it, so that its files do not pile up. */
  #emptySegment: SegmentBounds | null = null;

  constructor(target: BackupTarget, id: ArchiveId, runtime: Runtime, position: Cut) {
    this.#target = target;
    this.#id = id;
    this.#runtime = runtime;
    this.#position = position;
  }

  /** The archive has all changes up to this cut. */
  get position(): Cut {
    return this.#position;
  }

  /**
   * Archives every write that has been acknowledged so far. After a failure it can be called again.
   * @throws BackupError, SkerryError with the reason CURSOR_EXPIRED or HISTORY_OFF if the log has a gap, or
   * is on another timeline
   */
  async catchUp(history: KeyspaceHistory): Promise<void> {
    const timeout = { timeoutMs: requestTimeoutMs };
    const after = this.#position.revision;
    const { timeline } = await history.status(timeout);
    // This comes before the closed revision, which a restored shard may reject as too far ahead.
    if (this.#position.timeline !== undefined && this.#position.timeline !== (timeline ?? originalTimeline)) {
      const details = { reason: cursorExpiredReason };
      throw new SkerryError('FAILED_PRECONDITION', 'the keyspace went through a restore or a shard recovery', {
        details,
      });
    }
    const last = cutAt(await history.closeRevision({ atLeast: after, ...timeout }), timeline, this.#runtime);
    // The names of the chunks depend on where the segment ends, so they stay in memory until that is known.
    const contents = new Map<string, Buffer>();
    let bytes = 0;
    const keep = (sha256: string, content: Buffer): Promise<void> => {
      contents.set(sha256, content);
      bytes += content.length;
      return Promise.resolve();
    };
    let writer = new ChangeSetWriter(keep);
    for await (const { changes, resolved } of history.changes({ after, upTo: last.revision, timeline }, timeout)) {
      await writer.add(toRecords(changes));
      if (resolved <= this.#position.revision || (resolved < last.revision && bytes < segmentBytesMax)) continue;
      await this.#write(resolved === last.revision ? last : cutAt(resolved, timeline, this.#runtime), writer, contents);
      writer = new ChangeSetWriter(keep);
      contents.clear();
      bytes = 0;
    }
  }

  async #write(cut: Cut, writer: ChangeSetWriter, contents: ReadonlyMap<string, Buffer>): Promise<void> {
    const changes = await writer.finish();
    const nameChunk = segmentChunkNames(this.#id, cut);
    await Promise.all([...contents].map(([sha256, content]) => writeChunk(this.#target, sha256, content, nameChunk)));
    const replaced = contents.size === 0 ? this.#emptySegment : null;
    const segment = { after: replaced?.after ?? this.#position.revision, cut, changes };
    await writeSegment(this.#target, this.#id, segment);
    this.#position = cut;
    this.#emptySegment = contents.size === 0 ? segment : null;
    if (replaced !== null) await this.#target.remove(segmentName(this.#id, replaced));
  }
}
