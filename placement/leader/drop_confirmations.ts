import { getOrInsert } from '../../src/base/maps.js';
import {
  confirmedDropRetentionMs,
  deadlineSlackMs,
  dropConfirmationMsMin,
  dropResumeMs,
  dropsRemindedMax,
  storesNamedMax,
} from '../limits.js';
import type { PlacementCommand } from '../state/commands.js';
import { deleteDrop, type DropRecord, listDrops, putDrop } from '../state/drop_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import { shortenList } from '../list_text.js';

interface DropConfirmationsOptions {
  readonly view: Pick<ClusterView, 'state' | 'nowMs' | 'isWarmedUp' | 'isConnected'>;
  readonly wallMs: () => number;
  readonly hasSession: (storeId: number) => boolean;
  readonly announce: (storeId: number, keyspaceId: number, onConfirmed: () => void) => void;
  readonly save: (command: PlacementCommand) => void;
}

/**
 * Asks the stores to confirm the drops in state/drop_records.ts, and records when all have. It asks all stores,
 * because the state does not say which of them may still have a replica. A new leader asks them again.
 */
export class DropConfirmations {
  readonly #options: DropConfirmationsOptions;
  /** The stores that have confirmed each unconfirmed drop, by keyspace id. */
  readonly #confirmed = new Map<number, Set<number>>();
  /** When the record of a keyspace was last changed, if that has not been applied yet. */
  readonly #savedAtMs = new Map<number, number>();
  /** The records are parsed again only after the state has changed. */
  #drops: readonly DropRecord[] | null = null;

  constructor(options: DropConfirmationsOptions) {
    this.#options = options;
  }

  /** Returns the stores that may still serve a dropped keyspace. */
  listUnconfirmed(keyspaceId: number): number[] {
    const confirmed = this.#confirmed.get(keyspaceId);
    const storeIds = Array.from(this.#options.view.state.stores.withoutTombstones(), ({ storeId }) => storeId);
    return storeIds.filter((storeId) => confirmed?.has(storeId) !== true).sort((a, b) => a - b);
  }

  /** Whether the drop waits only for stores that are disconnected. They may need seconds to find a new leader. */
  isBlocked(keyspaceId: number): boolean {
    const { view } = this.#options;
    const awaited = this.listUnconfirmed(keyspaceId);
    return awaited.length > 0 && view.isWarmedUp() && !awaited.some((storeId) => view.isConnected(storeId));
  }

  /** Says what keeps a drop from ending, and what to do about it. */
  describeWait({ keyspaceId, name }: DropRecord['keyspace']): string {
    const storeIds = this.listUnconfirmed(keyspaceId);
    if (storeIds.length === 0) return `the drop of keyspace ${name} is not complete yet`;
    return (
      `these stores have not confirmed the drop of keyspace ${name}, and may still serve it: ` +
      `${shortenList(storeIds, storesNamedMax)}; start them, or drain and remove them if they are lost`
    );
  }

  /** A store that has restarted has forgotten the drop, and may have accepted a snapshot from one that missed it. */
  sessionOpened(storeId: number): void {
    for (const confirmed of this.#confirmed.values()) confirmed.delete(storeId);
  }

  /** Call it when keyspaces or records of drops have changed. */
  invalidate(): void {
    this.#drops = null;
  }

  /** Reminds the stores, oldest drops first. A command or its result can be lost. */
  tick(): void {
    const { wallMs } = this.#options;
    let reminded = 0;
    for (const drop of this.#drops ?? this.#reload()) {
      if (drop.confirmedAtMs !== undefined) {
        if (Math.abs(wallMs() - drop.confirmedAtMs) > confirmedDropRetentionMs) this.#save(drop, deleteDrop(drop));
      } else if (reminded < dropsRemindedMax && this.remind(drop)) {
        reminded++;
      }
    }
  }

  /** Asks the connected stores that have not confirmed the drop. Returns whether there were any. */
  remind(drop: DropRecord): boolean {
    const { view, hasSession, announce } = this.#options;
    const { keyspaceId } = drop.keyspace;
    // A large keyspace is still being removed from the state.
    if (!view.state.wasDropped(keyspaceId)) return false;
    const confirmed = getOrInsert(this.#confirmed, keyspaceId, () => new Set<number>());
    const asked = this.listUnconfirmed(keyspaceId).filter(hasSession);
    for (const storeId of asked) {
      announce(storeId, keyspaceId, () => {
        confirmed.add(storeId);
        this.#finishIfConfirmed(drop);
      });
    }
    this.#finishIfConfirmed(drop);
    return asked.length > 0;
  }

  #finishIfConfirmed(drop: DropRecord): void {
    const { keyspaceId } = drop.keyspace;
    if (!this.#confirmed.has(keyspaceId) || this.listUnconfirmed(keyspaceId).length > 0) return;
    this.#save(drop, putDrop({ ...drop, confirmedAtMs: Math.ceil(this.#options.wallMs()) }, drop.version));
  }

  #save({ keyspace: { keyspaceId } }: DropRecord, command: PlacementCommand): void {
    const { view, save } = this.#options;
    if (view.nowMs - (this.#savedAtMs.get(keyspaceId) ?? -Infinity) < dropResumeMs) return;
    this.#savedAtMs.set(keyspaceId, view.nowMs);
    save(command);
  }

  #reload(): readonly DropRecord[] {
    const drops = (this.#drops = listDrops(this.#options.view.state).sort((a, b) => a.version - b.version));
    const open = new Set(
      drops.filter((drop) => drop.confirmedAtMs === undefined).map((drop) => drop.keyspace.keyspaceId),
    );
    for (const table of [this.#confirmed, this.#savedAtMs])
      for (const keyspaceId of table.keys()) if (!open.has(keyspaceId)) table.delete(keyspaceId);
    return drops;
  }
}

interface WaitingCall {
  readonly work: { readonly dropConfirmations: DropConfirmations };
  readonly until: (holds: () => boolean, timeoutMs: number) => Promise<void>;
  remainingMs(): number;
}

/** Waits until a drop is confirmed or blocked, or the call must respond. */
export async function awaitDropConfirmation(
  call: WaitingCall,
  findRecord: () => DropRecord | undefined,
): Promise<void> {
  const { dropConfirmations } = call.work;
  const drop = findRecord();
  if (drop === undefined || drop.confirmedAtMs !== undefined) return;
  dropConfirmations.remind(drop);
  const isSettled = (): boolean =>
    findRecord()?.version !== drop.version || dropConfirmations.isBlocked(drop.keyspace.keyspaceId);
  await call.until(isSettled, findConfirmationWaitMs(call.remainingMs()));
}

/** Returns the longest wait that leaves enough time for the response to reach the caller. */
export function findConfirmationWaitMs(remainingMs: number): number {
  return Math.max(dropConfirmationMsMin, 0.75 * (remainingMs - deadlineSlackMs));
}
