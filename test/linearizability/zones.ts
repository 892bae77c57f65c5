import type { Operation, Verdict } from './history.js';
import { describeOperation, describeValue } from './history.js';

/*
 * The O(n log n) atomicity check for a register whose written values are all distinct, from Gibbons and
 * Korach (1997), "Testing shared memories", section 4. The write of a value and the reads that returned it
 * form a cluster. Its zone lies between the earliest return and the latest invocation in the cluster. If the
 * return comes first, the zone is forward, and the register must have held the value throughout it. Otherwise
 * the zone is backward, and the whole cluster can take effect at any single point in it. The history is
 * linearizable if and only if:
 *
 * - no read returned before the write of its value started, and each value read was either written or is the
 *   initial "no value",
 * - no two forward zones overlap, and
 * - no backward zone lies within a forward zone.
 *
 * A write without a response may take effect at any time. If its value was read, its return time is infinite,
 * and otherwise it is omitted. A read without a response is ignored.
 */

interface Cluster {
  readonly value: string | null;
  readonly writeInvokeAt: number;
  readonly members: Operation[];
  earliestReturn: number;
  latestInvoke: number;
}

/** True if the zone check decides this history of one key: only gets, and sets of distinct values. */
export function zonesApply(operations: readonly Operation[]): boolean {
  const values = new Set<string>();
  return operations.every(({ call }) => {
    if (call.kind === 'get') return true;
    if (call.kind !== 'set' || values.has(call.value)) return false;
    values.add(call.value);
    return true;
  });
}

/** Checks the operations of one key for which `zonesApply` is true. The verdict is never "unknown". */
export function checkZones(key: string, operations: readonly Operation[]): Verdict {
  const violation = (detail: string): Verdict => ({ kind: 'violation', key, detail });
  const clusters = writtenClusters(operations);
  for (const read of operations) {
    if (read.answer?.kind !== 'get' || read.returnAt === null) continue;
    const cluster = clusters.get(read.answer.value);
    if (cluster === undefined) return violation(`a value that was never written:\n  ${describeOperation(read)}`);
    if (read.returnAt < cluster.writeInvokeAt) {
      return violation(`read before its write began:\n  ${describeOperation(read)}\n${describeCluster(cluster)}`);
    }
    cluster.members.push(read);
    cluster.earliestReturn = Math.min(cluster.earliestReturn, read.returnAt);
    cluster.latestInvoke = Math.max(cluster.latestInvoke, read.invokeAt);
  }
  // A cluster whose earliest return is infinite is a write that has no response and was never read.
  const zones = [...clusters.values()].filter(({ earliestReturn }) => earliestReturn < Infinity);
  const clash = findClash(zones);
  if (clash === null) return { kind: 'ok' };
  return violation(`${clash.why}\n${describeCluster(clash.one)}\n${describeCluster(clash.other)}`);
}

function writtenClusters(operations: readonly Operation[]): Map<string | null, Cluster> {
  const nothing = { value: null, writeInvokeAt: -Infinity, members: [] };
  const clusters = new Map<string | null, Cluster>([
    [null, { ...nothing, earliestReturn: -Infinity, latestInvoke: -Infinity }],
  ]);
  for (const write of operations) {
    const { call, invokeAt, returnAt } = write;
    if (call.kind !== 'set') continue;
    clusters.set(call.value, {
      value: call.value,
      writeInvokeAt: invokeAt,
      members: [write],
      earliestReturn: returnAt ?? Infinity,
      latestInvoke: invokeAt,
    });
  }
  return clusters;
}

interface Clash {
  readonly why: string;
  readonly one: Cluster;
  readonly other: Cluster;
}

/*
 * All comparisons between a return and an invocation are strict, as in the definition of "precedes". Zones
 * that only touch can both be satisfied.
 */
function findClash(zones: readonly Cluster[]): Clash | null {
  const forward = zones
    .filter((zone) => zone.earliestReturn < zone.latestInvoke)
    .sort((a, b) => a.earliestReturn - b.earliestReturn);
  let before: Cluster | undefined;
  for (const zone of forward) {
    // The earlier zones do not overlap, so the immediately preceding one ends last.
    if (before !== undefined && zone.earliestReturn < before.latestInvoke) {
      return { why: 'two values that must both have been there at one time:', one: before, other: zone };
    }
    before = zone;
  }
  for (const zone of zones) {
    if (zone.earliestReturn < zone.latestInvoke) continue;
    const around = lastStartingBefore(forward, zone.latestInvoke);
    if (around !== undefined && zone.earliestReturn < around.latestInvoke) {
      return {
        why: 'a value that must have been there while another one was there throughout:',
        one: zone,
        other: around,
      };
    }
  }
  return null;
}

/** Returns the last zone that starts before `time`. The zones must be sorted by their start. */
function lastStartingBefore(sorted: readonly Cluster[], time: number): Cluster | undefined {
  let [low, high] = [0, sorted.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((sorted[middle]?.earliestReturn ?? Infinity) < time) low = middle + 1;
    else high = middle;
  }
  return sorted[low - 1];
}

/** The members that bound the zone. */
function describeCluster({ value, members, earliestReturn, latestInvoke }: Cluster): string {
  const bounds = members.filter(
    ({ call, invokeAt, returnAt }) => call.kind === 'set' || invokeAt === latestInvoke || returnAt === earliestReturn,
  );
  return [`  ${describeValue(value)}:`, ...bounds.slice(0, 4).map((member) => `    ${describeOperation(member)}`)].join(
    '\n',
  );
}
