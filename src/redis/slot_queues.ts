import type { Runtime } from '../base/runtime.js';
import { must } from '../base/assert.js';
import { type SkerryClient, SkerryError, type SkerryErrorCode } from '../client/index.js';
import type { RedisCommand } from './commands/command.js';
import { Draft, type RedisRow } from './data/draft.js';
import { Keys } from './data/keys.js';
import { keyRowIn } from './data/rows.js';
import { conflictsMax, redisKeyBytesMax, sharedCommandsMax } from './limits.js';
import { ok, RedisError, type Reply } from './protocol/reply.js';
import type { Request } from './protocol/request_parser.js';

interface SingleRow {
  readonly command: Pick<RedisCommand, 'look' | 'put'>;
  readonly args: Request;
}

/** A row that takes the place of another one, whatever that was. */
interface Put {
  readonly key: Buffer;
  readonly row: RedisRow;
  /** Called once. Null: it is durable. */
  readonly done: (error: SkerryError | null) => void;
}

/** A command, or several that take effect together. */
export interface Task {
  /** Keys that it will look at, if that is known: they are read at once. */
  readonly keys: readonly Buffer[];
  readonly slots: readonly number[];
  /** It shares no write with others. */
  readonly isAlone?: boolean;
  readonly run: (keys: Keys) => Reply | Promise<Reply>;
  /** It is a command on one row, that of its first argument. */
  readonly single?: SingleRow | undefined;
  /** Called once. */
  readonly settle: (reply: Reply) => void;
}

export interface SlotQueuesOptions {
  readonly client: SkerryClient;
  readonly runtime: Runtime;
  /** Gets the elements of collections that are gone. */
  readonly discard: (elements: Buffer) => void;
}

/**
 * Runs the commands of a store's Redis clients. Those on one slot run one after the other in the order of
 * their arrival, those on different slots at the same time.
 *
 * While a slot waits for the cluster, further commands for it gather. They then run together: each sees what
 * those before it have done, one write carries out the changes of all, and they are answered once it is
 * durable. So a counter that a thousand clients increment takes a few writes, not a thousand.
 *
 * Other stores may work on the same keys. The write takes effect only if no key has changed since it was
 * read; else everything runs again.
 */
export class SlotQueues {
  private readonly options: SlotQueuesOptions;
  private readonly waiting = new Map<number, Task[]>();
  private readonly busy = new Set<number>();
  private puts: Put[] = [];

  constructor(options: SlotQueuesOptions) {
    this.options = options;
  }

  submit(task: Task): void {
    const { single, slots, settle } = task;
    const first = must(slots[0], 'a task has a slot');
    if (single !== undefined && this.runNow(single, first, settle)) return;
    for (const slot of slots) {
      const queue = this.waiting.get(slot);
      if (queue === undefined) this.waiting.set(slot, [task]);
      else queue.push(task);
    }
    this.start(first);
  }

  /** Takes the short way of a command on one row, if the slot is free. Errors take the long one. */
  private runNow({ command: { look, put }, args }: SingleRow, slot: number, settle: Task['settle']): boolean {
    const [key] = args;
    if (key === undefined || key.length > redisKeyBytesMax || this.busy.has(slot) || this.waiting.has(slot))
      return false;
    const { client, runtime } = this.options;
    const rowKey = keyRowIn(slot, key);
    const found = look && client.getEntryNow(rowKey);
    let reply: Reply | undefined;
    let row: RedisRow | null | undefined;
    try {
      if (found !== undefined) reply = look?.(found, args, runtime.wallMs());
      row = put?.(args, runtime.wallMs());
    } catch {
      return false;
    }
    if (reply !== undefined) settle(reply instanceof Buffer ? Buffer.from(reply) : reply);
    else if (row !== undefined && row !== null) this.putNow(slot, rowKey, row, settle);
    else return false;
    return true;
  }

  private putNow(slot: number, key: Buffer, row: RedisRow, settle: Task['settle']): void {
    this.busy.add(slot);
    const done = (error: SkerryError | null): void => {
      this.busy.delete(slot);
      settle(error === null ? ok : errorOf(error));
      this.start(slot);
    };
    if (this.puts.push({ key, row, done }) === 1) this.options.runtime.nextTurn(() => this.sendPuts());
  }

  /**
   * Most commands that write depend on nothing, as SET, and come many at a time, each for another slot. Those
   * of one pass are one write for each shard, which costs little more than one of them alone. A shard that
   * cannot be written keeps no other waiting. They have different keys, since each keeps its slot busy.
   */
  private sendPuts(): void {
    const { client } = this.options;
    const shards = new Map<number, Put[]>();
    for (const put of this.puts) {
      const shardId = client.shardOf(put.key);
      const puts = shards.get(shardId);
      if (puts === undefined) shards.set(shardId, [put]);
      else puts.push(put);
    }
    this.puts = [];
    for (const puts of shards.values()) {
      const end = (error: SkerryError | null): void => {
        for (const { done } of puts) done(error);
      };
      client.batchWrite(puts.map(({ key, row }) => ({ type: 'set', key, ...row }))).then(() => end(null), end);
    }
  }

  /** Starts what may run now on a slot. */
  private start(slot: number): void {
    const queue = this.waiting.get(slot);
    const first = queue?.[0];
    if (queue === undefined || first === undefined || this.busy.has(slot)) return;
    if (runsAlone(first)) {
      // It needs all of its slots, and is the next one everywhere in the end: tasks join all queues at once.
      const isNext = (one: number): boolean => !this.busy.has(one) && this.waiting.get(one)?.[0] === first;
      if (first.slots.every(isNext)) this.runOn(first.slots, [first]);
      return;
    }
    const shared = queue.findIndex((task, at) => runsAlone(task) || at === sharedCommandsMax);
    this.runOn([slot], queue.slice(0, shared === -1 ? queue.length : shared));
  }

  private runOn(slots: readonly number[], tasks: readonly Task[]): void {
    for (const slot of slots) {
      this.busy.add(slot);
      const rest = this.waiting.get(slot)?.slice(tasks.length) ?? [];
      if (rest.length === 0) this.waiting.delete(slot);
      else this.waiting.set(slot, rest);
    }
    void this.run(tasks).then((replies) => {
      for (const slot of slots) this.busy.delete(slot);
      for (const [at, task] of tasks.entries()) task.settle(replies[at] ?? null);
      for (const slot of slots) this.start(slot);
    });
  }

  /** Never rejects: every task gets a reply. */
  private async run(tasks: readonly Task[]): Promise<Reply[]> {
    try {
      for (let attempt = 0; attempt < conflictsMax; attempt++) {
        const replies = await this.attempt(tasks);
        if (replies !== null) return replies;
      }
      return tasks.map(() => new RedisError('TRYAGAIN too many conflicts with concurrent writes to these keys'));
    } catch (error) {
      // One of them asks for too much.
      const isTooMuch = error instanceof SkerryError ? error.code === 'INVALID_ARGUMENT' : error instanceof RedisError;
      return isTooMuch && tasks.length > 1 ? this.runEach(tasks) : tasks.map(() => errorOf(error));
    }
  }

  /** One of them fails, and the others are not to blame. None has taken effect yet. */
  private async runEach(tasks: readonly Task[]): Promise<Reply[]> {
    const replies: Reply[] = [];
    for (const task of tasks) replies.push(...(await this.run([task])));
    return replies;
  }

  /** Null: another store has changed one of the keys. */
  private async attempt(tasks: readonly Task[]): Promise<Reply[] | null> {
    const { client, runtime, discard } = this.options;
    const draft = new Draft(client, discard);
    const keys = new Keys(draft, runtime);
    // A key that is too long is refused when its command asks for it.
    const wanted = tasks.flatMap((task) => task.keys).filter(({ length }) => length <= redisKeyBytesMax);
    if (wanted.length > 0) await keys.prepare(wanted);
    const replies: Reply[] = [];
    for (const task of tasks) {
      draft.begin();
      try {
        replies.push(await task.run(keys));
        draft.keep();
      } catch (error) {
        if (error instanceof RedisError) {
          draft.drop();
          replies.push(error);
        } else if (error instanceof SkerryError || tasks.length === 1) throw error;
        else return this.runEach(tasks);
      }
      if (draft.isFull && tasks.length > 1) return this.runEach(tasks);
    }
    return (await draft.commit()) ? replies : null;
  }
}

function runsAlone({ slots, isAlone = false }: Task): boolean {
  return isAlone || slots.length > 1;
}

/** What a client is told when the cluster could not do it. */
export function errorOf(error: unknown): RedisError {
  if (error instanceof RedisError) return error;
  if (!(error instanceof SkerryError)) return new RedisError(`ERR internal error: ${String(error)}`);
  const kinds: Partial<Record<SkerryErrorCode, string>> = { UNDETERMINED: 'UNDETERMINED', INVALID_ARGUMENT: 'ERR' };
  return new RedisError(`${kinds[error.code] ?? 'CLUSTERDOWN'} ${error.message}`);
}
