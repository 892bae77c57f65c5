import { appendTo } from '../../../src/base/maps.js';
import type { StoreRecord } from '../../state/state_records.js';
import { hostLabel } from '../isolation.js';
import { type Layout, requiredZones } from './fit.js';
import { hasLeaderRules, leaderRank } from './leader_rank.js';
import { findMatching } from './matching.js';
import { hasLabels, labelValue } from './placement_rules.js';
import type { Slot, SlotRole, Slots } from './slots.js';

/**
 * The partial layouts that one search may examine. The problem is NP-hard if hosts span zones, but the bounds
 * below leave an ordinary search about one step per replica.
 */
const searchStepsMax = 4_096;

/** The place of one replica, with the stores that can take it in order of preference. */
interface Seat {
  readonly role: SlotRole;
  readonly stores: readonly StoreRecord[];
  readonly hosts: ReadonlySet<string>;
  readonly zones: ReadonlySet<string>;
}

export type SearchResult =
  | { readonly kind: 'found'; readonly layout: Layout }
  /** No layout exists. */
  | { readonly kind: 'none' }
  /** The search has run out of steps. A layout may exist, and another order of the stores may find it. */
  | { readonly kind: 'gaveUp' };

/**
 * Searches for a layout that meets all requirements. It tries to keep the replicas of `current`.
 * `targets` are the stores that can take any role, in order of preference.
 */
export function searchLayout(
  slots: Slots,
  targets: readonly StoreRecord[],
  current: Layout = { voters: [], learners: [] },
): SearchResult {
  const { rules, pinned } = slots;
  const zoneOf = (store: StoreRecord): string => labelValue(store, rules.spread) ?? '';
  const createSeat = (role: SlotRole, accepts: (store: StoreRecord) => boolean): Seat => {
    const stores = [...new Set([...(role === 'voter' ? current.voters : current.learners), ...targets])].filter(
      accepts,
    );
    return {
      role,
      stores,
      hosts: new Set(stores.map(hostLabel)),
      zones: new Set(role === 'voter' ? stores.map(zoneOf) : []),
    };
  };
  const seats = new Map(slots.all.map((slot) => [slot, createSeat(slot.role, (store) => hasLabels(store, slot.on))]));
  const toSeats = (some: readonly Slot[]): Seat[] => some.flatMap((slot) => seats.get(slot) ?? []);
  const learners = [
    ...pinned.map((id) => createSeat('learner', ({ storeId }) => storeId === id)),
    ...toSeats(slots.learners),
  ];
  const budget = { steps: searchStepsMax };
  let best: Layout | null = null;
  for (const voters of listSubsets(slots.voters, rules.voters)) {
    // One of the voters must be able to lead, and it can be in any slot.
    const withLeaderIn = (slot: Slot): Seat[] => [
      createSeat('voter', (store) => hasLabels(store, slot.on) && leaderRank(rules, store) === 0),
      ...toSeats(voters.toSpliced(voters.indexOf(slot), 1)),
    ];
    for (const variant of hasLeaderRules(rules) ? [...new Set(voters)].map(withLeaderIn) : [toSeats(voters)]) {
      const stores = fillSeats([...variant, ...learners], requiredZones(rules), zoneOf, budget);
      if (stores === null) continue;
      const found = { voters: stores.slice(0, rules.voters), learners: stores.slice(rules.voters) };
      if (best === null || countKept(current, found) > countKept(current, best)) best = found;
    }
  }
  if (best !== null) return { kind: 'found', layout: best };
  return { kind: budget.steps < 0 ? 'gaveUp' : 'none' };
}

/** Lists the different ways to take `size` of the slots. Equal slots are adjacent. */
function listSubsets(slots: readonly Slot[], size: number): Slot[][] {
  if (size === 0) return [[]];
  return slots.flatMap((slot, at) => {
    if (slot === slots[at - 1] || slots.length - at < size) return [];
    return listSubsets(slots.slice(at + 1), size - 1).map((rest) => [slot, ...rest]);
  });
}

function countKept(before: Layout, after: Layout): number {
  const voters = after.voters.filter((store) => before.voters.includes(store));
  return voters.length + after.learners.filter((store) => before.learners.includes(store)).length;
}

/** A depth-first search that leaves a branch as soon as its remaining seats lack hosts or zones. */
function fillSeats(
  seats: readonly Seat[],
  zonesMin: number,
  zoneOf: (store: StoreRecord) => string,
  budget: { steps: number },
): StoreRecord[] | null {
  let kinds: Map<StoreRecord, string> | undefined;
  const extend = (chosen: StoreRecord[], from: number): StoreRecord[] | null => {
    const open = seats.slice(chosen.length);
    const hosts = new Set(chosen.map(hostLabel));
    const zones = new Set(chosen.filter((_, at) => seats[at]?.role === 'voter').map(zoneOf));
    const [hostChoices, zoneChoices] = [open.map((seat) => seat.hosts), open.map((seat) => seat.zones)];
    if (findMatching(hostChoices, hosts).size < open.length) return null;
    if (zones.size < zonesMin && zones.size + findMatching(zoneChoices, zones).size < zonesMin) return null;
    const [seat, next] = open;
    if (seat === undefined) return chosen;
    const failed = new Set<string | undefined>();
    for (const [at, store] of seat.stores.entries()) {
      if (at < from || failed.has(kinds?.get(store)) || hosts.has(hostLabel(store))) continue;
      budget.steps--;
      if (budget.steps < 0) return null;
      // Equal seats take their stores in order, so that no permutation is tried again.
      const found = extend([...chosen, store], next === seat ? at + 1 : 0);
      if (found !== null) return found;
      kinds ??= nameInterchangeable(seats, zoneOf);
      failed.add(kinds.get(store));
    }
    return null;
  };
  return extend([], 0);
}

/** Two stores get one name if they, and the other stores of their hosts, fit the same seats and zones. */
function nameInterchangeable(seats: readonly Seat[], zoneOf: (store: StoreRecord) => string): Map<StoreRecord, string> {
  const names = new Map<StoreRecord, string>();
  for (const [at, { stores }] of [...new Set(seats)].entries()) {
    for (const store of stores) names.set(store, `${names.get(store) ?? JSON.stringify(zoneOf(store))} ${at}`);
  }
  const byHost = new Map<string, string[]>();
  for (const [store, name] of names) appendTo(byHost, hostLabel(store), name);
  for (const [store, name] of names) names.set(store, [name, ...new Set(byHost.get(hostLabel(store))?.sort())].join());
  return names;
}
