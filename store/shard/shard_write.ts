import { must } from '../../src/base/assert.js';
import { markReached } from '../../src/base/coverage_marks.js';
import type { KeySpan } from '../../src/model/encoded_key.js';
import { type RowRange, toEncodedKey } from '../../src/storage/keys.js';
import { asBuffer } from '../../src/net/wire/generated_messages.js';
import type { Command } from '../../src/net/wire/entry_codec.js';
import type { Check, Mutation, WriteCommand } from '../../src/net/wire/kv_codec.js';
import { decodeWriteCommand, WireError } from '../../src/net/wire/kv_codec.js';
import type { ShardKeys } from './shard_keys.js';
import type { WriteOutcome } from './write_outcome.js';
import { UnknownCommandError } from './unknown_command.js';
import { decodeStep, type KeyedStep } from '../transactions/keyed_step.js';

const noChecks: readonly Check[] = [];
const noKeys: readonly Buffer[] = [];
const noRanges: readonly RowRange[] = [];
const zeroByte = Buffer.alloc(1);

/**
 * A decoded client write with the engine key of each mutation. It is cached on the command, so a replica
 * decodes it only once for proposing and applying.
 */
export class ShardWrite {
  readonly command: WriteCommand;
  /** The engine key of each mutation. For a range delete, this is the start of the range. */
  readonly keys: readonly Buffer[];
  /** The engine key of each check. */
  readonly checkKeys: readonly Buffer[];
  /** The transaction step, or null for a single-shard write. */
  readonly step: KeyedStep | null;

  /** `keys` may be from any epoch of the shard, because the key encoding never changes. @throws WireError */
  constructor(command: WriteCommand, keys: ShardKeys) {
    this.command = command;
    const { mutations, checks = noChecks } = command;
    const only = mutations.length === 1 ? mutations[0] : undefined;
    // Every replica runs this for every put, so the common case allocates no closure.
    this.keys = only === undefined ? engineKeysOf(mutations, keys) : [engineKeyOf(only, keys)];
    this.checkKeys = checks.length === 0 ? noKeys : engineKeysOf(checks, keys);
    this.step = command.transaction === undefined ? null : decodeStep(command.transaction, keys);
  }

  /** Returns null for an administrative command. @throws UnknownCommandError */
  static fromCommand(command: Command, keys: ShardKeys): ShardWrite | null {
    if (command.kind !== 'write') return null;
    command.content ??= decode(command.bytes, keys);
    return command.content as ShardWrite;
  }

  get mutations(): readonly Mutation[] {
    return this.command.mutations;
  }

  keyAt(at: number): Buffer {
    return must(this.keys[at], 'every mutation has its key');
  }

  /** The keys and ranges that the write changes, checks or locks. */
  encodedSpans(): KeySpan[] {
    const content = this.step?.content;
    const locked = content?.$case === 'lockRanges' ? content.value.ranges : [];
    return [
      ...[...this.keys, ...this.checkKeys, ...(this.step?.keys ?? [])].map(toEncodedKey).map((startKey) => ({
        startKey,
        endKey: Buffer.concat([startKey, zeroByte]),
      })),
      ...this.mutations.flatMap((one) => (one.kind === 'deleteRange' ? [{ startKey: one.key, endKey: one.end }] : [])),
      ...locked.map(({ startKey, endKey }) => ({ startKey: asBuffer(startKey), endKey: asBuffer(endKey) })),
    ];
  }

  /** Returns the ranges that the write deletes, or a keyNotInShard outcome if a key is outside the shard. */
  rangesIn(shard: ShardKeys): readonly RowRange[] | WriteOutcome {
    let ranges: RowRange[] | null = null;
    for (let at = 0; at < this.mutations.length; at++) {
      const mutation = must(this.mutations[at], 'a mutation');
      const { key } = mutation;
      if (!shard.contains(this.keyAt(at))) {
        markReached('write-outside-shard');
        return { kind: 'keyNotInShard', key };
      }
      if (mutation.kind !== 'deleteRange') continue;
      const range = shard.rangeWithin(key, mutation.end);
      if (range === null) return { kind: 'keyNotInShard', key };
      (ranges ??= []).push(range);
    }
    for (const key of this.checkKeys) {
      if (!shard.contains(key)) return { kind: 'keyNotInShard', key: shard.userKey(key) };
    }
    const outside = this.step === null ? undefined : shard.firstOutside(this.step);
    return outside === undefined ? (ranges ?? noRanges) : { kind: 'keyNotInShard', key: shard.userKey(outside) };
  }
}

function engineKeyOf(part: Mutation | Check, keys: ShardKeys): Buffer {
  return 'kind' in part && part.kind === 'deleteRange' ? keys.fromEncoded(part.key) : keys.engineKey(part.key);
}

function engineKeysOf(parts: readonly (Mutation | Check)[], keys: ShardKeys): Buffer[] {
  return parts.map((part) => engineKeyOf(part, keys));
}

function decode(bytes: Buffer, keys: ShardKeys): ShardWrite {
  try {
    return new ShardWrite(decodeWriteCommand(bytes), keys);
  } catch (error) {
    if (error instanceof WireError) throw new UnknownCommandError(`a write that it cannot decode (${error.message})`);
    throw error;
  }
}
