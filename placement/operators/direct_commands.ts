import { BoundedMap } from '../../src/base/bounded_map.js';
import type { StoreCommand } from '../../src/gen/skerry/v1/placement.js';
import { directCommandsMax } from '../limits.js';
import { plural } from '../../src/base/plural.js';

type DirectCommand = NonNullable<StoreCommand['command']>;

interface SentCommand {
  readonly description: string;
  readonly onSuccess: (() => void) | undefined;
}

/** These ids lie between those of operator commands and scrub commands, so that results can be told apart. */
const firstId = 2 ** 50;

/**
 * Sends commands that belong to no operator: create shards, destroy a replica, drop a keyspace. Later reports
 * show their effect. Recent commands are remembered so that a store's result can be matched to its command.
 */
export class DirectCommands {
  readonly #sent = new BoundedMap<number, SentCommand>(directCommandsMax);
  #nextId = firstId;
  readonly #sink: (storeId: number, command: StoreCommand) => void;

  constructor(sink: (storeId: number, command: StoreCommand) => void) {
    this.#sink = sink;
  }

  /** A command or its result can be lost, so a caller that waits for `onSuccess` must repeat the command. */
  send(storeId: number, command: DirectCommand, onSuccess?: () => void): void {
    const commandId = this.#nextId++;
    this.#sent.set(commandId, { description: describe(command), onSuccess });
    this.#sink(storeId, { commandId, command });
  }

  succeeded(commandId: number): void {
    this.#sent.get(commandId)?.onSuccess?.();
  }

  /** Describes a command for the log. Returns null if it is not a direct command or is too old. */
  describe(commandId: number): string | null {
    return this.#sent.get(commandId)?.description ?? null;
  }
}

function describe(command: DirectCommand): string {
  switch (command.$case) {
    case 'createShards': {
      const ids = command.value.shards.map((shard) => shard.shardId);
      return `create ${plural(ids.length, 'shard')}, ${ids[0] ?? 0} to ${ids.at(-1) ?? 0}`;
    }
    case 'destroyReplica':
      return `destroy replica ${command.value.replicaId} of shard ${command.value.shardId}`;
    default:
      return command.$case;
  }
}
