import { formatSize } from '../../src/base/format_size.js';
import { AccessChange } from '../../src/gen/skerry/v1/access.js';
import { catalogBytesMax, catalogFrameBytesMax, keyspaceRowBytesMax, restoreMarginBytes } from '../limits.js';
import { checkAccessBytes } from '../state/tables/access_table.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { PlacementCommand } from '../state/commands.js';
import { withRules } from '../state/tables/keyspace_table.js';
import { findRestoredName, toReservation } from '../state/restore_phase.js';
import { measureRecord } from '../state/row_sizes.js';
import { rejectArgument, rejectPrecondition } from '../typed_failure.js';

/** A restore gets the limits of earlier releases, whose backups can have any policy that reached the stores. */
export type PolicyLimits = 'current' | 'released';

type CatalogPart = keyof typeof catalogBytesMax;

/** The bytes that a command adds to parts of the catalog, apart from a few ids. */
type Growth = Readonly<Partial<Record<CatalogPart, number>>>;

interface PartDescription {
  readonly name: string;
  readonly remedy: string;
  /** How often the first frame to a store has the part. */
  readonly copies: number;
  readonly list: (state: ClusterState) => Iterable<object>;
}

const parts: Readonly<Record<CatalogPart, PartDescription>> = {
  keyspaces: {
    name: 'the keyspaces with their policies',
    remedy: 'shorten some policies, or drop a keyspace',
    copies: 1,
    list: ({ keyspaces }) => [...keyspaces.all(), ...keyspaces.reservations()],
  },
  overrides: {
    name: 'the replica overrides',
    remedy: 'remove some with skerry keyspace overrides remove',
    copies: 1,
    list: ({ overrides }) => overrides.all(),
  },
  labels: {
    name: 'the labels of all stores',
    remedy: 'use shorter labels, or remove stores that are gone',
    copies: 2,
    list: ({ stores }) => Array.from(stores.all(), ({ labels }) => labels),
  },
};
const partNames = Object.keys(parts) as CatalogPart[];

/**
 * Limits what the state stores after a command, so that each row fits a snapshot chunk, and the catalog a frame.
 *
 * The leader decides this before it proposes. How members apply a command thus stays the same in all releases. A
 * command that adds nothing always passes, so whatever is already stored can be set again or reduced.
 */
export class CatalogSpace {
  readonly #state: () => ClusterState;
  /** The growth of the commands that are proposed but not yet applied. */
  readonly #reserved: Record<CatalogPart, number> = { keyspaces: 0, overrides: 0, labels: 0 };

  constructor(state: () => ClusterState) {
    this.#state = state;
  }

  /** @throws TypedFailure if the command does not fit */
  check(command: PlacementCommand, limits?: PolicyLimits): void {
    this.reserve(command, limits)();
  }

  /**
   * Holds the space for a command, and returns the function that releases it.
   * @throws TypedFailure if the command does not fit
   */
  reserve(command: PlacementCommand, limits: PolicyLimits = 'current'): () => void {
    const state = this.#state();
    const growth = measureGrowth(state, command, limits);
    const growing = partNames.map((part) => ({ part, bytes: growth[part] ?? 0 })).filter(({ bytes }) => bytes > 0);
    for (const { part, bytes } of growing) {
      if (part === 'keyspaces' && limits === 'released') continue;
      const { name, remedy, list } = parts[part];
      if (measureAll(list(state)) + this.#reserved[part] + bytes <= catalogBytesMax[part]) continue;
      rejectPrecondition('CATALOG_FULL', `${name} must not exceed ${formatSize(catalogBytesMax[part])}: ${remedy}`);
    }
    if (growing.length > 0) this.#checkFrame(growth, limits);
    for (const { part, bytes } of growing) this.#reserved[part] += bytes;
    return () => {
      for (const { part, bytes } of growing) this.#reserved[part] -= bytes;
    };
  }

  #checkFrame(growth: Growth, limits: PolicyLimits): void {
    const state = this.#state();
    let bytes = 0;
    for (const part of partNames) {
      const { copies, list } = parts[part];
      bytes += copies * (measureAll(list(state)) + this.#reserved[part] + (growth[part] ?? 0));
    }
    // The leader rankings repeat the keys of ranges, which the rows have in hexadecimal.
    for (const { ranges } of state.keyspaces.all()) bytes += (ranges?.bytes ?? 0) / 2;
    const bytesMax = catalogFrameBytesMax - (limits === 'released' ? restoreMarginBytes : 0);
    if (bytes <= bytesMax) return;
    const problem = `all policies, overrides and labels together must not exceed ${formatSize(bytesMax)}`;
    rejectPrecondition('CATALOG_FULL', `${problem}: ${parts.keyspaces.remedy}`);
  }
}

/** @throws TypedFailure if a single row would be too large */
function measureGrowth(state: ClusterState, command: PlacementCommand, limits: PolicyLimits): Growth {
  switch (command.kind) {
    case 'createKeyspace': {
      const { overrides = [], ...keyspace } = command;
      const keyspaces = limits === 'released' ? measureRecord(keyspace) : measureKeyspaceGrowth(0, keyspace);
      return { keyspaces, overrides: measureAll(overrides) };
    }
    case 'setKeyspaceRules': {
      const before = state.keyspaces.get(command.keyspaceId);
      if (before === undefined) return {};
      return { keyspaces: measureKeyspaceGrowth(measureRecord(before), withRules(before, command)) };
    }
    case 'setMetadata': {
      const name = findRestoredName(command.key);
      if (name === null || (state.keyspaces.named(name) ?? state.keyspaces.reservation(name)) !== undefined) return {};
      return { keyspaces: measureRecord(toReservation(0, name)) };
    }
    case 'startOperator': {
      const { override } = command;
      if (override === undefined) return {};
      return {
        overrides: measureAll(state.overrides.preview(override)) - measureAll(state.overrides.within(override)),
      };
    }
    case 'registerStore':
      return { labels: measureRecord(command.labels) - measureRecord(state.stores.get(command.storeId)?.labels ?? []) };
    case 'changeAccess':
      // The state limits the resulting rules, but only after the change has passed through the log.
      checkAccessBytes(AccessChange.encode(command.change).finish().length);
      return {};
    default:
      return {};
  }
}

function measureKeyspaceGrowth(bytesBefore: number, after: object): number {
  const bytes = measureRecord(after);
  if (bytes > Math.max(bytesBefore, keyspaceRowBytesMax)) {
    const problem = `a policy with its ranges must not exceed ${formatSize(keyspaceRowBytesMax)}`;
    rejectArgument('policy', 'POLICY_TOO_LARGE', `${problem}: use shorter label rules or fewer ranges`);
  }
  return bytes - bytesBefore;
}

function measureAll(records: Iterable<object>): number {
  let bytes = 0;
  for (const record of records) bytes += measureRecord(record);
  return bytes;
}
