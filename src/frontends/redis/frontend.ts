import type { MemoryAccount } from '../../base/memory_account.js';
import type { Permissions } from '../../access/permissions.js';
import type { Identity } from '../../model/identity.js';
import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import type { AbsenceWatch } from '../../client/core/watch/absence_watch.js';
import { type AccessNeed, type Admit, type AuditDeletion, FrontendCaller, type OpenStreams } from '../shared/index.js';
import { audiences, type Channels } from './channels.js';
import type { RedisCaller, RedisCommand, Commands } from './commands/command.js';
import type { Cursors } from './cursors.js';
import type { Keys } from './data/keys.js';
import { distinctSlots } from './data/rows.js';
import type { SnapshotReads } from './data/snapshot_reads.js';
import type { KeyCensus } from './monitoring/key_census.js';
import type { SlowLog } from './monitoring/slow_log.js';
import type { Statistics } from './monitoring/statistics.js';
import type { Nodes } from './nodes.js';
import type { Notifier } from './notifications/notifier.js';
import type { Peers } from './peers.js';
import { RedisError, type Reply } from './protocol/reply.js';
import type { Request } from './protocol/request_parser.js';
import type { Scripts } from './scripts/scripts.js';
import type { Settings } from './settings.js';
import type { SlotQueues, Task } from './slot_queues.js';
import type { BlockedClients } from './waiters.js';
import type { WholePipelines } from './whole_pipelines.js';

/** The state that all connections to a store's Redis port share. */
export interface Frontend {
  readonly runtime: Runtime;
  readonly logger: Logger;
  /** A client of the keyspace that holds the Redis data. */
  readonly client: KeyspaceClient;
  /** The commands on keys, by name. */
  readonly commands: Commands;
  readonly scripts: Scripts;
  readonly queues: SlotQueues;
  readonly wholePipelines: WholePipelines;
  readonly waiters: BlockedClients;
  readonly cursors: Cursors;
  readonly snapshots: SnapshotReads;
  readonly nodes: Nodes;
  readonly channels: Channels;
  readonly peers: Peers;
  readonly settings: Settings;
  readonly notifier: Notifier;
  readonly statistics: Statistics;
  readonly slowLog: SlowLog;
  readonly census: KeyCensus;
  readonly connections: ReadonlyMap<RedisSession, unknown>;
  /** Whether clients are redirected to the store that leads a slot, as in Redis Cluster. */
  readonly redirects: boolean;
  /** If false, the pipelined commands of a connection are in order only within each slot. */
  readonly ordersPipelines: boolean;
  /** The time at which the port opened, in milliseconds since the Unix epoch. */
  readonly sinceMs: number;
  readonly admit: Admit;
  readonly audit?: AuditDeletion | undefined;
  readonly streams: OpenStreams;
  readonly memory: RedisMemory;
}

/** The accounts of requests that have arrived in part, and of commands until their replies are written. */
export type RedisMemory = Readonly<Record<'incoming' | 'commands', MemoryAccount>>;

export interface TransactionPart {
  readonly name: string;
  readonly command: RedisCommand;
  readonly args: Request;
}

/** The commands queued between MULTI and EXEC. */
export interface OpenTransaction {
  readonly commands: TransactionPart[];
  /** The total size of the queued requests. */
  bytes: number;
  /** True if a command was rejected, which makes EXEC fail. */
  isBroken: boolean;
}

export interface WatchedKey {
  readonly database: number;
  readonly key: Buffer;
  /** 0 if the key did not exist. `absence` then tells whether it, or another of its WATCH, has existed since. */
  readonly revision: number;
  absence?: AbsenceWatch;
}

export function listAbsences(watched: Iterable<WatchedKey>): Set<AbsenceWatch> {
  return new Set([...watched].flatMap(({ absence }) => absence ?? []));
}

/** The state and permissions of a connection, as commands see them. connection.ts adds the I/O. */
export abstract class RedisSession implements RedisCaller {
  readonly frontend: Frontend;
  readonly id: number;
  /** Milliseconds since the Unix epoch. */
  readonly sinceMs: number;
  name = '';
  /** The client library, as CLIENT SETINFO names it. */
  readonly library = { name: '', version: '' };
  /** The latest known command, and the time of the latest request on the monotonic clock. */
  lastCommand: string | null = null;
  activeAtMs: number;
  /** Since when the client has been waiting for replies without a pause, on the same clock. */
  busySinceMs = 0;
  /** True if the client is another store. */
  isPeer = false;
  /** RESP2 or RESP3. */
  protocol = 2;
  database = 0;
  /** Set by CLIENT REPLY. `skip-next` becomes `skip` for the next request, and then `on`. */
  replyMode: 'on' | 'off' | 'skip-next' | 'skip' = 'on';
  transaction: OpenTransaction | null = null;
  readonly watched = new Map<string, WatchedKey>();
  /** A digest of the keys of a WATCH that has failed. Until a retry succeeds, EXEC would lack its guard. */
  failedWatch: string | null = null;
  /** The number under which the shard leaders count this connection's failed EXECs, or 0 before the first. */
  writerId = 0;
  /** When the retry hold for the latest EXEC ends at the latest, or null if it got none. */
  heldUntilMs: number | null = null;
  readonly subscriptions = {
    channel: new Map<string, Buffer>(),
    pattern: new Map<string, Buffer>(),
    shard: new Map<string, Buffer>(),
  };
  caller: FrontendCaller;
  /** The permissions against which the subscriptions were last authorized. */
  #listensWith: Permissions | null = null;

  constructor(frontend: Frontend, id: number, identity: Identity) {
    this.frontend = frontend;
    this.id = id;
    this.sinceMs = frontend.runtime.wallMs();
    this.activeAtMs = frontend.runtime.nowMs();
    this.caller = new FrontendCaller(frontend.admit, { identity, tokenHash: null });
  }

  /** The host:port of the client's end of the connection, and of the store's end. */
  abstract readonly address: string;
  abstract readonly localAddress: string;
  abstract readonly isClosed: boolean;
  /** True while the client waits in a blocking command. */
  abstract readonly isBlocked: boolean;
  /** The size of the output that the client has yet to read. */
  abstract readonly unsentBytes: number;

  /** Sends a Pub/Sub message. A client that does not read its messages is disconnected. */
  abstract push(message: Reply): void;

  /** Ends a blocking command with this error, or else as a timeout does. Returns false if there is none. */
  abstract unblock(error?: RedisError): boolean;

  /** Stops reading requests and closes the connection after the last reply. */
  abstract finish(): void;

  /** Closes the connection immediately. Writes that are in progress may still be applied. */
  abstract kill(): void;

  get isSubscribed(): boolean {
    const { channel, pattern, shard } = this.subscriptions;
    return channel.size + pattern.size + shard.size > 0;
  }

  /** True while keys may be held for the retry of a failed EXEC. */
  get hasRetryHold(): boolean {
    return this.heldUntilMs !== null && this.frontend.runtime.nowMs() < this.heldUntilMs;
  }

  /** The name of the authenticated user, or `default` if there is none. */
  get user(): string {
    return this.caller.user ?? 'default';
  }

  /** True for a subscribed RESP2 client. It may send few commands, because replies look like messages. */
  get isInSubscribedMode(): boolean {
    return this.protocol === 2 && this.isSubscribed;
  }

  auditDeletion(command: string, run: () => Promise<void>): Promise<void> {
    const { audit, client } = this.frontend;
    return this.caller.auditDeletion(audit, `Redis.${command}`, client.keyspaceId, run);
  }

  /** Restores the state of a new connection. */
  reset(): void {
    this.name = '';
    this.protocol = 2;
    this.database = 0;
    this.replyMode = 'on';
    this.transaction = null;
    this.unwatch();
    this.unsubscribe();
    this.caller = this.caller.withToken(null);
  }

  unwatch(): void {
    for (const absence of listAbsences(this.watched.values())) absence.close();
    this.watched.clear();
    this.failedWatch = null;
  }

  protected unsubscribe(): void {
    for (const audience of audiences) {
      const names = this.subscriptions[audience];
      for (const name of names.values()) this.frontend.channels.leave(audience, name, this);
      names.clear();
    }
  }

  /** Returns whether the client is unrestricted. @throws RedisError NOAUTH */
  authenticate(): boolean {
    if (!this.caller.isAuthenticated) throw new RedisError('NOAUTH Authentication required.');
    return this.caller.user === null;
  }

  /** @throws RedisError NOAUTH */
  may(need: AccessNeed): boolean {
    return this.authenticate() || this.caller.may(this.frontend.client.keyspaceId, need);
  }

  /** @throws RedisError NOPERM */
  authorize(
    name: string,
    { access, readsAllKeys }: Pick<RedisCommand, 'access' | 'readsAllKeys'>,
    keys: readonly Buffer[],
  ): void {
    if (this.authenticate()) return;
    if (readsAllKeys === true) this.requireKeyspaceGrant('read');
    const mayRead = access === 'write' || this.may({ of: 'keys', grant: 'read', keys });
    const mayWrite = access === 'read' || this.may({ of: 'keys', grant: 'write', keys });
    if (mayRead && mayWrite) return;
    const grant = mayRead ? 'write' : 'read';
    throw new RedisError(
      `NOPERM No permissions to access a key: '${name.toLowerCase()}' requires the ${grant} grant for it`,
    );
  }

  /** @throws RedisError NOPERM unless the client has this grant for the whole keyspace */
  requireKeyspaceGrant(grant: 'read' | 'write'): void {
    if (this.may({ of: 'keyspace', grant })) return;
    throw new RedisError(`NOPERM this command requires the ${grant} grant for the whole keyspace`);
  }

  /** @throws RedisError NOPERM unless the client has the admin grant for the keyspace */
  requireAdmin(name: string): void {
    if (this.may({ of: 'keyspace', grant: 'admin' })) return;
    throw new RedisError(`NOPERM '${name}' requires the admin grant for the keyspace`);
  }

  /** Returns whether the current permissions allow all of the client's subscriptions. */
  maySubscribe(): boolean {
    if (!this.caller.isAuthenticated) return false;
    const permissions = this.caller.authenticate();
    // A change of permissions creates a new object, so the same object needs no second check.
    if (permissions === null || permissions === this.#listensWith) return true;
    this.#listensWith = permissions;
    const { channel, shard, pattern } = this.subscriptions;
    const mayListen = this.may({ of: 'keys', grant: 'read', keys: [...channel.values(), ...shard.values()] });
    return mayListen && (pattern.size === 0 || this.may({ of: 'keyspace', grant: 'read' }));
  }

  /** Runs a task on the slots of these keys, without batching it with other commands. */
  onKeys(
    keys: readonly Buffer[],
    run: (found: Keys) => Reply | Promise<Reply>,
    extras: Pick<Task, 'checked' | 'hasRetryHold' | 'argumentBytes' | 'argumentAccount'> = {},
  ): Promise<Reply> {
    return new Promise((settle) => {
      this.frontend.queues.submit({
        ...extras,
        keys: [],
        namedKeys: keys,
        waitingSinceMs: this.busySinceMs,
        slots: distinctSlots(keys),
        database: this.database,
        isExclusive: true,
        run,
        settle,
      });
    });
  }
}

/** A command about the connection, the server or the whole keyspace. */
export interface SessionCommand {
  readonly arity: number;
  /** True if unauthenticated clients may run it. */
  readonly allowsUnauthenticated?: boolean;
  /** Whether it runs immediately inside MULTI or is queued until EXEC. If unset, it is rejected there. */
  readonly inTransaction?: 'now' | 'queued';
  /** True if it is exclusive: it waits for all earlier requests of the connection, and later ones wait for it. */
  readonly isExclusive?: boolean;
  /** True if other clients can notice it, so it must keep its place among the writes of a pipeline. */
  readonly isMessage?: boolean;
  /** The grant that the caller needs for the whole keyspace. */
  readonly access?: 'read' | 'write';
  readonly run: (session: RedisSession, args: Request) => Reply | Promise<Reply>;
}

export type SessionCommands = Readonly<Record<string, SessionCommand>>;
