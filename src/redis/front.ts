import type { Admission, Credentials } from '../access/authenticator.js';
import type { KeyspaceRights, Rights } from '../access/rights.js';
import type { Identity } from '../base/identity.js';
import type { Logger } from '../base/logger.js';
import type { Runtime } from '../base/runtime.js';
import type { SkerryClient } from '../client/index.js';
import { audiences, type Channels } from './channels.js';
import type { RedisCaller, RedisCommand, Commands } from './commands/command.js';
import type { Cursors } from './cursors.js';
import type { Keys } from './data/keys.js';
import { slotsOf } from './data/rows.js';
import type { Nodes } from './nodes.js';
import type { Peers } from './peers.js';
import { RedisError, type Reply } from './protocol/reply.js';
import type { Request } from './protocol/request_parser.js';
import type { Scripts } from './scripts/scripts.js';
import type { SlotQueues } from './slot_queues.js';
import type { BlockedClients } from './waiters.js';

/** What all connections of a store's Redis port share. */
export interface Front {
  readonly runtime: Runtime;
  readonly logger: Logger;
  /** Of the keyspace that holds the keys. */
  readonly client: SkerryClient;
  readonly keyspaceId: number;
  /** Those on keys, by name. */
  readonly commands: Commands;
  readonly scripts: Scripts;
  readonly queues: SlotQueues;
  readonly waiters: BlockedClients;
  readonly cursors: Cursors;
  readonly nodes: Nodes;
  readonly channels: Channels;
  readonly peers: Peers;
  readonly connections: ReadonlyMap<RedisSession, unknown>;
  /** As in a Redis Cluster: clients are sent to the store that leads a slot. */
  readonly redirects: boolean;
  /** When the port was opened, milliseconds since the Unix epoch. */
  readonly sinceMs: number;
  /** What a caller may do, by the rules of this moment. */
  readonly admit: (caller: Credentials) => Admission;
}

export interface TransactionPart {
  readonly name: string;
  readonly command: RedisCommand;
  readonly args: Request;
}

/** Commands between MULTI and EXEC. */
export interface OpenTransaction {
  readonly commands: TransactionPart[];
  /** Of the arguments. */
  bytes: number;
  /** A command was refused: EXEC will not run. */
  isBroken: boolean;
}

/** A connection as commands see it (connection.ts), and what its client may do. */
export abstract class RedisSession implements RedisCaller {
  readonly front: Front;
  readonly id: number;
  /** Milliseconds since the Unix epoch. */
  readonly sinceMs: number;
  name = '';
  /** RESP2 or RESP3. */
  protocol = 2;
  transaction: OpenTransaction | null = null;
  /** Revisions of watched keys; 0: there was none. */
  readonly watched = new Map<string, { readonly key: Buffer; readonly revision: number }>();
  readonly subscriptions = {
    channel: new Map<string, Buffer>(),
    pattern: new Map<string, Buffer>(),
    shard: new Map<string, Buffer>(),
  };
  credentials: Credentials;
  private readonly identity: Identity;
  /** By what its subscriptions were judged last. */
  private listensWith: { readonly credentials: Credentials; readonly rights: Rights | null };

  constructor(front: Front, id: number, identity: Identity) {
    this.front = front;
    this.id = id;
    this.sinceMs = front.runtime.wallMs();
    this.identity = identity;
    this.credentials = { identity, tokenHash: null };
    this.listensWith = { credentials: this.credentials, rights: null };
  }

  /** Sends what nobody has asked for. A client that does not read is cut off. */
  abstract push(message: Reply): void;

  /** Reads no more, and closes the connection once everything is answered. */
  abstract finish(): void;

  /** Who speaks RESP2 and listens to channels can do little else: answers and messages look the same. */
  get isListening(): boolean {
    const { channel, pattern, shard } = this.subscriptions;
    return this.protocol === 2 && channel.size + pattern.size + shard.size > 0;
  }

  /** As after connecting. */
  reset(): void {
    this.name = '';
    this.protocol = 2;
    this.transaction = null;
    this.watched.clear();
    this.unsubscribe();
    this.credentials = { identity: this.identity, tokenHash: null };
  }

  protected unsubscribe(): void {
    for (const audience of audiences) {
      const names = this.subscriptions[audience];
      for (const name of names.values()) this.front.channels.leave(audience, name, this);
      names.clear();
    }
  }

  /** Null: it may do everything. @throws RedisError NOAUTH */
  rights(): KeyspaceRights | null {
    const { error, rights } = this.front.admit(this.credentials);
    if (error !== undefined) throw new RedisError('NOAUTH Authentication required.');
    return rights === null ? null : rights.in(this.front.keyspaceId);
  }

  /** @throws RedisError NOPERM */
  judge(name: string, { access }: Pick<RedisCommand, 'access'>, keys: readonly Buffer[]): void {
    const rights = this.rights();
    if (rights === null) return;
    const mayRead = access === 'write' || keys.every((key) => rights.read.has(key));
    const mayWrite = access === 'read' || keys.every((key) => rights.write.has(key));
    if (mayRead && mayWrite) return;
    const grant = mayRead ? 'write' : 'read';
    throw new RedisError(
      `NOPERM No permissions to access a key: '${name.toLowerCase()}' requires the ${grant} grant for it`,
    );
  }

  /** @throws RedisError NOPERM unless it may do this with all keys */
  judgeAll(grant: 'read' | 'write'): void {
    const rights = this.rights();
    if (rights !== null && !rights[grant].isAll) {
      throw new RedisError(`NOPERM this command requires the ${grant} grant for the whole keyspace`);
    }
  }

  /** Whether the rules of this moment allow all its subscriptions. */
  protected mayListen(): boolean {
    const { credentials, subscriptions, listensWith } = this;
    const { error, rights } = this.front.admit(credentials);
    if (error !== undefined) return false;
    // They are another object once the rules have changed. Until then there is nothing to judge.
    if (rights === null || (rights === listensWith.rights && credentials === listensWith.credentials)) return true;
    this.listensWith = { credentials, rights };
    const { read } = rights.in(this.front.keyspaceId);
    const names = [...subscriptions.channel.values(), ...subscriptions.shard.values()];
    return names.every((name) => read.has(name)) && (subscriptions.pattern.size === 0 || read.isAll);
  }

  /** Runs something on the slots of these keys, sharing its write with nobody. */
  onKeys(keys: readonly Buffer[], run: (found: Keys) => Reply | Promise<Reply>): Promise<Reply> {
    return new Promise((settle) => {
      this.front.queues.submit({ keys: [], slots: slotsOf(keys), isAlone: true, run, settle });
    });
  }
}

/** A command that is about the connection or the server, or about all keys. */
export interface SessionCommand {
  readonly arity: number;
  /** Also for those who have not said who they are. */
  readonly isOpen?: boolean;
  /** Between MULTI and EXEC it runs at once, or with EXEC. Others are refused there. */
  readonly inTransaction?: 'now' | 'queued';
  /** Runs once all earlier requests of the connection are answered, and later ones wait for it. */
  readonly isAlone?: boolean;
  /** What the caller must be allowed to do with all keys. */
  readonly access?: 'read' | 'write';
  readonly run: (session: RedisSession, args: Request) => Reply | Promise<Reply>;
}

export type SessionCommands = Readonly<Record<string, SessionCommand>>;
