import { markReached } from '../../src/base/coverage_marks.js';
import { storeKey } from '../../src/storage/keys.js';
import { MemberList } from '../../src/gen/skerry/v1/members.js';
import { type Store, StoreState } from '../../src/gen/skerry/v1/meta.js';
import type { StreamTransport } from '../../src/net/transport/stream_transport.js';
import type { StoreParts } from '../store_parts.js';

const membersKey = storeKey('placement_members');
const storesKey = storeKey('peer_addresses');

/** A stored entry may lack the third element. */
type SavedStore = readonly [storeId: number, address: string, isReplaced?: boolean];

interface KnownAddressesOptions extends Pick<StoreParts, 'storeId' | 'engine' | 'logger' | 'members' | 'registration'> {
  readonly transport: Pick<StreamTransport, 'setPeer' | 'removePeer'>;
  /** Called after the list of stores has changed, with the stores that were removed or replaced. */
  readonly storesChanged: (removedIds: readonly number[]) => void;
}

/**
 * The addresses of the other stores and of the placement members, as placement last sent them. Both lists are
 * persisted in the engine. A restarted store can thus find its peers while placement is unavailable, and can
 * find placement even if all the members in its configuration have been removed.
 */
export class KnownAddresses {
  /** The version of the member list that has been persisted, or 0 if there is none. */
  membersVersion = 0;
  /** The newest member list, which may not be durable yet. */
  memberList: MemberList | undefined;
  readonly #options: KnownAddressesOptions;
  readonly #stores = new Map<number, string>();
  #isListed = false;
  /** Stores whose address another store has taken. Usually that is the same machine with a new disk. */
  readonly #replaced = new Set<number>();

  constructor(options: KnownAddressesOptions) {
    this.#options = options;
  }

  /** The ids of the other stores; null until placement has listed them for the first time. */
  otherStoreIds(): number[] | null {
    return this.#isListed ? [...this.#stores.keys()].filter((storeId) => !this.#replaced.has(storeId)) : null;
  }

  async load(): Promise<void> {
    const [members = null, stores = null] = await this.#options.engine.getMany([membersKey, storesKey]);
    if (members !== null) {
      const list = MemberList.decode(members);
      markReached('store-loads-member-list');
      this.#options.members.learn(list);
      this.memberList = list;
      this.membersVersion = list.version;
    }
    if (stores === null) return;
    this.#isListed = true;
    for (const [storeId, address, isReplaced] of JSON.parse(stores.toString()) as SavedStore[]) {
      this.#set(storeId, address);
      if (isReplaced === true) this.#replaced.add(storeId);
    }
  }

  /**
   * Adopts a member list. Resolves with true once it is durable, or false if it is not new. Rejects if it
   * cannot be written.
   */
  async updateMembers(list: MemberList): Promise<boolean> {
    const { engine, members } = this.#options;
    if (list.version <= members.version) return false;
    members.learn(list);
    this.memberList = list;
    const batch = engine.newBatch();
    batch.put(membersKey, Buffer.from(MemberList.encode(list).finish()));
    await Promise.all([engine.write(batch), engine.sync()]);
    this.membersVersion = Math.max(this.membersVersion, list.version);
    return true;
  }

  /** Updates the addresses of stores. Rejects only if the engine has failed. */
  async updateStores(stores: readonly Store[]): Promise<void> {
    let changed = !this.#isListed;
    this.#isListed = true;
    for (const { storeId, address, state } of stores) {
      const isReplaced = address === '' && state !== StoreState.TOMBSTONE;
      changed ||= isReplaced !== this.#replaced.has(storeId);
      if (isReplaced) this.#replaced.add(storeId);
      else this.#replaced.delete(storeId);
      if (storeId === this.#options.storeId) this.#options.registration.recorded(address);
      else if (state !== StoreState.TOMBSTONE) changed = (address !== '' && this.#set(storeId, address)) || changed;
      else if (this.#stores.delete(storeId)) {
        this.#options.transport.removePeer(storeId);
        changed = true;
      }
    }
    const removed = stores.filter(({ address, state }) => address === '' || state === StoreState.TOMBSTONE);
    this.#options.storesChanged(removed.map(({ storeId }) => storeId));
    if (!changed) return;
    const batch = this.#options.engine.newBatch();
    const saved = [...this.#stores].map(([storeId, address]): SavedStore => [
      storeId,
      address,
      this.#replaced.has(storeId),
    ]);
    batch.put(storesKey, Buffer.from(JSON.stringify(saved)));
    await this.#options.engine.write(batch);
  }

  #set(storeId: number, address: string): boolean {
    if (this.#stores.get(storeId) === address) return false;
    this.#stores.set(storeId, address);
    this.#options.logger.debug({ peer: storeId, address }, 'a peer store has a new address');
    this.#options.transport.setPeer(storeId, address);
    return true;
  }
}
