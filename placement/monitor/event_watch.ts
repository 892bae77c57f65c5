import { StoreState } from '../../src/gen/skerry/v1/meta.js';
import { findEndpoints, type Operator } from '../operators/operator.js';
import type { StateChanges } from '../state/state_changes.js';
import type { StoreRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';
import type { EventLog } from './event_log.js';
import { describeLabelChange } from './label_changes.js';

const stateTexts: Readonly<Partial<Record<StoreState, string>>> = {
  [StoreState.UP]: 'is up',
  [StoreState.DISCONNECTED]: 'is disconnected',
  [StoreState.DOWN]: 'is down',
  [StoreState.MAINTENANCE]: 'is in maintenance',
  [StoreState.DRAINING]: 'is being drained',
  [StoreState.TOMBSTONE]: 'has left the cluster',
};

function findActiveVersion({ state }: ClusterView): number | null {
  return state.clusterId === 0 ? null : state.clusterVersion.active;
}

/** What a request changes. A member has no id before it is added, so its address can stand for it. */
type Subject = `${'store' | 'member' | 'shard'} ${number}` | `${'keyspace' | 'member at'} ${string}`;

interface Request {
  readonly user: string;
  readonly subjects: ReadonlySet<Subject>;
}

/** Turns the changes that the leader observes into events. */
export class EventWatch {
  readonly #view: ClusterView;
  readonly #log: EventLog;
  readonly #stores = new Map<number, { readonly state: StoreState; readonly record: StoreRecord }>();
  readonly #drained = new Set<number>();
  readonly #unreachable = new Set<number>();
  readonly #keyspaces = new Map<number, string>();
  /** The requests whose commands are being proposed, in the order in which these will be applied. */
  readonly #requests = new Set<Request>();
  #activeVersion: number | null;

  constructor(view: ClusterView, log: EventLog) {
    this.#view = view;
    this.#log = log;
    const { stores, keyspaces } = view.state;
    for (const store of stores.all()) {
      this.#remember(store);
      if (view.isDrained(store.storeId)) this.#drained.add(store.storeId);
    }
    for (const { keyspaceId, name, phase, isDropped } of keyspaces.all())
      if (phase !== 'planning' || isDropped === true) this.#keyspaces.set(keyspaceId, name);
    this.#activeVersion = findActiveVersion(view);
  }

  /** Runs `propose`, and names the user in the events that its commands cause for these subjects. */
  async onBehalfOf<T>(user: string, subjects: readonly Subject[], propose: () => Promise<T>): Promise<T> {
    const request = { user, subjects: new Set(subjects) };
    this.#requests.add(request);
    try {
      return await propose();
    } finally {
      this.#requests.delete(request);
    }
  }

  /** Call it periodically, because a store's state also changes as time passes. */
  checkStores(): void {
    for (const store of this.#view.state.stores.all()) {
      this.#checkStore(store);
      this.#checkLinks(store.storeId);
      this.#checkDrain(store.storeId);
    }
  }

  stateChanged(changes: StateChanges): void {
    const { stores, keyspaces, recoveries, members } = this.#view.state;
    for (const storeId of changes.stores) {
      const store = stores.get(storeId);
      const user = this.#findUser(`store ${storeId}`);
      if (store !== undefined) this.#checkStore(store, user);
      else if (this.#stores.delete(storeId))
        this.#log.add('store', `store ${storeId} was removed`, { storeIds: [storeId], user });
    }
    for (const keyspaceId of changes.keyspaces) {
      const keyspace = keyspaces.get(keyspaceId);
      const known = this.#keyspaces.get(keyspaceId);
      if (keyspace === undefined && known !== undefined) {
        this.#keyspaces.delete(keyspaceId);
        this.#log.add('keyspace', `keyspace ${known} was dropped`, { user: this.#findUser(`keyspace ${known}`) });
      } else if (
        keyspace !== undefined &&
        (keyspace.phase === 'creating' || keyspace.phase === 'ready') &&
        known === undefined
      ) {
        this.#keyspaces.set(keyspaceId, keyspace.name);
        this.#log.add('keyspace', `keyspace ${keyspace.name} was created`, {
          user: this.#findUser(`keyspace ${keyspace.name}`),
        });
      }
    }
    for (const shardId of changes.recoveries) {
      const storeId = recoveries.get(shardId)?.storeId;
      if (storeId === undefined) this.#log.add('recovery', `the recovery of shard ${shardId} has ended`, { shardId });
      else
        this.#log.add('recovery', `shard ${shardId} is recovered from store ${storeId}`, {
          shardId,
          storeIds: [storeId],
          user: this.#findUser(`shard ${shardId}`),
        });
    }
    for (const memberId of changes.members) {
      const member = members.get(memberId);
      const text =
        member === undefined ? 'was removed' : `at ${member.address} is ${member.leaving ? 'leaving' : 'a member'}`;
      const user = this.#findUser(member?.leaving === false ? `member at ${member.address}` : `member ${memberId}`);
      this.#log.add('placement', `placement member ${memberId} ${text}`, { user });
    }
    this.#checkVersion();
  }

  /** The initial version of a new cluster is not reported as an upgrade. */
  #checkVersion(): void {
    const before = this.#activeVersion;
    this.#activeVersion = findActiveVersion(this.#view);
    if (before === null || before === this.#activeVersion) return;
    this.#log.add('upgrade', `the cluster version is ${this.#activeVersion}`);
  }

  operatorFinished({ plan, state, reason }: Operator): void {
    const { fromStoreIds: removes, toStoreIds: targets } = findEndpoints(plan);
    const { shardId, kind, source, user } = plan;
    // Automatic leader transfers are so frequent that they would displace the other events.
    if (source !== 'admin' && plan.steps.every((step) => step.kind === 'transferLeader')) return;
    const from = removes.length === 0 ? '' : ` from store ${removes.join(', ')}`;
    const to = targets.length === 0 ? '' : ` to store ${targets.join(', ')}`;
    const outcome = state === 'success' ? '' : `; it ended as ${state}: ${reason}`;
    const text = `shard ${shardId}: ${kind}${from}${to} (${plan.reason})${outcome}`;
    this.#log.add('shard', text, { shardId, storeIds: [...removes, ...targets], user });
  }

  #findUser(subject: Subject): string {
    return [...this.#requests].find(({ subjects }) => subjects.has(subject))?.user ?? '';
  }

  #checkStore(store: StoreRecord, user = ''): void {
    const { storeId, address, version } = store;
    const before = this.#stores.get(storeId);
    const state = this.#view.storeState(store);
    if (before?.state === state && before.record === store) return;
    this.#remember(store);
    const add = (kind: 'store' | 'upgrade', text: string): void =>
      this.#log.add(kind, `store ${storeId} ${text}`, { storeIds: [storeId], user });
    if (before === undefined) add('store', `has joined at ${address}`);
    else if (before.state !== state) add('store', stateTexts[state] ?? 'has an unknown state');
    if (before === undefined) return;
    if (before.record.version !== version) add('upgrade', `runs ${version} instead of ${before.record.version}`);
    const labelChange = describeLabelChange(before.record, store);
    if (labelChange !== null) this.#log.add('store', labelChange, { storeIds: [storeId] });
  }

  #checkDrain(storeId: number): void {
    if (!this.#view.isDrained(storeId)) this.#drained.delete(storeId);
    else if (!this.#drained.has(storeId)) {
      this.#drained.add(storeId);
      this.#log.add('store', `store ${storeId} is drained`, { storeIds: [storeId] });
    }
  }

  #checkLinks(storeId: number): void {
    const isUnreachable = this.#view.links.isUnreachable(storeId);
    if (isUnreachable === this.#unreachable.has(storeId)) return;
    if (isUnreachable) this.#unreachable.add(storeId);
    else this.#unreachable.delete(storeId);
    // A store that has stopped reporting has not recovered, and gets its own event.
    if (!this.#view.isReachable(storeId)) return;
    const text = isUnreachable ? 'is unreachable from most other stores' : 'is no longer reported as unreachable';
    this.#log.add('store', `store ${storeId} ${text}`, { storeIds: [storeId] });
  }

  #remember(store: StoreRecord): void {
    this.#stores.set(store.storeId, { state: this.#view.storeState(store), record: store });
  }
}
