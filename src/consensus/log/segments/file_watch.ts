import type { Disk, DiskFile } from '../../../base/disk.js';
import type { Logger } from '../../../base/logger.js';
import { PeriodicTask } from '../../../base/periodic_task.js';
import type { Runtime } from '../../../base/runtime.js';
import { hasCode } from '../../../base/thrown.js';
import { segmentName } from '../format.js';
import { fileCheckMs, idleFileCheckMs } from '../limits.js';
import { RaftLogError } from '../log_error.js';
import type { LogWriter } from '../log_writer.js';
import type { Segment, SegmentFiles, SegmentTable } from './segment.js';

interface FileWatchOptions {
  readonly disk: Disk;
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly table: SegmentTable;
  readonly files: SegmentFiles;
  readonly writer: LogWriter;
  /** Further files without which the server cannot start. They may be rewritten. */
  readonly otherPaths: readonly string[];
}

/** Bytes of a segment that do not change while it is part of the log. */
interface Sample {
  readonly segment: Segment;
  readonly offset: number;
  readonly bytes: Buffer;
}

/** They cover a segment's header, or the footer and the checksums of a small batch. */
const sampleBytes = 64;

/**
 * Fails the log if a file that the next start needs is deleted or replaced (INV-24). Writes to an open file
 * still succeed then, and would be acknowledged although no start can find them.
 *
 * It periodically opens each segment by its name, and compares samples with the open file: the header, and the
 * end of what is durable. It also compares the end as of the previous check, which exposes a file that was
 * overwritten in place. Writes do not take part in any of this.
 */
export class FileWatch {
  readonly #options: FileWatchOptions;
  readonly #checks: PeriodicTask;
  readonly #headers = new WeakMap<Segment, Sample>();
  #lastEnd: Sample | null = null;
  #checkedMs = -Infinity;
  #checkedAddress = -1;

  constructor(options: FileWatchOptions) {
    this.#options = options;
    const { runtime, logger, writer } = options;
    this.#checks = new PeriodicTask(runtime, fileCheckMs, () =>
      this.#check().catch((error: unknown) => {
        if (error instanceof RaftLogError) writer.fail(error);
        // For example, the process has no free descriptor. That proves nothing about the files.
        else logger.warn({ err: error }, 'cannot check the files of the Raft log; retrying');
      }),
    );
  }

  /** Resolves when it no longer uses the files. */
  async stop(): Promise<void> {
    await this.#checks.stop();
  }

  async #check(): Promise<void> {
    const { runtime, table, writer, otherPaths } = this.#options;
    const { writtenSegment, durableEnd, nextSegment } = writer;
    const address = writtenSegment.base + durableEnd;
    if (address === this.#checkedAddress && runtime.nowMs() - this.#checkedMs < idleFileCheckMs) return;
    const ends = this.#lastEnd === null ? [] : [this.#lastEnd];
    if (writtenSegment.file !== null) {
      this.#lastEnd = await takeSample(writtenSegment, durableEnd - sampleBytes);
      ends.push(this.#lastEnd);
    }
    for (const segment of [...table.list, ...(nextSegment === null ? [] : [nextSegment])]) {
      await this.#checkSegment(segment, ends);
    }
    for (const path of otherPaths) {
      const file = await this.#open(path);
      if (file === null) throw lostFileError(path, 'deleted or moved');
      await file.close();
    }
    this.#checkedAddress = address;
    this.#checkedMs = runtime.nowMs();
  }

  async #checkSegment(segment: Segment, ends: readonly Sample[]): Promise<void> {
    // A segment has its name exactly while it has a file, and the collector may recycle it at any time.
    const hasFile = (): boolean => segment.file !== null;
    if (!hasFile()) return;
    const header = this.#headers.get(segment) ?? (await takeSample(segment, 0));
    this.#headers.set(segment, header);
    const path = this.#options.files.path(segmentName(segment.sequence, 'log'));
    const file = await this.#open(path);
    const samples = [header, ...ends.filter((end) => end.segment === segment)];
    const isSame = file !== null && (await hasSamples(file, segment, samples).finally(() => file.close()));
    if (!isSame && hasFile()) throw lostFileError(path, file === null ? 'deleted or moved' : 'replaced or truncated');
  }

  /** Returns null if the file does not exist. */
  async #open(path: string): Promise<DiskFile | null> {
    try {
      return await this.#options.disk.open(path, { create: false });
    } catch (error) {
      if (hasCode(error, 'ENOENT') || hasCode(error, 'ENOTDIR')) return null;
      throw error;
    }
  }
}

async function takeSample(segment: Segment, offset: number): Promise<Sample> {
  return { segment, offset, bytes: await segment.read(segment.base + offset, sampleBytes) };
}

async function hasSamples(file: DiskFile, { sizeBytes }: Segment, samples: readonly Sample[]): Promise<boolean> {
  for (const { offset, bytes } of samples) if (!bytes.equals(await file.read(offset, sampleBytes))) return false;
  return (await file.size()) >= sizeBytes;
}

function lostFileError(path: string, fate: string): RaftLogError {
  const problem = `${path} was ${fate} while the server was running, so further writes would be lost`;
  return new RaftLogError('fileLost', `${problem}: see "Deleted files" in docs/store_failures.md`);
}
