import { must } from '../../src/base/assert.js';
import type { StagedSnapshot, StagingFile, StagingWriter } from '../../src/consensus/host/host.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { Engine, EngineStager, LoadTarget } from '../../src/storage/engine.js';
import { ingestAfterBytes } from '../../src/storage/limits.js';
import { cutChunks } from '../../src/storage/packed_rows.js';
import { snapshotChunkBytesMax, snapshotStagingBatchBytes } from '../limits.js';
import { ChunkWindow } from './chunk_window.js';
import { RowTag, snapshotTargets } from './shard_snapshot.js';

export function findDataTarget(shard: Shard): LoadTarget {
  const target = snapshotTargets(shard).find(({ tag }) => tag === RowTag.data);
  return must(target, 'the target of the data rows');
}

/**
 * Stages the data rows of a snapshot as table files while they arrive, so that they are written only once.
 * The host's file gets the other rows, and the table files are its attachments. It needs the accelerator.
 *
 *     staging/7-310-6-1.staged            sessions, locks and the change log, and the list of the table files
 *     staging/7-310-6-1.staged.ID.table   the entries
 *
 * The engine ingests a second link to each table file. After a crash during the installation, it instead copies
 * their rows (src/storage/rocksdb/table_reader.ts), which verifies them and needs no accelerator.
 *
 * A snapshot below ingestAfterBytes is not worth a table file, and goes to the host's file unchanged. Its size
 * is not known in advance, so the first chunks wait in memory.
 */
export class TableStaging implements StagingWriter {
  readonly #engine: Engine;
  readonly #shard: Shard;
  readonly #file: StagingFile;
  readonly #window = new ChunkWindow<readonly Buffer[]>((otherRows) => this.#writeRows(otherRows));
  readonly #held: { readonly chunk: Buffer; readonly crc32: number | undefined }[] = [];
  #heldBytes = 0;
  #stager: EngineStager | null = null;

  constructor(engine: Engine, shard: Shard, file: StagingFile) {
    this.#engine = engine;
    this.#shard = shard;
    this.#file = file;
  }

  async write(chunk: Buffer, crc32?: number): Promise<void> {
    if (chunk.length > 0) this.#held.push({ chunk, crc32 });
    this.#heldBytes += chunk.length;
    if (this.#heldBytes < (this.#stager === null ? ingestAfterBytes : snapshotStagingBatchBytes)) return;
    this.#stager ??= await this.#engine.openStager(findDataTarget(this.#shard), this.#file.attach());
    await this.#passHeld(this.#stager);
  }

  async finish(): Promise<StagedSnapshot> {
    if (this.#stager === null) {
      for (const { chunk, crc32 } of this.#held.splice(0)) await this.#file.write(chunk, crc32);
      return this.#file.finish();
    }
    await this.#passHeld(this.#stager);
    await this.#window.drain();
    const { end, list } = await this.#stager.finish();
    await this.#file.write(end);
    return this.#file.finish(list);
  }

  async abort(): Promise<void> {
    try {
      await this.#stager?.close();
    } finally {
      await this.#file.abort();
    }
  }

  /** The chunks travel to the storage thread in one message, and from there to the file in one job. */
  async #passHeld(stager: EngineStager): Promise<void> {
    const written = Promise.all(this.#held.splice(0).map(({ chunk }) => stager.write(chunk)));
    const bytes = this.#heldBytes;
    this.#heldBytes = 0;
    await this.#window.add(bytes, written);
  }

  async #writeRows(parts: readonly Buffer[]): Promise<void> {
    for (const chunk of parts.flatMap((rows) => cutChunks(rows, snapshotChunkBytesMax))) await this.#file.write(chunk);
  }
}
