import { sliceWorkMax } from '../../../base/slices.js';
import type { Mutation, WriteResult } from '../../../net/wire/kv_codec.js';
import { preparedKeysMax } from '../../limits.js';
import { isNotification } from '../mutations.js';
import { additionalKeys, type BatchContext, type BatchItem, createInit } from '../router/batch.js';
import type { OperationInit, WriteConditions, WriteOperation } from '../router/operation.js';
import type { KeyGroups } from '../router/operation_policy.js';
import type { CachedShard, ShardCache } from '../router/shard_cache.js';
import { SuspendableWrite, type SuspendingRouter } from '../router/suspendable_write.js';
import { Commit, type CommitPort, type Member } from './commit_group.js';
import type { CommitExtras } from './commit_plan.js';

const noExtras: CommitExtras = Object.freeze({});
const defaults = { checks: [], report: false, after: 0, reservation: 0 } as const;

/**
 * An atomic write. If it fits into one command for one shard, the router sends it like any other write.
 * Otherwise the router suspends it, and a Commit applies it in two phases. Either way it has the same
 * place among the client's writes to its keys.
 */
export class CommitOperation extends SuspendableWrite {
  readonly #port: CommitPort;
  readonly #extras: CommitExtras;
  #member: Member | null = null;
  #commit: Commit | null = null;

  constructor(
    port: CommitPort,
    init: OperationInit,
    moreKeys: readonly Buffer[],
    mutations: readonly Mutation[],
    resolve: (result: WriteResult) => void,
    conditions: WriteConditions,
    extras = noExtras,
  ) {
    super(init, moreKeys, mutations, resolve, conditions);
    this.#port = port;
    this.#extras = extras;
    const { ticket } = conditions;
    // The ticket's key needs no key queue: gateway calls are unordered, and that key is never locked.
    // Neither does a notification, which unrelated enqueues share and whose order has no meaning.
    if (ticket !== undefined || mutations.some(isNotification)) {
      const ticketKey = ticket && port.encodedKey(ticket.key);
      const notifies = mutations.map(isNotification);
      this.queueEntry.isUnordered = (key, at) => notifies[at] === true || ticketKey?.equals(key) === true;
    }
    this.queueEntry.checksFrom = mutations.length;
  }

  get member(): Member {
    return (this.#member ??= {
      write: this,
      content: { ...defaults, ...this.conditions, ...this.#extras, mutations: this.mutations },
      groupSizeMax: preparedKeysMax,
      bindsGroup: false,
    });
  }

  /** A large write and one with range locks need two-phase commit even in one shard. */
  get #isOneCommand(): boolean {
    return this.#extras.isLarge !== true && this.#extras.rangeLocks === undefined;
  }

  override fitsInto(shard: CachedShard, cache: ShardCache): boolean {
    return this.#isOneCommand && super.fitsInto(shard, cache);
  }

  override get mayJoinRun(): boolean {
    return this.#isOneCommand && super.mayJoinRun;
  }

  override onSuspended(groups: KeyGroups, router: SuspendingRouter): void {
    this.#commit ??= new Commit(this.#port, router, this.member, findMember);
    void this.#commit.attempt(groups);
  }
}

function findMember(write: WriteOperation): Member | null {
  return write instanceof CommitOperation ? write.member : null;
}

/** Writes atomically, by two-phase commit if necessary. `items` lists the mutations, then the checks. */
export function atomicWrite(
  context: BatchContext,
  items: readonly BatchItem<Mutation | null>[],
  conditions: WriteConditions,
  extras?: CommitExtras,
  isUnordered = false,
): Promise<WriteResult> {
  return new Promise((resolve, reject) => {
    const { core } = context;
    const mutations = items.map(({ content }) => content).filter((content) => content !== null);
    const init = createInit(context, items, reject);
    const write = new CommitOperation(core, init, additionalKeys(items), mutations, resolve, conditions, extras);
    if (isUnordered && items.length > sliceWorkMax) core.submitLarge(write, context).catch(reject);
    else core.submit(write, context);
  });
}
