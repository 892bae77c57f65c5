import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib';
import { Reader } from '../../../src/net/wire/reader.js';
import { bytesFieldSize, Writer } from '../../../src/net/wire/writer.js';

/** The files of the recorded logs. NAME.br has the commands, and NAME.json what the release computed from them. */

/** Relative to the repository, in which tests run. */
const directory = join('test', 'migration', 'placement', 'logs');

/** The encoded commands between two checkpoints. */
export type LogPart = readonly Buffer[];

export interface Digests {
  /** The rows of a member that has applied the whole log. */
  readonly state: string;
  /** The rows of a member that has started from a snapshot. Their JSON can list fields in another order. */
  readonly restoredState: string;
  /** The outcomes of the commands since the previous checkpoint. */
  readonly results: string;
}

export interface RecordedLog {
  readonly parts: readonly LogPart[];
  /** One for each part. */
  readonly digests: readonly Digests[];
}

export function listLogs(): string[] {
  return readdirSync(directory).flatMap((file) => (file.endsWith('.br') ? file.slice(0, -'.br'.length) : []));
}

export function readLog(name: string): RecordedLog {
  const parts = splitFields(brotliDecompressSync(readFileSync(join(directory, `${name}.br`)))).map(splitFields);
  return { parts, digests: JSON.parse(readFileSync(join(directory, `${name}.json`), 'utf8')) as Digests[] };
}

export function writeLog(name: string, { parts, digests }: RecordedLog): void {
  writeFileSync(join(directory, `${name}.br`), brotliCompressSync(joinFields(parts.map(joinFields))));
  writeFileSync(join(directory, `${name}.json`), `${JSON.stringify(digests, null, 2)}\n`);
}

function joinFields(fields: readonly Buffer[]): Buffer {
  const writer = new Writer(fields.reduce((size, { length }) => size + bytesFieldSize(length), 0));
  for (const field of fields) writer.bytesField((1 << 3) | 2, field);
  return writer.finish();
}

function splitFields(bytes: Buffer): Buffer[] {
  const reader = new Reader(bytes);
  const fields: Buffer[] = [];
  while (reader.more()) {
    reader.tag();
    fields.push(reader.bytes());
  }
  return fields;
}
