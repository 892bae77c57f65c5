import { must } from '../../src/base/assert.js';
import type { ApplyContext } from '../../src/consensus/host/host.js';
import type { KeyWriters, PreparedVersions } from '../../src/gen/skerry/v1/kv.js';
import { asBuffer } from '../../src/net/wire/generated_messages.js';
import { counterBytes, counterTag } from '../../src/net/wire/kv_codec.js';
import { encodeRowHeader, readExpiresAtMs } from '../../src/net/wire/row_codec.js';
import type { ShardWrite } from '../shard/shard_write.js';
import { fold, liveRow, type RowWriter } from '../shard/write_effects.js';
import type { KeyedStep } from './keyed_step.js';

/**
 * The writes of a group commit take effect one by one, at consecutive revisions that end at the commit revision
 * (docs/internals/protocol.md, "Group commits"). A key gets one version for each write that changes it, so the
 * change log has every write at its own revision, and the row ends with the revision of its last writer.
 */

/** Returns the writers of each mutation, if the step is part of a group commit that names them. */
export function findWriters(step: KeyedStep | null): readonly KeyWriters[] | undefined {
  const content = step?.content;
  return content?.$case === 'prepare' || content?.$case === 'commit' ? content.value.writers?.keys : undefined;
}

/**
 * Returns the versions that each mutation creates, or null if its step names no writers. It must run before
 * any mutation is applied, and checkStep() must have accepted the step.
 */
export function planVersions(
  write: ShardWrite,
  timeUs: number,
  ctx: ApplyContext,
): readonly PreparedVersions[] | 'overflow' | null {
  const writers = findWriters(write.step);
  if (writers === undefined) return null;
  const planned: PreparedVersions[] = [];
  for (const [at, mutation] of write.mutations.entries()) {
    const { laterWrites, operands } = must(writers[at], 'the writers of a mutation');
    const values: Buffer[] = [];
    if (mutation.kind === 'fold') {
      const row = liveRow(write.keyAt(at), timeUs, ctx);
      for (let start = 0; start < operands.length; start += counterBytes) {
        const value = fold({ ...mutation, operand: asBuffer(operands).subarray(start, start + counterBytes) }, row);
        if (typeof value === 'string') return 'overflow';
        values.push(value);
      }
    }
    planned.push({ laterWrites, earlierValues: Buffer.concat(values) });
  }
  return planned;
}

/** Writes the versions of one key. The row that it receives is the last version. */
export class VersionWriter implements RowWriter {
  /** The revision of the last version. */
  readonly revision: number;
  readonly #earlierRevisions: readonly number[];
  readonly #earlierValues: Buffer;
  readonly #rowsAt: (revision: number) => RowWriter;

  /** No version is below `floor`, whatever commit revision a faulty coordinator sends. */
  constructor(
    { laterWrites, earlierValues }: PreparedVersions,
    { commitRevision, floor }: { readonly commitRevision: number; readonly floor: number },
    rowsAt: (revision: number) => RowWriter,
  ) {
    const revisions = laterWrites.map((later) => Math.max(commitRevision - later, floor));
    this.revision = must(revisions.pop(), 'a key has a writer');
    this.#earlierRevisions = revisions;
    this.#earlierValues = asBuffer(earlierValues);
    this.#rowsAt = rowsAt;
  }

  put(key: Buffer, value: Buffer, head: Buffer, earlierMs?: number): void {
    // The next call of encodeRowHeader() overwrites `head`.
    const lastHead = Buffer.from(head);
    // The writers of a counter have the same TTL.
    const expiresAtMs = readExpiresAtMs(head);
    let previousMs = earlierMs;
    for (const [at, revision] of this.#earlierRevisions.entries()) {
      const counter = this.#earlierValues.subarray(at * counterBytes, (at + 1) * counterBytes);
      this.#rowsAt(revision).put(key, counter, encodeRowHeader(counterTag, revision, expiresAtMs), previousMs);
      previousMs = expiresAtMs;
    }
    this.#rowsAt(this.revision).put(key, value, lastHead, previousMs);
  }

  delete(key: Buffer): void {
    this.#rowsAt(this.revision).delete(key);
  }
}
