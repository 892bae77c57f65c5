import { supportedVersions } from '../../src/model/cluster_version.js';
import { storeGroupSize } from '../limits.js';
import type { GroupingTask } from '../planning/schedulers/group_shards.js';
import { clusterRecordPrefix, setRecord } from '../state/cluster_records.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { PlacementCommand } from '../state/commands.js';

const recordName = 'shards-grouped';
/** This metadata entry exists once the shards need not be moved into groups of stores. */
export const groupedKey = clusterRecordPrefix + recordName;

/**
 * Grouping is due in a cluster that had enough stores for two groups before it was upgraded. It is not due in
 * one that reaches this size later, because adding a store must copy little more than that store's share.
 */
export class RecordedGrouping implements GroupingTask {
  readonly #state: () => ClusterState;
  readonly #save: (command: PlacementCommand) => void;
  #wasSmall: boolean;

  constructor(state: () => ClusterState, save: (command: PlacementCommand) => void) {
    this.#state = state;
    this.#save = save;
    this.#wasSmall = !this.#isLarge();
  }

  /** The copies wait for the end of the upgrade, during which the stores restart. */
  isDue(): boolean {
    return !this.#wasSmall && this.#isUnrecorded() && this.#state().clusterVersion.active >= supportedVersions.max;
  }

  finish(): void {
    this.#save(setRecord(recordName, true));
  }

  /** Called when the stores or the metadata entry have changed. */
  stateChanged(): void {
    if (!this.#isLarge()) this.#wasSmall = true;
    else if (!this.#isUnrecorded()) this.#wasSmall = false;
    else if (this.#wasSmall) this.finish();
  }

  #isUnrecorded(): boolean {
    return this.#state().metadata.get(groupedKey) === undefined && this.#isLarge();
  }

  #isLarge(): boolean {
    return this.#state().stores.withoutTombstones().length >= 2 * storeGroupSize.min;
  }
}
