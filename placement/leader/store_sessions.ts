import { isDeepStrictEqual } from 'node:util';
import type { Runtime } from '../../src/base/runtime.js';
import { placementUnavailable, type TypedError } from '../../src/model/wire_errors.js';
import type { MemberList } from '../../src/gen/skerry/v1/members.js';
import {
  type LeaderRankings,
  type StoreCommand,
  type StoreSessionRequest,
  StoreSessionResponse,
} from '../../src/gen/skerry/v1/placement.js';
import type { AppliedRows, CatalogFeed } from './catalog_feed.js';
import type { AllowanceChanges, KeyspaceAllowances } from './keyspace_allowances.js';
import { buildLeaderRankings } from './leader_rankings.js';
import { changedAllowancesMax, commandsPerFrameMax, sessionBacklogMax } from '../limits.js';
import type { PacedWork, Steps } from '../paced_work.js';
import { storeToWire } from '../calls/convert.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { StoreRecord } from '../state/state_records.js';

/** The output stream of a session. */
export interface SessionSink {
  /** Returns false to apply backpressure: no more frames are written until drained(). */
  write(frame: StoreSessionResponse): boolean;
  end(): void;
}

/** What a store says in its first frame about the updates that it needs. */
export type SessionStart = Pick<StoreSessionRequest, 'acceptsPartialAllowances' | 'catalogDigest'>;

/** A store's session with this leader. */
export interface StoreSession {
  readonly storeId: number;
  drained(): void;
  /** Sends a frame even if no command or update is due. */
  sendFrame(): void;
  close(): void;
}

/** The parts of the state that a store receives whole: in its first frame, and after each change. */
const topics = ['members', 'access', 'version', 'snapshotRate', 'rankings'] as const;
type Topic = (typeof topics)[number];

interface SessionState extends StoreSession {
  readonly sink: SessionSink;
  readonly queue: StoreCommand[];
  readonly dirtyStores: Set<number>;
  /** The topics whose current value the store has not been sent yet. */
  readonly topicsDue: Set<Topic>;
  readonly acceptsPartialAllowances: boolean;
  /** The keyspaces whose current allowance the store has not been sent yet. */
  allowancesDue: Set<number> | 'all';
  /** The keys of the catalog rows that the store has not been sent yet. */
  catalogDue: Set<string> | 'all';
  /** The last log index for which the store was asked to report its catalog. */
  confirmedIndex: number;
  /** The sequence of the last range delete that was audited, until the store has been sent it. */
  auditedDue: number | undefined;
  frameDue: boolean;
  blocked: boolean;
  /** True while the session waits to send, or sends. */
  isPumping: boolean;
}

interface StoreSessionsOptions {
  readonly runtime: Runtime;
  readonly paced: PacedWork;
  readonly state: () => ClusterState;
  readonly memberList: () => MemberList;
  readonly catalog: CatalogFeed;
  readonly allowances: Pick<KeyspaceAllowances, 'forStore'>;
  /** Called when a store's session closes. */
  readonly onClosed: (storeId: number) => void;
}

/**
 * The leader's sessions, one per store. Commands sent in one event-loop iteration are batched into one frame.
 * The first frames are large in a large cluster, so they are sent in slices.
 */
export class StoreSessions {
  /** Commands that were dropped, because their store had no session or a full backlog. */
  dropped = 0;
  readonly #byStore = new Map<number, SessionState>();
  /** The log index as of which a request waits for the catalog to be stored, or 0. */
  #wantedIndex = 0;
  #flushPending = false;
  #snapshotRate = 0;
  /** The current rankings, once they have been built. */
  #rankings: LeaderRankings | undefined;
  readonly #options: StoreSessionsOptions;

  constructor(options: StoreSessionsOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#byStore.size;
  }

  get(storeId: number): StoreSession | undefined {
    return this.#byStore.get(storeId);
  }

  has(storeId: number): boolean {
    return this.#byStore.has(storeId);
  }

  /** Closes the store's previous session, if any: a store opens a new one only after losing the old one. */
  open(storeId: number, sink: SessionSink, start: SessionStart = {}): StoreSession {
    const before = this.#byStore.get(storeId);
    if (before !== undefined) {
      before.close();
      before.sink.end();
    }
    const session: SessionState = {
      storeId,
      sink,
      queue: [],
      // Include removed stores. This store may have missed their removal, and still have their addresses.
      dirtyStores: new Set(allocatedStoreIds(this.#options.state())),
      topicsDue: new Set(topics),
      acceptsPartialAllowances: start.acceptsPartialAllowances === true,
      allowancesDue: 'all',
      catalogDue: this.#options.catalog.findMissing(start.catalogDigest),
      confirmedIndex: 0,
      auditedDue: undefined,
      frameDue: false,
      blocked: false,
      isPumping: false,
      drained: () => {
        session.blocked = false;
        this.#pump(session);
      },
      sendFrame: () => {
        session.frameDue = true;
        this.#pump(session);
      },
      close: () => {
        if (this.#byStore.get(storeId) !== session) return;
        this.#byStore.delete(storeId);
        this.#options.onClosed(storeId);
      },
    };
    this.#byStore.set(storeId, session);
    this.#scheduleFlush();
    return session;
  }

  /** Sends a command. It is dropped if the store has no session, so the caller must be prepared to resend it. */
  send(storeId: number, command: StoreCommand): void {
    const session = this.#byStore.get(storeId);
    if (session === undefined || session.queue.length >= sessionBacklogMax) {
      this.dropped++;
      return;
    }
    session.queue.push(command);
    this.#scheduleFlush();
  }

  /** Acknowledges the store's range deletes up to a sequence. */
  acknowledgeAudit(storeId: number, sequence: number): void {
    const session = this.#byStore.get(storeId);
    if (session === undefined) return;
    session.auditedDue = sequence;
    this.#scheduleFlush();
  }

  storeChanged(storeId: number): void {
    for (const session of this.#byStore.values()) session.dirtyStores.add(storeId);
    this.#scheduleFlush();
  }

  topicChanged(topic: Topic): void {
    for (const session of this.#byStore.values()) session.topicsDue.add(topic);
    this.#scheduleFlush();
  }

  allowancesChanged({ onAllStores, byStore }: AllowanceChanges): void {
    if (onAllStores.length + byStore.size === 0) return;
    for (const session of this.#byStore.values()) {
      const due = session.allowancesDue;
      const own = byStore.get(session.storeId) ?? [];
      const count = onAllStores.length + own.length;
      if (due === 'all' || count === 0) continue;
      if (!session.acceptsPartialAllowances || due.size + count > changedAllowancesMax) session.allowancesDue = 'all';
      else for (const keyspaceId of [...onAllStores, ...own]) due.add(keyspaceId);
    }
    this.#scheduleFlush();
  }

  /** Called when the stores or the keyspaces have changed. */
  rankingsChanged(): void {
    const before = this.#rankings;
    this.#rankings = buildLeaderRankings(this.#options.state());
    if (!isDeepStrictEqual(before, this.#rankings)) this.topicChanged('rankings');
  }

  setSnapshotRate(bytesPerSecond: number): void {
    this.#snapshotRate = bytesPerSecond;
    this.topicChanged('snapshotRate');
  }

  /** Passes the changes of the catalog on to the stores. */
  rowsWritten(written: AppliedRows): void {
    const keys = this.#options.catalog.applied(written);
    if (keys.length === 0 && written.index !== this.#wantedIndex) return;
    for (const { catalogDue } of this.#byStore.values()) {
      if (catalogDue !== 'all') for (const key of keys) catalogDue.add(key);
    }
    this.#scheduleFlush();
  }

  /** Makes every store report as soon as it has stored the catalog as of this applied index. */
  requestCatalogReports(index: number): void {
    this.#wantedIndex = Math.max(this.#wantedIndex, index);
    this.#scheduleFlush();
  }

  /** Closes all sessions with a redirect to the new leader, if it is known. */
  endAll(leaderAddress: string): void {
    for (const session of [...this.#byStore.values()]) {
      session.close();
      session.sink.write(redirect(leaderAddress));
      session.sink.end();
    }
  }

  #scheduleFlush(): void {
    if (this.#flushPending || this.#byStore.size === 0) return;
    this.#flushPending = true;
    this.#options.runtime.nextTurn(() => {
      this.#flushPending = false;
      for (const session of [...this.#byStore.values()]) this.#pump(session);
    });
  }

  #pump(session: SessionState): void {
    if (session.isPumping || !this.#maySend(session)) return;
    session.isPumping = true;
    this.#options.paced.start('commands', this.#sendFrames(session));
  }

  *#sendFrames(session: SessionState): Steps {
    while (this.#maySend(session)) {
      const frame = this.#frame(session);
      session.blocked = !session.sink.write(frame);
      yield frameWork(frame);
    }
    session.isPumping = false;
  }

  #maySend(session: SessionState): boolean {
    if (session.blocked || this.#byStore.get(session.storeId) !== session) return false;
    return (
      session.frameDue ||
      session.queue.length > 0 ||
      session.dirtyStores.size > 0 ||
      session.topicsDue.size > 0 ||
      isDue(session.allowancesDue) ||
      session.auditedDue !== undefined ||
      this.#isCatalogDue(session)
    );
  }

  #isCatalogDue(session: SessionState): boolean {
    return isDue(session.catalogDue) || this.#isReportDue(session);
  }

  #isReportDue({ confirmedIndex }: SessionState): boolean {
    return confirmedIndex < this.#wantedIndex && this.#wantedIndex <= this.#options.catalog.index;
  }

  #frame(session: SessionState): StoreSessionResponse {
    const state = this.#options.state();
    const stores = [...session.dirtyStores].map((id) =>
      storeToWire(state.stores.get(id) ?? removedStore(id), state, null),
    );
    session.dirtyStores.clear();
    const { topicsDue } = session;
    const memberList = topicsDue.has('members') ? this.#options.memberList() : undefined;
    const access = topicsDue.has('access') ? state.access.rules : undefined;
    const clusterVersion = topicsDue.has('version') ? state.clusterVersion : undefined;
    const allowances = isDue(session.allowancesDue)
      ? this.#options.allowances.forStore(session.storeId, session.allowancesDue)
      : undefined;
    if (allowances !== undefined) session.allowancesDue = new Set();
    const snapshotBytesPerSecond = topicsDue.has('snapshotRate') ? this.#snapshotRate : undefined;
    const leaderRankings = topicsDue.has('rankings') ? (this.#rankings ??= buildLeaderRankings(state)) : undefined;
    topicsDue.clear();
    const catalog = this.#isCatalogDue(session) ? this.#options.catalog.update(session.catalogDue) : undefined;
    if (catalog !== undefined) session.catalogDue = new Set();
    const confirmation = catalog !== undefined && this.#isReportDue(session) ? { reportsCatalog: true } : {};
    if ('reportsCatalog' in confirmation) session.confirmedIndex = this.#wantedIndex;
    const auditedThrough = session.auditedDue;
    session.auditedDue = undefined;
    session.frameDue = false;
    let count = 0;
    for (let weight = 0; count < session.queue.length && weight < commandsPerFrameMax; count++) {
      weight += commandWeight(session.queue[count]);
    }
    const commands = session.queue.splice(0, count);
    const updates = { stores, memberList, access, clusterVersion, catalog, allowances, auditedThrough, leaderRankings };
    const rest = { error: undefined, leaderAddress: '', commands, snapshotBytesPerSecond, memberPositions: [] };
    return { ...rest, ...updates, ...confirmation };
  }
}

function isDue(due: ReadonlySet<unknown> | 'all'): boolean {
  return due === 'all' || due.size > 0;
}

/** The cost of building and encoding a frame, in visits to a shard. */
function frameWork({ stores, catalog, allowances, commands, leaderRankings }: StoreSessionResponse): number {
  // The ranges of a policy make a single row or ranking large.
  let bytes = 0;
  for (const { value } of catalog?.rows ?? []) bytes += value?.length ?? 0;
  for (const { spans } of leaderRankings?.ranges ?? []) bytes += spans.length;
  const rows =
    Math.floor(bytes / 1_024) + 4 * stores.length + (catalog?.rows.length ?? 0) + (allowances?.keyspaces.length ?? 0);
  return commands.reduce((sum, command) => sum + commandWork(command), 4 + rows);
}

function commandWork({ command }: StoreCommand): number {
  if (command?.$case === 'dropKeyspace') return 1 + command.value.shardIds.length / 4;
  return command?.$case === 'createShards' ? 2 * command.value.shards.length : 1;
}

/** The response of a member that is not the leader: the leader's address, or an error if none is known. */
export function redirect(leaderAddress: string): StoreSessionResponse {
  const error = leaderAddress === '' ? placementUnavailable('') : undefined;
  return { ...closingFrame(error), leaderAddress };
}

/** The last frame of a session. */
export function closingFrame(error: TypedError | undefined): StoreSessionResponse {
  return { ...StoreSessionResponse.create(), error };
}

/** The ids of all current and removed stores, without those that a recovery has skipped. */
function allocatedStoreIds(state: ClusterState): number[] {
  const ids = Array.from({ length: state.metaRecord.nextStoreId - 1 }, (_, i) => i + 1);
  return ids.filter((storeId) => state.stores.get(storeId) !== undefined || state.wasRemoved(storeId));
}

/** A placeholder for a store that is no longer in the state, so that other stores disconnect from it. */
function removedStore(storeId: number): StoreRecord {
  return { storeId, address: '', labels: [], state: 'tombstone', version: '', engine: '', directoryId: '' };
}

/** The weight of a command in a frame. A command that creates many shards counts as several. */
function commandWeight(command: StoreCommand | undefined): number {
  return command?.command?.$case === 'createShards' ? 1 + command.command.value.shards.length / 16 : 1;
}
