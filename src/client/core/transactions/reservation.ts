import { coarsenFootprint, type Footprint, type FootprintRange } from '../../../model/footprint.js';
import { reservationMs, reservedKeysMax } from '../../../base/limits.js';
import type { TimerHandle } from '../../../base/runtime.js';
import { type Loss, ReserveStep, type TransactionId } from '../../../gen/skerry/v1/kv.js';
import { SkerryError } from '../../errors.js';
import { reservationRenewalMs } from '../../limits.js';
import type { WaitOptions } from '../router/operation.js';
import { sendStep, type TransactionPort } from './steps.js';
import { decodeRow, type DecodedRow } from '../../../net/wire/row_codec.js';

interface ReservationOptions extends WaitOptions {
  readonly deadlineMs: number;
  /** If false, the reservation ends after reservationMs at the latest. */
  readonly isRenewed: boolean;
  /** If true and the footprint is one key, the leader may send its row with the grant. */
  readonly returnRow?: boolean;
}

/** The part of a footprint that is in one shard. */
interface ShardFootprint {
  /** An encoded key by which the requests are routed. */
  readonly routingKey: Buffer;
  readonly footprint: { reads: Set<string>; ranges: FootprintRange[]; writes: Set<string> };
}

/**
 * A transaction's entries in the wait queues of shard leaders (store/transactions/reservations.ts). While it
 * holds them, the leaders delay other writes to the keys that it reads.
 *
 * A reservation is not replicated, and only makes the commit likely to succeed. The commit still validates
 * every read, so a reservation that is lost or rejected costs a retry and never correctness.
 *
 * Shards are reserved one at a time in key order, and a transaction that needs more keys releases everything
 * first. Reservations therefore cannot deadlock.
 */
export class Reservation {
  readonly #port: TransactionPort;
  readonly #id: TransactionId;
  readonly #footprint: Footprint;
  /** The routing keys of the shards to which a request was sent. */
  readonly #contactedKeys: Buffer[] = [];
  /** True if the footprint is a single key. */
  readonly isForOneKey: boolean;
  #row: { readonly encodedKey: Buffer; readonly row: DecodedRow } | undefined;
  #granted = 0;
  #hasLapsed = false;
  #timer: TimerHandle | null = null;

  private constructor(port: TransactionPort, footprint: Footprint) {
    const { reads, ranges, writes } = (this.#footprint = footprint);
    this.isForOneKey = ranges.length === 0 && new Set([...reads, ...writes]).size === 1;
    this.#port = port;
    this.#id = port.newTransactionId();
  }

  /**
   * Waits until all shards have granted the footprint. Returns null if reservations are unavailable.
   * @throws SkerryError
   */
  static async acquire(
    port: TransactionPort,
    footprint: Footprint,
    options: ReservationOptions,
  ): Promise<Reservation | null> {
    if (port.sessionId === 0) return null;
    const reservation = new Reservation(port, footprint);
    try {
      for (const part of splitByShard(port, footprint)) await reservation.#reserve(part, options);
      return reservation;
    } catch (error) {
      reservation.release();
      // Earlier releases do not know the request, and a coarsened footprint may exceed the user's grants.
      if (error instanceof SkerryError && ['INVALID_ARGUMENT', 'PERMISSION_DENIED'].includes(error.code)) return null;
      throw error;
    }
  }

  /** The number that the transaction's writes carry, so that the leaders do not delay them. */
  get number(): number {
    return this.#id.number;
  }

  /** False once a leader has not confirmed a renewal, or the shards of the keys have split or merged. */
  get isIntact(): boolean {
    return !this.#hasLapsed && splitByShard(this.#port, this.#footprint).length === this.#granted;
  }

  /** Returns the row that came with the grant, if there is one. It is valid for one attempt. */
  takeRow(): { readonly encodedKey: Buffer; readonly row: DecodedRow } | undefined {
    const row = this.#row;
    this.#row = undefined;
    return row;
  }

  /** Ends the reservation without a request, because the leader has ended it with the commit. */
  forget(): void {
    this.#contactedKeys.length = 0;
    this.release();
  }

  release(): void {
    this.#timer?.cancel();
    for (const routingKey of this.#contactedKeys.splice(0)) this.#notify(routingKey, 'release');
  }

  async #reserve({ routingKey, footprint }: ShardFootprint, options: ReservationOptions): Promise<void> {
    const { deadlineMs, isRenewed } = options;
    const { reads, ranges, writes } = coarsenFootprint(footprint, reservedKeysMax);
    const value = ReserveStep.create({
      id: this.#id,
      returnRow: options.returnRow === true && this.isForOneKey,
      reads: Array.from(reads, toBytes),
      writes: Array.from(writes, toBytes),
      ranges: ranges.map(({ start, end, prefix }) => ({
        startKey: toBytes(start),
        endKey: toBytes(end),
        prefix: toBytes(prefix),
      })),
    });
    this.#contactedKeys.push(routingKey);
    const { current } = await sendStep(this.#port, routingKey, { $case: 'reserve', value }, deadlineMs, options);
    if (current !== null) this.#row = { encodedKey: routingKey, row: decodeRow(Buffer.from(current)) };
    this.#granted++;
    if (!isRenewed) return;
    const { runtime } = this.#port;
    this.#timer ??= runtime.every(reservationRenewalMs, () => {
      if (runtime.nowMs() >= deadlineMs) this.release();
      for (const key of this.#contactedKeys.slice(0, this.#granted)) this.#notify(key, 'renew');
    });
  }

  /** If the request fails, the reservation expires at the leader, which is harmless. */
  #notify(routingKey: Buffer, action: 'renew' | 'release'): void {
    const value = ReserveStep.create({ id: this.#id, [action]: true });
    const deadlineMs = this.#port.runtime.nowMs() + reservationMs;
    sendStep(this.#port, routingKey, { $case: 'reserve', value }, deadlineMs).then(
      ({ applied }) => (this.#hasLapsed ||= !applied),
      () => (this.#hasLapsed = true),
    );
  }
}

/**
 * Reports a failed checked write, and returns whether its keys are now held for the writer. The first shard
 * decides that, and the others follow in key order.
 * @throws SkerryError
 */
export async function reportLoss(
  port: TransactionPort,
  checked: Footprint,
  loss: Loss,
  wait: WaitOptions & { readonly deadlineMs: number },
): Promise<boolean> {
  if (port.sessionId === 0 || loss.writer === 0) return false;
  for (const [at, { routingKey, footprint }] of splitByShard(port, checked).entries()) {
    const value = ReserveStep.create({
      id: port.newTransactionId(),
      release: true,
      writes: Array.from(footprint.writes, toBytes),
      loss: at === 0 ? loss : { ...loss, revision: 0 },
    });
    const { applied } = await sendStep(port, routingKey, { $case: 'reserve', value }, wait.deadlineMs, wait);
    if (!applied) return at > 0;
  }
  return true;
}

/** Returns the parts in key order, according to the route cache. */
function splitByShard(port: TransactionPort, { reads, ranges, writes }: Footprint): ShardFootprint[] {
  const parts = new Map<string, ShardFootprint>();
  const partAt = (name: string): ShardFootprint['footprint'] => {
    const routingKey = toBytes(name);
    const shardStart = port.findShardStart(routingKey).toString('latin1');
    const part = parts.get(shardStart) ?? {
      routingKey,
      footprint: { reads: new Set(), ranges: [], writes: new Set() },
    };
    parts.set(shardStart, part);
    return part.footprint;
  };
  for (const name of reads) partAt(name).reads.add(name);
  for (const name of writes) partAt(name).writes.add(name);
  for (const range of ranges) {
    const starts = port.shardStarts({ startKey: toBytes(range.start), endKey: toBytes(range.end) });
    for (const start of [range.start, ...starts.map((key) => key.toString('latin1'))]) partAt(start).ranges.push(range);
  }
  return [...parts].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, part]) => part);
}

function toBytes(name: string): Buffer {
  return Buffer.from(name, 'latin1');
}
