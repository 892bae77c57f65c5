import { decodeKey } from '../../src/model/encoded_key.js';
import { isWritable } from '../../src/model/mirror_state.js';
import { serverIsBusy } from '../../src/model/wire_errors.js';
import { readIndexedDefinition } from '../../src/net/wire/collection_rows.js';
import type { Command } from '../../src/net/wire/entry_codec.js';
import { decodeValueResult, OpKind } from '../../src/net/wire/kv_codec.js';
import { decodeRow } from '../../src/net/wire/row_codec.js';
import { callLeader, findLeader, type LeaderAccess, type LeaderLookup } from '../kv/forward_call.js';
import type { KvCall } from '../kv/kv_call.js';
import { busyRetryAfterMs } from '../limits.js';
import { proposeAdmin } from '../shard/own_proposals.js';
import type { ShardWrite } from '../shard/shard_write.js';
import type { StoreParts } from '../store_parts.js';
import { fromGuardKey, type Guard } from './guard_table.js';

interface StaleGuardOptions extends LeaderAccess, LeaderLookup, Pick<StoreParts, 'logger'> {
  readonly fatal: (error: unknown) => void;
}

/** Lifts the guards of collections that have been deleted, or have lost their last index (guard_table.ts). */
export class StaleGuards {
  readonly #options: StaleGuardOptions;

  constructor(options: StaleGuardOptions) {
    this.#options = options;
  }

  /**
   * Calls `start` once the stale guards that would reject the writes are lifted. It does so even if a guard stays,
   * because only the log can tell whether an earlier attempt was applied.
   */
  examine(call: KvCall, first: ShardWrite, following: readonly Command[], start: () => void): void {
    const { guards, mirror } = call.machine.state;
    const found: Guard[] = [];
    for (const { mutations } of [first, ...following.map(({ content }) => content as ShardWrite)]) {
      for (const mutation of mutations) {
        const guard = guards?.find(mutation);
        if (guard !== undefined) found.push(guard);
      }
    }
    // A mirror adds a guard before it writes the definition.
    if (found.length === 0 || (mirror !== null && !isWritable(mirror.record))) {
      start();
      return;
    }
    this.#liftStale(call, new Set(found))
      .then(
        () => {
          if (!call.isDone) start();
        },
        (error: unknown) => {
          this.#options.logger.debug({ shardId: call.op.shardId, err: error }, 'cannot read a collection');
          call.fail(serverIsBusy('collection_definition', busyRetryAfterMs));
        },
      )
      .catch(this.#options.fatal);
  }

  async #liftStale(call: KvCall, guards: ReadonlySet<Guard>): Promise<void> {
    const { keyspaceId, partitioning } = call.machine.shard;
    for (const { prefix, definitionKey, slot } of guards) {
      const { shardId, leaderStoreId } = await findLeader(this.#options, keyspaceId, fromGuardKey(definitionKey));
      const key = decodeKey(partitioning, fromGuardKey(definitionKey));
      const response = await callLeader(this.#options, leaderStoreId, { shardId, kind: OpKind.get, body: key });
      const row = decodeValueResult(response);
      if (call.isDone || (row !== null && readIndexedDefinition(key, decodeRow(row).value) !== null)) return;
      const command = { $case: 'liftGuard', value: { prefix: fromGuardKey(prefix), slot } } as const;
      const { status } = await new Promise<{ status: string }>((done) => proposeAdmin(call.group, command, done));
      if (status !== 'applied') throw new Error('the guard was not lifted');
    }
  }
}
