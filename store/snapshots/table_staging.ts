import { must } from '../../src/base/assert.js';
import type { StagedSnapshot, StagingFile, StagingWriter } from '../../src/consensus/host/host.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { Engine, EngineStager, LoadTarget } from '../../src/storage/engine.js';
import { ingestAfterBytes } from '../../src/storage/limits.js';
import { cutChunks } from '../../src/storage/packed_rows.js';
import { snapshotChunkBytesMax } from '../limits.js';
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
 * A snapshot below ingestAfterBytes is not worth a table file, and goes to the host's file unchanged. Its size
 * is not known in advance, so the first chunks wait in memory.
 */
export class TableStaging implements StagingWriter {
  readonly #engine: Engine;
  readonly #shard: Shard;
  readonly #file: StagingFile;
  readonly #window = new ChunkWindow<Buffer>((otherRows) => this.#writeRows(otherRows));
  readonly #held: { readonly chunk: Buffer; readonly crc32: number | undefined }[] = [];
  #bytes = 0;
  #stager: EngineStager | null = null;

  constructor(engine: Engine, shard: Shard, file: StagingFile) {
    this.#engine = engine;
    this.#shard = shard;
    this.#file = file;
  }

  async write(chunk: Buffer, crc32?: number): Promise<void> {
    if (chunk.length > 0) this.#held.push({ chunk, crc32 });
    this.#bytes += chunk.length;
    if (this.#bytes < ingestAfterBytes) return;
    this.#stager ??= await this.#engine.openStager(findDataTarget(this.#shard), this.#file.attach());
    for (const held of this.#held.splice(0)) await this.#window.add(held.chunk.length, this.#stager.write(held.chunk));
  }

  async finish(): Promise<StagedSnapshot> {
    if (this.#stager === null) {
      for (const { chunk, crc32 } of this.#held.splice(0)) await this.#file.write(chunk, crc32);
      return this.#file.finish();
    }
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

  async #writeRows(rows: Buffer): Promise<void> {
    for (const chunk of cutChunks(rows, snapshotChunkBytesMax)) await this.#file.write(chunk);
  }
}
