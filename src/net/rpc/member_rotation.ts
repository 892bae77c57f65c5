import { placementMembersMax } from '../../base/limits.js';
import type { MemberList } from '../../gen/skerry/v1/members.js';

/** The gRPC metadata key with the newest generation of the placement group that a client knows (INV-58). */
export const generationKey = 'skerry-generation';

/** The gRPC metadata key with the id of an administrative change, which is the same in all its attempts. */
export const requestIdKey = 'skerry-request-id';

/** Tracks the addresses of the placement members and chooses the member for the next call. */
export class MemberRotation {
  readonly #configured: readonly string[];
  #addresses: readonly string[];
  #version = 0;
  #generation = 0;
  #index = 0;
  /** The leader from the latest redirect. It is tried before the other members. */
  #leader = '';

  /** @param addresses the configured addresses */
  constructor(addresses: readonly string[]) {
    this.#configured = [...new Set(addresses)];
    this.#addresses = this.#configured;
  }

  get addresses(): readonly string[] {
    return this.#addresses;
  }

  /** Returns whether the address is one of the configured addresses. */
  isConfigured(address: string): boolean {
    return this.#configured.includes(address);
  }

  /** The version of the newest member list, or 0 if none has been received. */
  get version(): number {
    return this.#version;
  }

  /** The newest generation of the placement group that a member list has named. */
  get generation(): number {
    return this.#generation;
  }

  /** The address of the member that receives the next call. */
  get current(): string {
    return this.#leader !== '' ? this.#leader : (this.#addresses[this.#index % this.#addresses.length] ?? '');
  }

  /**
   * Updates the member list, ignoring a list that is older than the current one. The configured addresses
   * stay at the end of the rotation, because after a long disconnection they may be the only ones that still
   * work.
   */
  learn(list: MemberList): void {
    this.#generation = Math.max(this.#generation, list.generation ?? 0);
    if (list.version < this.#version) return;
    this.#version = list.version;
    const { current } = this;
    const listed = list.members.map((m) => m.address).filter((address) => address !== '');
    this.#addresses = [...new Set([...listed, ...this.#configured])].slice(0, placementMembersMax);
    // Keep using the current member if it is still in the list.
    this.#index = Math.max(0, this.#addresses.indexOf(current));
  }

  /** Records the leader that a member redirected to. The next call goes there. */
  redirect(address: string): void {
    this.#leader = address;
  }

  /** Advances past a member whose call failed. If several calls fail on it, only the first one advances. */
  advancePast(address: string): void {
    if (address !== this.current) return;
    if (this.#leader !== '') this.#leader = '';
    else this.#index++;
  }
}
