import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib';
import { Reader } from '../../../src/net/wire/reader.js';
import { bytesFieldSize, numberFieldSize, Writer } from '../../../src/net/wire/writer.js';

/** The files of the recorded logs. NAME.br has the events, and NAME.json what the release computed from them. */

/** Relative to the repository, in which tests run. */
const directory = join('test', 'migration', 'shards', 'logs');

/**
 * - `shard`: a replica starts. `data` is its descriptor.
 * - `history`: `data` is the initial history row of a shard, which would take thousands of splits to reach.
 * - `entry`: `data` is the payload of a committed entry of a shard.
 * - `checkpoint`: the digests are compared.
 */
const kinds = ['shard', 'history', 'entry', 'checkpoint'] as const;

export interface LogEvent {
  readonly kind: (typeof kinds)[number];
  readonly shardId: number;
  readonly data: Buffer;
}

export interface Digests {
  /** The replicated rows of all shards. */
  readonly state: string;
  /** The outcomes of the commands since the previous checkpoint. */
  readonly results: string;
  /** Which of the descriptors so far prove the abort of which merges. */
  readonly aborts: string;
}

export interface RecordedLog {
  readonly events: readonly LogEvent[];
  /** One for each checkpoint. */
  readonly digests: readonly Digests[];
}

export function listLogs(): string[] {
  return readdirSync(directory).flatMap((file) => (file.endsWith('.br') ? file.slice(0, -'.br'.length) : []));
}

export function readLog(name: string): RecordedLog {
  const reader = new Reader(brotliDecompressSync(readFileSync(join(directory, `${name}.br`))));
  const events: LogEvent[] = [];
  while (reader.more()) {
    const kind = kinds[(reader.tag() >> 3) - 1];
    if (kind === undefined) throw new Error(`the log ${name} has an unknown event`);
    const shardId = reader.varint();
    reader.tag();
    events.push({ kind, shardId, data: reader.bytes() });
  }
  return { events, digests: JSON.parse(readFileSync(join(directory, `${name}.json`), 'utf8')) as Digests[] };
}

export function writeLog(name: string, { events, digests }: RecordedLog): void {
  const parts = events.map(({ kind, shardId, data }) => {
    const writer = new Writer(numberFieldSize(shardId) + bytesFieldSize(data.length));
    writer.numberField((kinds.indexOf(kind) + 1) << 3, shardId);
    writer.bytesField(((kinds.length + 1) << 3) | 2, data);
    return writer.finish();
  });
  writeFileSync(join(directory, `${name}.br`), brotliCompressSync(Buffer.concat(parts)));
  writeFileSync(join(directory, `${name}.json`), `${JSON.stringify(digests, null, 2)}\n`);
}
