/**
 * Checks that transactions on lists are strictly serializable. Each transaction reads some lists and appends
 * to some of them. Every appended element is unique, so each list reveals the order of its appends. These
 * orders define a dependency graph with four kinds of edges:
 *
 *   ww   an element was appended directly after another one
 *   wr   a read returned a list that ends with an element
 *   rw   a list was read before the next element was appended
 *   rt   a transaction finished before another one started
 *
 * A cycle means that no serial order explains the history. The approach follows Elle (Kingsbury and Alvaro,
 * VLDB 2020).
 */
export interface Transaction {
  /** The name used in reports. */
  readonly name: string;
  /** The lists that the transaction read, as they were just before its own appends. */
  readonly reads: ReadonlyMap<string, readonly number[]>;
  /** The element that the transaction appended to each list. */
  readonly appends: ReadonlyMap<string, number>;
  readonly beganMs: number;
  /** Infinity if there was no response, in which case the transaction may commit at any time or never. */
  readonly endedMs: number;
}

interface Edge {
  readonly to: number;
  readonly why: string;
}

/** Describes an anomaly in the history, or returns null. `final` contains the lists at the end of the run. */
export function findAnomaly(
  transactions: readonly Transaction[],
  final: ReadonlyMap<string, readonly number[]>,
): string | null {
  const writers = new Map<number, number>();
  for (const [at, { appends }] of transactions.entries())
    for (const element of appends.values()) writers.set(element, at);
  const seen = new Set([...final.values()].flat());
  const tookEffect = transactions.map(
    ({ endedMs, appends }) => endedMs < Infinity || [...appends.values()].some((element) => seen.has(element)),
  );
  const problem = wrongElement(transactions, final, writers) ?? wrongRead(transactions, final, tookEffect);
  if (problem !== null) return problem;
  const graph = new Graph(transactions.length);
  for (const [key, list] of final) addOrderOf(key, list, transactions, tookEffect, writers, graph);
  addRealTime(transactions, graph);
  const cycle = graph.cycle();
  if (cycle === null) return null;
  const name = (node: number): string => transactions[node]?.name ?? 'then';
  return `no order explains it: ${cycle.map(({ from, edge }) => `${name(from)} ${edge.why}`).join(' -> ')}`;
}

function wrongElement(
  transactions: readonly Transaction[],
  final: ReadonlyMap<string, readonly number[]>,
  writers: ReadonlyMap<number, number>,
): string | null {
  for (const [key, list] of final) {
    if (new Set(list).size < list.length) return `${key} has an element twice: ${list.join()}`;
    const unknownElement = list.find((element) => !writers.has(element));
    if (unknownElement !== undefined) return `${key} has ${unknownElement}, whose transaction had no effect`;
  }
  for (const { name, appends, endedMs } of transactions) {
    const kept = [...appends].filter(([key, element]) => final.get(key)?.includes(element) === true);
    if (kept.length === appends.size || (kept.length === 0 && endedMs === Infinity)) continue;
    return `${name} appended ${appends.size} elements, of which ${kept.length} are there`;
  }
  return null;
}

function wrongRead(
  transactions: readonly Transaction[],
  final: ReadonlyMap<string, readonly number[]>,
  tookEffect: readonly boolean[],
): string | null {
  for (const [at, { name, reads }] of transactions.entries()) {
    if (tookEffect[at] !== true) continue;
    for (const [key, list] of reads) {
      const whole = final.get(key) ?? [];
      if (list.some((element, place) => whole[place] !== element)) {
        return `${name} read ${key} as ${list.join()}, which never was a state of ${whole.join()}`;
      }
    }
  }
  return null;
}

function addOrderOf(
  key: string,
  list: readonly number[],
  transactions: readonly Transaction[],
  tookEffect: readonly boolean[],
  writers: ReadonlyMap<number, number>,
  graph: Graph,
): void {
  const writerOf = (place: number): number | undefined => writers.get(list[place] ?? NaN);
  for (let place = 1; place < list.length; place++) graph.add(writerOf(place - 1), writerOf(place), `ww ${key}`);
  for (const [at, { reads }] of transactions.entries()) {
    const read = reads.get(key);
    if (read === undefined || tookEffect[at] !== true) continue;
    graph.add(writerOf(read.length - 1), at, `wr ${key}`);
    graph.add(at, writerOf(read.length), `rw ${key}`);
  }
}

/** Adds the real-time edges. An auxiliary node for each end time keeps the number of edges small. */
function addRealTime(transactions: readonly Transaction[], graph: Graph): void {
  const ends = [...transactions.keys()]
    .filter((at) => (transactions[at]?.endedMs ?? Infinity) < Infinity)
    .sort((a, b) => (transactions[a]?.endedMs ?? 0) - (transactions[b]?.endedMs ?? 0));
  const moments = ends.map((at) => ({ at, node: graph.node(), ms: transactions[at]?.endedMs ?? 0 }));
  for (const [place, { at, node }] of moments.entries()) {
    graph.add(at, node, 'rt');
    graph.add(node, moments[place + 1]?.node, 'rt');
  }
  for (const [at, { beganMs }] of transactions.entries()) {
    graph.add(moments.findLast(({ ms }) => ms < beganMs)?.node, at, 'rt');
  }
}

class Graph {
  readonly #edges: Edge[][];

  constructor(nodes: number) {
    this.#edges = Array.from({ length: nodes }, () => []);
  }

  node(): number {
    return this.#edges.push([]) - 1;
  }

  /** Adds an edge, unless a node is undefined or both nodes are the same. */
  add(from: number | undefined, to: number | undefined, why: string): void {
    if (from !== undefined && to !== undefined && from !== to) this.#edges[from]?.push({ to, why });
  }

  /** Returns any cycle, or null if the graph is acyclic. */
  cycle(): readonly { readonly from: number; readonly edge: Edge }[] | null {
    const state = new Uint8Array(this.#edges.length);
    for (const start of this.#edges.keys()) {
      if (state[start] !== 0) continue;
      const path: { from: number; next: number }[] = [{ from: start, next: 0 }];
      state[start] = 1;
      for (let top = path.at(-1); top !== undefined; top = path.at(-1)) {
        const edge = this.#edges[top.from]?.[top.next++];
        if (edge === undefined) {
          state[top.from] = 2;
          path.pop();
        } else if (state[edge.to] === 1) {
          const begin = path.findIndex(({ from }) => from === edge.to);
          return path.slice(begin).flatMap(({ from, next }) => {
            const taken = this.#edges[from]?.[next - 1];
            return taken === undefined ? [] : [{ from, edge: taken }];
          });
        } else if (state[edge.to] === 0) {
          state[edge.to] = 1;
          path.push({ from: edge.to, next: 0 });
        }
      }
    }
    return null;
  }
}
