export interface AccountLimits {
  /** Default: no limit of its own. */
  readonly bytesMax?: number;
  /** The limit on the items that take() counts. Default: none. */
  readonly countMax?: number;
  /** The bytes that stay available to this account, however much its siblings hold. Default: 0. */
  readonly reservedBytes?: number;
  /** Lowers `requestBytesMax`, for the account of a request that also holds memory elsewhere. */
  readonly requestBytesMax?: number;
}

/** The share of an account that one request may need. It must also fit beside the usual small ones. */
const largestRequestShare = 7 / 8;
/** The share that a large request must leave free for the small ones that follow it. */
const headroomShare = 1 / 64;

/** The message for a request that does not fit even into an idle store, so that a retry cannot help. */
export function describeMemoryLack(bytesMax: number): string {
  const problem = `the request needs more than the ${Math.floor(bytesMax / 2 ** 20)} MiB of memory that this store has for one`;
  return `${problem}: split it, or raise the store's memory_bytes`;
}

/**
 * Counts the memory that is held for one purpose. Accounts form a tree: the bytes of an account also count in
 * its parent, so the limits of siblings may add up to more than their parent's. A parent is always charged
 * for the reserved bytes of its children, which keeps one child from starving another.
 *
 * An account only counts. Its owner decides whether work that does not fit waits, is rejected or is ended.
 * Data whose size is unknown in advance is added afterwards, so an account can be overdrawn.
 */
export class MemoryAccount {
  bytes = 0;
  count = 0;
  /** How often admit() has returned false. */
  refusals = 0;
  bytesMax: number;
  readonly #countMax: number;
  readonly #reservedBytes: number;
  readonly #requestBytesMax: number;
  #parent: MemoryAccount | null;
  #largeRequest: object | null = null;

  constructor(limits: AccountLimits = {}, parent: MemoryAccount | null = null) {
    this.bytesMax = limits.bytesMax ?? Infinity;
    this.#countMax = limits.countMax ?? Infinity;
    this.#reservedBytes = limits.reservedBytes ?? 0;
    this.#requestBytesMax = limits.requestBytesMax ?? Infinity;
    this.#parent = parent;
    parent?.add(this.#reservedBytes);
  }

  /** The bytes that this account and its ancestors have left. It is negative if one of them is overdrawn. */
  get freeBytes(): number {
    const own = this.bytesMax - this.bytes;
    if (this.#parent === null) return own;
    const reserved = this.#reservedBytes - this.bytes;
    return Math.min(own, Math.max(reserved, Math.max(0, reserved) + this.#parent.freeBytes));
  }

  /** Whether `count` more items of together `bytes` fit, if the limits are multiplied by `factor`. */
  fits(bytes: number, count = 1, factor = 1): boolean {
    if (this.count + count > this.#countMax * factor) return false;
    return this.bytes + bytes <= (this.bytes + this.freeBytes) * factor;
  }

  /**
   * Whether one client may hold `heldBytes` of this account, which must leave as much free. The first can
   * take half of the limit, the next half of the rest, and so on, so small requests still get through.
   */
  isFairShare(heldBytes: number): boolean {
    return heldBytes <= this.freeBytes;
  }

  /** The size above which a request must fail permanently, instead of asking admit(). */
  get requestBytesMax(): number {
    return this.limitRequestBeside(0, this);
  }

  /** Like `requestBytesMax`, for a request that also holds `heldBytes` in the account `holder`. */
  limitRequestBeside(heldBytes: number, holder: MemoryAccount): number {
    const own = Math.min(this.#limitRequest(this.bytesMax), this.#requestBytesMax);
    const left = holder.#isWithin(this) ? Math.max(0, own - heldBytes) : own;
    return Math.min(left, this.#parent?.limitRequestBeside(heldBytes, holder) ?? Infinity);
  }

  #isWithin(account: MemoryAccount): boolean {
    return this === account || (this.#parent !== null && this.#parent.#isWithin(account));
  }

  /**
   * Whether a request may continue while its client holds `heldBytes`, which have been added already. One
   * request at a time may exceed the fair share, and keeps that right until dismiss(). The others yield to it
   * as it grows, so large requests that compete cannot all fail.
   */
  admit(request: object, heldBytes: number): boolean {
    const isAdmitted = this.#tryAdmit(request, heldBytes);
    if (!isAdmitted) this.refusals++;
    return isAdmitted;
  }

  #tryAdmit(request: object, heldBytes: number): boolean {
    if (this.isFairShare(heldBytes)) return true;
    // Siblings may have taken a part of what this account could otherwise hold.
    if (heldBytes > this.#limitRequest(this.bytes + this.freeBytes)) return false;
    if (this.isLarge(request)) return this.freeBytes >= 0;
    if (this.#largeRequest !== null || this.freeBytes < this.bytesMax * headroomShare) return false;
    this.#largeRequest = request;
    return true;
  }

  /** Whether this is the request that may exceed its fair share. */
  isLarge(request: object): boolean {
    return this.#largeRequest === request;
  }

  /** Every request that was passed to admit() must be dismissed when it releases its bytes. */
  dismiss(request: object): void {
    if (this.isLarge(request)) this.#largeRequest = null;
  }

  /** A negative number releases bytes. */
  add(bytes: number): void {
    const charged = this.#chargedBytes();
    this.bytes += bytes;
    if (this.#chargedBytes() !== charged) this.#parent?.add(this.#chargedBytes() - charged);
  }

  /** Adds one item. */
  take(bytes: number): void {
    this.count++;
    this.add(bytes);
  }

  release(bytes: number, count = 1): void {
    this.count -= count;
    this.add(-bytes);
  }

  /** Returns everything to the parent, which later changes no longer affect. */
  close(): void {
    this.#parent?.add(-this.#chargedBytes());
    this.#parent = null;
  }

  /** However large a request grows, it leaves the reserved bytes to the others. */
  #limitRequest(capacityBytes: number): number {
    return Math.floor(Math.min(capacityBytes * largestRequestShare, capacityBytes - this.#reservedBytes));
  }

  #chargedBytes(): number {
    return Math.max(this.bytes, this.#reservedBytes);
  }
}
