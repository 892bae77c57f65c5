import type { Permissions } from '../../src/access/permissions.js';
import { must } from '../../src/base/assert.js';
import { toError } from '../../src/base/thrown.js';
import { firstIndex } from '../../src/base/first_index.js';
import { inRange, type KeySpan, keyAfter, noKey } from '../../src/model/encoded_key.js';
import { scanRowsMax, viewIdleMs } from '../../src/base/limits.js';
import { sleep, within } from '../../src/base/runtime.js';
import {
  failedPrecondition,
  invalidArgument,
  keyspaceNotFound,
  permissionDenied,
  serverIsBusy,
} from '../../src/model/wire_errors.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import { isOnlyCopy } from '../../src/model/shard_rules.js';
import { EngineError, type EngineView, isCorruptionError } from '../../src/storage/engine.js';
import { ReadSnapshotOp, ReadSnapshotResult } from '../../src/gen/skerry/v1/history.js';
import { ResultKind, WireError, type WireOp } from '../../src/net/wire/kv_codec.js';
import { generatedBytesMax } from '../../src/net/wire/limits.js';
import { encodeGenerated, asBuffer } from '../../src/net/wire/generated_messages.js';
import { authorizeScan } from '../access/key_authorization.js';
import type { Caller } from '../kv/kv_call.js';
import { type DeadlineWheel, type DeadlineEntry, notInWheel } from '../kv/deadline_wheel.js';
import { checkSpan } from '../kv/kv_checks.js';
import type { KeyspaceOperation } from '../kv/shard_operation.js';
import type { StoreAdmission } from '../kv/store_admission.js';
import { busyRetryAfterMs, pageBytesMax } from '../limits.js';
import type { Replicas } from '../replicas/replicas.js';
import { tryDecode } from '../shard/own_proposals.js';
import type { StoreParts } from '../store_parts.js';
import {
  briefSnapshotsMax,
  readSnapshotsMax,
  snapshotCatchUpPollMs,
  snapshotCatchUpMs,
  snapshotPagesInFlightMax,
} from './limits.js';
import { SnapshotPart } from './snapshot_part.js';

export interface ReadSnapshotsOptions extends Pick<StoreParts, 'runtime' | 'memory'> {
  readonly replicas: Replicas;
  readonly admission: StoreAdmission;
  readonly deadlines: DeadlineWheel;
  readonly fatal: (error: unknown) => void;
}

interface OpenSnapshot {
  readonly keyspaceId: number;
  readonly isBrief: boolean;
  readonly view: Promise<EngineView>;
  /** In key order. */
  readonly parts: readonly SnapshotPart[];
  /** The highest revision of the replicas when the view was opened. */
  readonly revision: number;
  readonly idle: DeadlineEntry;
}

interface SnapshotRequest {
  readonly op: ReadSnapshotOp;
  readonly span: KeySpan & { readonly prefix: Buffer };
}

type Outcome = Partial<ReadSnapshotResult> | TypedError;

/**
 * This store's part of the snapshots that clients read (src/client/core/history/read_snapshot.ts describes
 * the protocol). A snapshot has one engine view for all of its replicas here, whether they lead or follow.
 * Once it is sealed, it does not depend on them any more, so splits, merges and moves do not affect it.
 */
export class ReadSnapshots implements KeyspaceOperation<SnapshotRequest> {
  readonly resultKind = ResultKind.readSnapshot;
  readonly #options: ReadSnapshotsOptions;
  /** By user, keyspace and id, so that no user can reach the snapshot of another. */
  readonly #open = new Map<string, OpenSnapshot>();
  #pagesInFlight = 0;

  constructor(options: ReadSnapshotsOptions) {
    this.#options = options;
  }

  get count(): number {
    return this.#open.size;
  }

  decode({ body }: WireOp): SnapshotRequest {
    const op = body.length > generatedBytesMax ? undefined : tryDecode(ReadSnapshotOp, body);
    if (op === undefined) throw new WireError('the snapshot request is malformed');
    return { op, span: { startKey: asBuffer(op.startKey), endKey: asBuffer(op.endKey), prefix: asBuffer(op.prefix) } };
  }

  /** Each page is authorized again for its keys, when its shard is known. */
  authorize({ op: { keyspaceId } }: SnapshotRequest, permissions: Permissions): TypedError | null {
    return permissions.forKeyspace(keyspaceId).read.isEmpty
      ? permissionDenied(permissions.user, 'read', keyspaceId)
      : null;
  }

  validate({ op: { keys }, span }: SnapshotRequest): TypedError | null {
    const longest = keys.reduce((found, key) => (key.length > found.length ? key : found), noKey);
    return checkSpan(span) ?? checkSpan({ startKey: asBuffer(longest), endKey: noKey });
  }

  async run(
    { op, span }: SnapshotRequest,
    caller: Caller,
    permissions: Permissions | null,
  ): Promise<Buffer | TypedError> {
    const name = `${permissions?.userNumber ?? ''}/${op.keyspaceId}/${op.snapshotId}`;
    const outcome = await this.#dispatch(name, op, span, caller, permissions).catch((error: unknown) =>
      this.#readFailedError(name, error),
    );
    if ('message' in outcome) return outcome;
    return encodeGenerated(ReadSnapshotResult, { ...ReadSnapshotResult.create(), ...outcome });
  }

  /** Closes all snapshots, and resolves when their views are closed. */
  async stop(): Promise<void> {
    await Promise.all([...this.#open.keys()].map((name) => this.#close(name)));
  }

  async closeKeyspace(keyspaceId: number): Promise<void> {
    const own = [...this.#open].filter(([, snapshot]) => snapshot.keyspaceId === keyspaceId);
    await Promise.all(own.map(([name]) => this.#close(name)));
  }

  async #dispatch(
    name: string,
    { request, keyspaceId, keys, keysOnly, countBelow, countWithoutIndexRowsBelow, isBrief = false }: ReadSnapshotOp,
    span: SnapshotRequest['span'],
    caller: Caller,
    permissions: Permissions | null,
  ): Promise<Outcome> {
    if (request === undefined)
      return invalidArgument('op', 'MALFORMED', 'this store does not support this request: upgrade the store');
    if (request.$case === 'release') return this.#close(name).then(() => ({}));
    if (this.#options.replicas.droppedKeyspaces.has(keyspaceId)) return keyspaceNotFound('', keyspaceId);
    if (request.$case === 'open' && !this.#open.has(name)) {
      const { length: open } = this.#open
        .values()
        .filter((one) => one.isBrief === isBrief)
        .toArray();
      if (isBrief && open >= briefSnapshotsMax) return serverIsBusy('brief_snapshots', busyRetryAfterMs);
      if (!isBrief && open >= readSnapshotsMax) {
        const message =
          `the store already has ${readSnapshotsMax} open snapshots: ` + 'close those that are no longer needed';
        return failedPrecondition('TOO_MANY_SNAPSHOTS', message);
      }
      this.#begin(name, { keyspaceId, isBrief }, span);
    }
    const snapshot = this.#open.get(name);
    if (snapshot === undefined) return snapshotLost();
    const { deadlines } = this.#options;
    deadlines.remove(snapshot.idle);
    deadlines.add(snapshot.idle, viewIdleMs);
    const view = await snapshot.view;
    if (request.$case === 'seal') return this.#seal(snapshot, request.value);
    if (request.$case !== 'read') return { revision: snapshot.revision };
    if (keys.length > 0) return this.#readKeys(snapshot, view, keys.slice(0, scanRowsMax), caller, permissions);
    const part = findReadablePart(snapshot, span, permissions);
    if ('message' in part) return part;
    const limit = Math.max(1, Math.min(request.value, scanRowsMax));
    const hidesIndexRows = countWithoutIndexRowsBelow !== undefined;
    const page = { ...span, limit, keysOnly, countBelow: countWithoutIndexRowsBelow ?? countBelow, hidesIndexRows };
    return this.#read(part, caller, () => part.read(view, page));
  }

  #begin(name: string, { keyspaceId, isBrief }: Pick<OpenSnapshot, 'keyspaceId' | 'isBrief'>, span: KeySpan): void {
    const { replicas } = this.#options;
    const view = replicas.engine.openView();
    const machines = replicas.ranges
      .overlapping(keyspaceId, span.startKey, span.endKey, Infinity)
      .flatMap(({ shardId }) => replicas.machine(shardId) ?? [])
      .filter((machine) => machine.findReadObstacle() === null);
    this.#open.set(name, {
      keyspaceId,
      isBrief,
      view,
      parts: machines
        .map((machine) => new SnapshotPart(machine, span, this.#options.memory.read_snapshots))
        .sort((a, b) => a.span.startKey.compare(b.span.startKey)),
      revision: machines.reduce((highest, { revision }) => Math.max(highest, revision), 0),
      idle: { ...notInWheel, expire: () => void this.#close(name) },
    });
  }

  /** The leaders have already resolved the revision, but a follower applies its entries a little later. */
  async #seal({ parts, revision: viewRevision }: OpenSnapshot, revision: number): Promise<Outcome> {
    if (revision < viewRevision)
      return invalidArgument('seal', 'OUT_OF_RANGE', 'the snapshot was opened after the requested revision');
    const { runtime, replicas } = this.#options;
    const untilMs = runtime.nowMs() + snapshotCatchUpMs;
    const listWaiting = (): SnapshotPart[] =>
      parts.filter((part) => (part.seal(revision), part.state === 'collecting'));
    // Without a read that waits for it, a follower would apply its entries only at its next tick.
    const catchUp = ({ shard }: SnapshotPart): Promise<unknown> =>
      new Promise((resolve) => replicas.group(shard.shardId)?.readIndex(resolve));
    await within(runtime, snapshotCatchUpPollMs, Promise.all(listWaiting().map(catchUp)));
    for (let waiting = listWaiting(); waiting.length > 0; waiting = listWaiting()) {
      if (runtime.nowMs() >= untilMs) for (const part of waiting) part.close();
      else await sleep(runtime, snapshotCatchUpPollMs);
    }
    return { spans: parts.filter(({ state }) => state === 'sealed').map(({ span }) => span) };
  }

  /** Reads the keys before the first one that cannot be read. That one fails when it is the first of a request. */
  async #readKeys(
    snapshot: OpenSnapshot,
    view: EngineView,
    keys: readonly Uint8Array[],
    caller: Caller,
    permissions: Permissions | null,
  ): Promise<Outcome> {
    const wanted: { readonly part: SnapshotPart; readonly key: Buffer }[] = [];
    for (const startKey of keys.map(asBuffer)) {
      const part = findReadablePart(snapshot, { startKey, endKey: keyAfter(startKey) }, permissions);
      if ('message' in part && wanted.length === 0) return part;
      if ('message' in part) break;
      wanted.push({ part, key: part.toEngineKey(startKey) });
    }
    const read = async (some: typeof wanted): Promise<Outcome> => {
      const stored = await view.getMany(
        some.map(({ key }) => key),
        pageBytesMax,
      );
      const keyRows: Buffer[] = [];
      let bytes = 0;
      for (const [at, { part, key }] of some.slice(0, stored.length).entries()) {
        // A snapshot that was closed meanwhile has lost its overlays.
        if (part.state !== 'sealed') return snapshotLost();
        const row = part.selectRow(key, stored[at] ?? null) ?? noKey;
        keyRows.push(row);
        bytes += row.length;
        if (bytes > pageBytesMax) break;
      }
      return { keyRows };
    };
    const first = wanted.slice(0, 1);
    return this.#read(must(wanted[0], 'a key').part, caller, () =>
      // Only a read of one key shows which replica is corrupt.
      read(wanted).catch((error: unknown) => (isCorruptionError(error) ? read(first) : Promise.reject(toError(error)))),
    );
  }

  async #read(part: SnapshotPart, caller: Caller, read: () => Promise<Outcome>): Promise<Outcome> {
    if (this.#pagesInFlight >= snapshotPagesInFlightMax || !this.#options.admission.hasCapacityFor(caller.load)) {
      return serverIsBusy('snapshot_reads', busyRetryAfterMs);
    }
    this.#pagesInFlight++;
    try {
      return await read();
    } catch (error) {
      const { replicas } = this.#options;
      const machine = replicas.machine(part.shard.shardId);
      if (!isCorruptionError(error) || machine === undefined || !isOnlyCopy(machine.shard, machine.replicaId))
        throw error;
      // There is no other replica at which the client could continue.
      replicas.markDamaged(machine);
      return replicas.findDamageError(machine.shardId) ?? snapshotLost();
    } finally {
      this.#pagesInFlight--;
    }
  }

  /** The client continues at another replica. */
  #readFailedError(name: string, error: unknown): TypedError {
    if (error instanceof EngineError && error.code === 'busy') return serverIsBusy('engine_reads', busyRetryAfterMs);
    if (!(error instanceof EngineError)) this.#options.fatal(error);
    void this.#close(name);
    return snapshotLost(isCorruptionError(error) ? 'its rows are corrupt' : undefined);
  }

  async #close(name: string): Promise<void> {
    const snapshot = this.#open.get(name);
    if (snapshot === undefined) return;
    this.#open.delete(name);
    this.#options.deadlines.remove(snapshot.idle);
    for (const part of snapshot.parts) part.close();
    // A view that could not be opened was reported to the request that opened it.
    const view = await snapshot.view.catch(() => null);
    await view?.close();
  }
}

/** Returns the sealed part in which a span starts, if the user may read the span. */
function findReadablePart(
  { parts }: OpenSnapshot,
  span: KeySpan & { readonly prefix?: Buffer },
  permissions: Permissions | null,
): SnapshotPart | TypedError {
  const { startKey } = span;
  const part =
    parts[firstIndex(parts.length, (at) => must(parts[at], 'a part').span.startKey.compare(startKey) > 0) - 1];
  if (part?.state !== 'sealed' || !inRange(startKey, part.span.startKey, part.span.endKey)) return snapshotLost();
  return (permissions && authorizeScan(permissions, part.shard, span)) ?? part;
}

function snapshotLost(reason = 'the store was restarted, or the snapshot was idle for too long'): TypedError {
  return failedPrecondition('SNAPSHOT_LOST', `the store no longer has the snapshot: ${reason}`);
}
