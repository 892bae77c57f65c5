import { Inbound } from '../../src/consensus/host/turn/inbound.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { isJointShard } from '../../src/model/shard_rules.js';
import { CommandExecutor } from '../../store/placement/command_executor.js';
import { Replicas } from '../../store/replicas/replicas.js';
import type { ShardStateMachine } from '../../store/shard/shard_state_machine.js';

/*
 * Reports each step in the life of a replica when it happens. Many states last about a millisecond, so
 * neither a polling oracle nor a fault at a random time would meet them. Importing this module wraps methods
 * of the product, which therefore needs no hooks. It reads private fields through ageing/load_hook.ts.
 */

const commandNames = ['mergeShard', 'cancelMerge', 'splitShard', 'changeReplicas'] as const;

export const replicaEventNames = [
  ...commandNames,
  'started',
  'startedEmpty',
  'prepared',
  'joint',
  'learner',
  'changed',
  'split',
  'retired',
  'quarantined',
  'firstSnapshot',
  'laterSnapshot',
  'rejectedSnapshot',
] as const;
export type ReplicaEventName = (typeof replicaEventNames)[number];

export interface ReplicaEvent {
  readonly name: ReplicaEventName;
  readonly storeId: number;
  readonly shardId: number;
  /** The descriptor that the replica has applied, if the event gave it one. */
  readonly shard?: Shard;
  readonly quarantine?: { readonly replicaId: number; readonly reason: string };
}

interface ReplicaObserver {
  /** It runs inside the product, and must neither throw nor inject a fault directly. */
  onEvent(event: ReplicaEvent): void;
  /** Whether the Raft messages of a shard are lost on their way to a store. Coalesced heartbeats pass. */
  isStalled(shardId: number, storeId: number): boolean;
}

let observer: ReplicaObserver | null = null;

export function observeReplicas(next: ReplicaObserver | null): void {
  observer = next;
}

/** Calls a listener after each call of a method of the product. */
export function listenTo<Name extends string, T extends Record<Name, (...args: never[]) => unknown>>(
  prototype: T,
  name: Name,
  listener: (self: T, args: Parameters<T[Name]>, result: unknown) => void,
): void {
  const original = prototype[name];
  prototype[name] = function (this: T, ...args: Parameters<T[Name]>) {
    const result = original.apply(this, args);
    listener(this, args, result);
    return result;
  } as T[Name];
}

function nameChange({ shard, isMerging }: ShardStateMachine): ReplicaEventName {
  if (isMerging) return 'prepared';
  if (isJointShard(shard)) return 'joint';
  return shard.replicas.some(({ role }) => role === ReplicaRole.LEARNER) ? 'learner' : 'changed';
}

listenTo(Replicas.prototype, 'start', ({ storeId }, [{ shardId, shard, phase }]) => {
  if (phase === 'uninitialized') observer?.onEvent({ name: 'startedEmpty', storeId, shardId });
  else observer?.onEvent({ name: 'started', storeId, shardId, shard });
});
listenTo(Replicas.prototype, 'descriptorChanged', ({ storeId }, [machine]) =>
  observer?.onEvent({ name: nameChange(machine), storeId, shardId: machine.shardId, shard: machine.shard }),
);
listenTo(Replicas.prototype, 'splitDone', ({ storeId }, [{ shard }]) =>
  observer?.onEvent({ name: 'split', storeId, shardId: shard.shardId, shard }),
);
listenTo(Replicas.prototype, 'giveUp', ({ storeId }, [{ shardId }, { kind }]) => {
  if (kind !== 'snapshot' && kind !== 'initialized') observer?.onEvent({ name: 'retired', storeId, shardId });
});
listenTo(Replicas.prototype, 'quarantine', (replicas, [shardId, replicaId, reason]) => {
  if (replicas.held(shardId)?.kind !== 'quarantined') return;
  observer?.onEvent({ name: 'quarantined', storeId: replicas.storeId, shardId, quarantine: { replicaId, reason } });
});
listenTo(Replicas.prototype, 'addQuarantined', ({ storeId }, [{ shardId, replicaId }, reason]) =>
  observer?.onEvent({ name: 'quarantined', storeId, shardId, quarantine: { replicaId, reason } }),
);

const offeredSnapshots = new WeakSet<object>();
listenTo(Replicas.prototype, 'acceptSnapshot', (replicas, [shardId, head], isAccepted) => {
  // The store is asked again for each chunk.
  if (offeredSnapshots.has(head)) return;
  offeredSnapshots.add(head);
  const name = replicas.machine(shardId)?.phase === 'uninitialized' ? 'firstSnapshot' : 'laterSnapshot';
  observer?.onEvent({ name: isAccepted === true ? name : 'rejectedSnapshot', storeId: replicas.storeId, shardId });
});

listenTo(CommandExecutor.prototype, 'execute', (executor, [{ command }]) => {
  const name = commandNames.find((one) => one === command?.$case);
  if (observer === null || name === undefined || command === undefined || !('shardId' in command.value)) return;
  const { storeId } = Reflect.get(executor, '#replicas') as Replicas;
  observer.onEvent({ name, storeId, shardId: command.value.shardId });
});

const deliver = Reflect.get(Inbound.prototype, 'messages');
Inbound.prototype.messages = function (fromHost, messages) {
  const { hostId } = Reflect.get(this, '#host') as { hostId: number };
  const passing = messages.filter(({ groupId }) => observer?.isStalled(groupId, hostId) !== true);
  deliver.call(this, fromHost, passing);
};
