import { must } from '../../base/assert.js';
import { appendTo } from '../../base/maps.js';
import type { Runtime } from '../../base/runtime.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { mayHaveApplied } from '../../client/core/router/operation_errors.js';
import { clientOwner } from '../../client/core/write_caller.js';
import { type ClientMutation, SkerryError } from '../../client/index.js';
import { toMapKey } from '../../model/encoded_key.js';
import { BulkGate } from './bulk_gate.js';
import { checkArity, extractKeys, type RedisCommand } from './commands/command.js';
import { distinctSlots, keyRowIn, type RedisRow } from './data/rows.js';
import {
  bulkLimits,
  readRunCommandsMax,
  readRunMsMax,
  redisKeyBytesMax,
  requestMsMax,
  wholePipelineLimits,
} from './limits.js';
import { ok, RedisError, type Reply } from './protocol/reply.js';
import type { Request } from './protocol/request_parser.js';
import { type SlotQueues, toErrorReply } from './slot_queues.js';

/** One command of a pipeline. Its first argument is its only key. */
interface PipelinedCall {
  readonly args: Request;
  readonly slot: number;
}

interface PipelineSender {
  readonly database: number;
  /** @throws RedisError if a command for one of these keys must be rejected or redirected */
  readonly admit: (keys: readonly Buffer[], slots: readonly number[]) => void;
}

/** Never rejects. It resolves with the replies to the first calls. The others have had no effect. */
type PipelineRun = () => Promise<Reply[]>;

/** The rows of a pipeline that waits for its write. */
interface WaitingWrite {
  readonly mutations: readonly (ClientMutation & { readonly key: Buffer })[];
  /** Receives the reply to each command, or null if none was applied. */
  readonly resolve: (reply: Reply) => void;
}

/** The keys of the pipelines that share a read, and its result. */
interface SharedRead {
  readonly keys: Buffer[];
  readonly rows: Promise<(RedisRow | null)[]>;
}

const readOptions = { timeoutMs: readRunMsMax } as const;
const writeOptions = { timeoutMs: requestMsMax, onSilentShard: 'fail' } as const;

/**
 * Runs a pipeline that repeats one command on single rows, such as GET or SET, as one call of the client. A task for
 * each command would cost more than the call. Concurrent pipelines within one shard share a read or a write, and the
 * SETs must be in one shard.
 *
 * This is only a fast path. What it cannot finish joins the queue of the connection (pipeline_queue.ts), which
 * paces large replies, parks the commands for an unavailable shard, and gives each command its own error.
 */
export class WholePipelines {
  readonly #client: KeyspaceClient;
  readonly #runtime: Runtime;
  readonly #queues: Pick<SlotQueues, 'isIdle'>;
  readonly #gate: BulkGate;
  /** By shard. Each connection has at most one write here. */
  readonly #waiting = new Map<number, WaitingWrite[]>();
  /** By shard, the reads that begin in the next turn and still have room. */
  readonly #nextReads = new Map<number, SharedRead>();

  constructor(client: KeyspaceClient, runtime: Runtime, queues: Pick<SlotQueues, 'isIdle'>) {
    this.#client = client;
    this.#runtime = runtime;
    this.#queues = queues;
    this.#gate = new BulkGate(runtime, (shardIds) => {
      for (const shardId of shardIds) this.#sendWaiting(shardId);
    });
  }

  /** Returns null if the requests must run in the ordinary way, which also reports why one is rejected. */
  plan(name: string, command: RedisCommand, requests: readonly Request[], sender: PipelineSender): PipelineRun | null {
    const calls: PipelinedCall[] = [];
    const allKeys: Buffer[] = [];
    try {
      for (const request of requests) {
        const args = request.slice(1);
        checkArity(name, command, args);
        const keys = extractKeys(command, args);
        if (keys.length !== 1) return null;
        calls.push({ args, slot: distinctSlots(keys)[0] ?? 0 });
        allKeys.push(...keys);
      }
      sender.admit(
        allKeys,
        calls.map(({ slot }) => slot),
      );
      return this.#planCalls(command, calls, sender.database);
    } catch (error) {
      if (error instanceof RedisError) return null;
      throw error;
    }
  }

  #planCalls({ readRow, put }: RedisCommand, calls: readonly PipelinedCall[], database: number): PipelineRun | null {
    if (this.#client.unresponsiveShards().size > 0) return null;
    const rows: Buffer[] = [];
    for (const { args, slot } of calls) {
      const [key] = args;
      // A write that overtook the queue of its slot would make the batch there conflict.
      if (key === undefined || key.length > redisKeyBytesMax || (put && !this.#queues.isIdle(slot))) return null;
      rows.push(keyRowIn(slot, key, database));
    }
    if (readRow !== undefined) return () => this.#read(readRow, calls, rows);
    return put === undefined || this.#gate.isPaused ? null : this.#planWrite(put, calls, rows);
  }

  async #read(
    readRow: NonNullable<RedisCommand['readRow']>,
    calls: readonly PipelinedCall[],
    keys: readonly Buffer[],
  ): Promise<Reply[]> {
    let rows: (RedisRow | null)[];
    try {
      rows = await this.#readRows(keys);
    } catch (error) {
      return [toErrorReply(error)];
    }
    const nowMs = this.#runtime.wallMs();
    const replies: Reply[] = [];
    let bytes = 0;
    for (const row of rows) {
      // The rows of one read are bounded, but many replies can repeat the same row.
      if (bytes > wholePipelineLimits.replyBytesMax) break;
      bytes += row?.value.length ?? 0;
      try {
        replies.push(readRow(row, must(calls[replies.length], 'a call').args, nowMs));
      } catch (error) {
        replies.push(toErrorReply(error));
      }
    }
    return replies;
  }

  /** Returns the rows of the first keys. In several shards, a key that changes would cut the others' reads short. */
  async #readRows(keys: readonly Buffer[]): Promise<(RedisRow | null)[]> {
    const shardId = this.#client.commonShardOf(keys);
    if (shardId === 0) return this.#client.getInOrder(keys, readOptions);
    let read = this.#nextReads.get(shardId);
    if (read === undefined || read.keys.length + keys.length > readRunCommandsMax) read = this.#planRead(shardId);
    const end = read.keys.push(...keys);
    return (await read.rows).slice(end - keys.length, end);
  }

  /** The next turn includes the other connections that are readable now. */
  #planRead(shardId: number): SharedRead {
    const keys: Buffer[] = [];
    const rows = new Promise<(RedisRow | null)[]>((resolve) => {
      this.#runtime.nextTurn(() => {
        this.#nextReads.delete(shardId);
        resolve(this.#client.getInOrder(keys, readOptions));
      });
    });
    this.#nextReads.set(shardId, { keys, rows });
    return { keys, rows };
  }

  /** A SET with options may have a TTL, which a store can throttle. */
  #planWrite(
    put: NonNullable<RedisCommand['put']>,
    calls: readonly PipelinedCall[],
    keys: readonly Buffer[],
  ): PipelineRun | null {
    const shardId = this.#client.commonShardOf(keys);
    if (shardId === 0) return null;
    const nowMs = this.#runtime.wallMs();
    const mutations: WaitingWrite['mutations'][number][] = [];
    for (const [at, { args }] of calls.entries()) {
      const row = args.length === 2 ? put(args, nowMs) : null;
      if (row === null || row.value.length > bulkLimits.valueBytesMax) return null;
      mutations.push({ type: 'set', key: must(keys[at], 'a key'), value: row.value, tag: row.tag });
    }
    return async () => {
      const reply = await new Promise<Reply>((resolve) => {
        appendTo(this.#waiting, shardId, { mutations, resolve });
        this.#gate.add(shardId);
      });
      return reply === null ? [] : calls.map(() => reply);
    };
  }

  #sendWaiting(shardId: number): void {
    const waiting = this.#waiting.get(shardId) ?? [];
    this.#waiting.delete(shardId);
    let [sharing, commands]: [WaitingWrite[], number] = [[], 0];
    for (const write of waiting) {
      if (commands + write.mutations.length > bulkLimits.commandsMax) {
        void this.#write(sharing);
        [sharing, commands] = [[], 0];
      }
      sharing.push(write);
      commands += write.mutations.length;
    }
    if (sharing.length > 0) void this.#write(sharing);
  }

  async #write(writes: readonly WaitingWrite[]): Promise<void> {
    const end = this.#gate.begin();
    const lastByKey = new Map<string, ClientMutation>();
    for (const { mutations } of writes) for (const one of mutations) lastByKey.set(toMapKey(one.key), one);
    let reply: Reply = ok;
    try {
      // The write combines the commands of several users, but it has no check that could fail.
      await this.#client.writeForFrontend({ mutations: [...lastByKey.values()], caller: clientOwner }, writeOptions);
    } catch (error) {
      reply = error instanceof SkerryError && !mayHaveApplied(error) ? null : toErrorReply(error);
    }
    end(reply !== null && !(reply instanceof RedisError));
    for (const { resolve } of writes) resolve(reply);
  }
}
