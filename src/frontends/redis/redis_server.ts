import type { Socket } from 'node:net';
import { finished } from 'node:stream/promises';
import type { Logger } from '../../base/logger.js';
import { type Runtime, type TimerHandle, within } from '../../base/runtime.js';
import { KeyspaceOpener, type KeyspaceOptions } from '../../client/core/open_keyspace.js';
import { lingerMs } from '../../net/transport/limits.js';
import { withPort } from '../../net/transport/port/host_port.js';
import { SocketServer } from '../../net/transport/port/socket_server.js';
import { getSocketIdentity, checkPeerCertificate, type ServerTls } from '../../net/transport/port/tls_acceptor.js';
import { TlsDialler } from '../../net/tls/tls_dialler.js';
import type { Admit, AuditDeletion, OpenStreams } from '../shared/index.js';
import { Channels } from './channels.js';
import { commands } from './commands/index.js';
import { keyspaceCommandsWithin } from './commands/keyspace.js';
import { publish, publishingWithin } from './commands/publishing.js';
import { Connection } from './connection.js';
import { SnapshotReads } from './data/snapshot_reads.js';
import { Cursors } from './cursors.js';
import type { Frontend, RedisMemory } from './frontend.js';
import { GarbageCollector } from './garbage.js';
import { IndexBuilds } from './index_builds.js';
import { clientIdsPerStore, closeDrainMs, closeGraceMs, settingsWaitMs } from './limits.js';
import { KeyCensus } from './monitoring/key_census.js';
import { SlowLog } from './monitoring/slow_log.js';
import { Statistics } from './monitoring/statistics.js';
import { Nodes } from './nodes.js';
import { Notifier } from './notifications/notifier.js';
import { Peers } from './peers.js';
import { ScriptThreads } from './scripts/script_threads.js';
import { Scripts } from './scripts/scripts.js';
import { Settings } from './settings.js';
import { SlotQueues } from './slot_queues.js';
import { rejectUnlessServed } from './unready_connection.js';
import { BlockedClients } from './waiters.js';
import { WholePipelines } from './whole_pipelines.js';

export interface RedisServerOptions {
  /** The host:port to listen on. Port 0 picks a free port. */
  readonly address: string;
  readonly tls: ServerTls | null;
  /** How to reach the cluster, and the keyspace for the Redis data. It is created if it does not exist. */
  readonly cluster: KeyspaceOptions;
  readonly storeId: number;
  /** The host:port that clients connect to. Port 0 stands for the listening port. */
  readonly advertiseAddress: string;
  /** Whether to reply MOVED for slots that other stores lead, as Redis Cluster does. */
  readonly redirects: boolean;
  /** Whether pipelined commands for different slots are applied in order. Default: true. */
  readonly ordersPipelines?: boolean;
  readonly admit: Admit;
  readonly audit?: AuditDeletion | undefined;
  readonly streams: OpenStreams;
  readonly memory: RedisMemory;
  /** Expiry times are computed with its wall clock, which must be the cluster time. */
  readonly runtime: Runtime;
  /** Resolves when that time is known. Clients wait until then. */
  readonly clockVerified?: Promise<void>;
  readonly logger: Logger;
}

/**
 * A store's Redis listener. Clients can connect immediately, and their requests wait up to requestMsMax for
 * the cluster to become usable.
 */
export class RedisServer {
  readonly #options: RedisServerOptions;
  readonly #server: SocketServer;
  readonly #keyspace: KeyspaceOpener;
  /** null until the store can serve clients. */
  #frontend: Frontend | null = null;
  readonly #unserved = new Map<Socket, TimerHandle>();
  #unreadyCause = 'this store does not know the time of its cluster yet; see `skerry cluster health`';
  /** Functions that stop the components that open() has started. */
  readonly #stopFunctions: (() => void)[] = [];
  readonly #connections = new Map<Connection, Socket>();
  /** The connections whose sockets have closed, until their last requests have finished. */
  readonly #abandoned = new Set<Connection>();
  #waiters: BlockedClients | null = null;
  readonly #threads: ScriptThreads;
  #nextId = 1;

  private constructor(options: RedisServerOptions, server: SocketServer) {
    this.#options = options;
    this.#server = server;
    this.#threads = new ScriptThreads(options.runtime);
    const { cluster, runtime, logger } = options;
    // CLUSTER SLOTS and MOVED need the current leader of every slot.
    this.#keyspace = new KeyspaceOpener({ ...cluster, runtime, listedShards: Infinity }, logger);
    void this.#open().then((frontend) => this.#serveAll(frontend));
  }

  /** @throws AddressInUseError, BindError */
  static async start(options: RedisServerOptions): Promise<RedisServer> {
    const { address, tls, logger } = options;
    const accept = (socket: Socket): void => one.#accept(socket);
    const one: RedisServer = new RedisServer(options, await SocketServer.start({ address, tls, logger, accept }));
    return one;
  }

  get port(): number {
    return this.#server.port;
  }

  /**
   * Waits up to closeGraceMs for requests in progress, because clients would retry an applied write if its
   * connection broke. Clients then have lingerMs to read the replies and close, because a TCP reset could
   * overtake the replies.
   */
  async close(): Promise<void> {
    const { runtime } = this.#options;
    const closed = this.#server.stopAccepting();
    this.#waiters?.close();
    const sent = [...this.#connections].map(async ([connection, socket]) => {
      // The client may have left without waiting for replies, which a paused socket does not show.
      if (connection.hasHeldRequests) await within(runtime, closeDrainMs, connection.untilIdle());
      connection.finish();
      await Promise.allSettled([finished(socket, { readable: false }), connection.untilIdle()]);
    });
    const abandoned = [...this.#abandoned].map((connection) => connection.untilIdle());
    await within(
      runtime,
      closeGraceMs,
      Promise.all([...sent, ...abandoned]).then(() => this.#waiters?.settled()),
    );
    await within(runtime, lingerMs, closed);
    for (const end of this.#stopFunctions) end();
    this.#threads.close();
    await this.#server.close();
    await this.#keyspace.close();
  }

  #accept(socket: Socket): void {
    const rejection = checkPeerCertificate(socket, this.#options.tls);
    if (rejection !== null) {
      // A socket with unread input never closes.
      socket.resume().end(`-NOAUTH ${rejection}\r\n`);
      this.#linger(socket);
      return;
    }
    socket.once('finish', () => this.#linger(socket));
    if (this.#frontend !== null) {
      this.#serve(socket, this.#frontend);
      return;
    }
    const rejecting = rejectUnlessServed(socket, this.#options.runtime, () => this.#unreadyCause);
    this.#unserved.set(socket, rejecting);
    socket.once('close', () => {
      rejecting.cancel();
      this.#unserved.delete(socket);
    });
  }

  #serveAll(frontend: Frontend): void {
    this.#frontend = frontend;
    for (const [socket, rejecting] of this.#unserved) {
      rejecting.cancel();
      if (socket.writable) this.#serve(socket, frontend);
    }
    this.#unserved.clear();
  }

  #serve(socket: Socket, frontend: Frontend): void {
    frontend.statistics.connections++;
    const id = this.#options.storeId * clientIdsPerStore + this.#nextId++;
    const connection = new Connection(frontend, id, socket, getSocketIdentity(socket));
    this.#connections.set(connection, socket);
    socket.allowHalfOpen = true;
    socket.on('data', (chunk: Buffer) => connection.receive(chunk));
    socket.once('end', () => connection.onInputEnd());
    socket.on('drain', () => connection.handleHeld());
    socket.once('close', () => {
      this.#connections.delete(connection);
      // A socket that was paused may still have requests that arrived before it was reset.
      const unread = socket.removeAllListeners('data').pause().read(socket.readableLength) as Buffer | null;
      if (unread !== null) connection.receive(unread);
      connection.onClose();
      this.#abandoned.add(connection);
      void connection.untilIdle().then(() => this.#abandoned.delete(connection));
    });
  }

  /** Closes a socket after its last reply, even if the client keeps its side open. */
  #linger(socket: Socket): void {
    const timer = this.#options.runtime.after(lingerMs, () => socket.destroy());
    socket.once('close', () => timer.cancel());
  }

  async #open(): Promise<Frontend> {
    const { tls, cluster, runtime, logger, admit, storeId, advertiseAddress, redirects } = this.#options;
    await this.#options.clockVerified;
    this.#unreadyCause =
      `the keyspace ${cluster.keyspace} cannot be used yet (see the log of this store). Creating it needs stores ` +
      `on three hosts; with fewer, run \`skerry keyspace create ${cluster.keyspace} --replicas 1\``;
    const client = await this.#keyspace.opened;
    this.#unreadyCause = 'this store is reading its Redis settings; reconnect and retry';
    const address = withPort(advertiseAddress, this.port);
    const nodes = new Nodes({ storeId, address }, client, runtime, logger);
    const garbage = new GarbageCollector(client, runtime, logger);
    const queues: SlotQueues = new SlotQueues({
      client,
      runtime,
      memory: this.#options.memory.commands,
      discard: (elements) => garbage.add(elements),
      buildIndex: (key, database) => indexBuilds.add(key, database),
    });
    const indexBuilds = new IndexBuilds(queues, logger);
    nodes.start();
    garbage.start(() => nodes.isFirst());
    logger.info({ address, keyspace: cluster.keyspace }, 'serving Redis clients');
    const connections = this.#connections;
    const channels = new Channels();
    const dialler = tls === null ? null : new TlsDialler(tls.files, 'store');
    const peers = new Peers(nodes, dialler, runtime, logger);
    const settings = new Settings(client, logger);
    const census = new KeyCensus(client, runtime, logger);
    const notifier = new Notifier({
      client,
      runtime,
      logger,
      settings,
      publish: (...message) => void publish(channels, peers, 'channel', message),
      isResponsible: () => nodes.isFirst(),
    });
    settings.onLoad = () => notifier.update();
    this.#stopFunctions.push(
      () => settings.stop(),
      () => census.stop(),
      () => notifier.stop(),
      () => garbage.stop(),
      () => indexBuilds.stop(),
      () => nodes.stop(),
      () => peers.close(),
    );
    const known = {
      ...notifier.wrap(commands),
      ...publishingWithin(channels, peers),
      ...keyspaceCommandsWithin(() => frontend),
    };
    this.#waiters = new BlockedClients(client, queues, runtime, logger);
    const scripts = new Scripts(client, this.#threads, runtime, logger, known);
    const frontend: Frontend = {
      runtime,
      logger,
      client,
      commands: { ...known, ...scripts.commands },
      channels,
      peers,
      scripts,
      queues,
      wholePipelines: new WholePipelines(client, runtime, queues),
      waiters: this.#waiters,
      nodes,
      connections,
      redirects,
      ordersPipelines: this.#options.ordersPipelines ?? true,
      sinceMs: runtime.wallMs(),
      admit,
      audit: this.#options.audit,
      streams: this.#options.streams,
      memory: this.#options.memory,
      cursors: new Cursors(),
      snapshots: new SnapshotReads(client),
      settings,
      notifier,
      census,
      statistics: new Statistics(),
      slowLog: new SlowLog(),
    };
    // A write before the settings are known would miss its notifications.
    await within(runtime, settingsWaitMs, settings.start(runtime));
    return frontend;
  }
}
