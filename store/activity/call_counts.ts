/** Counts finished calls for the metrics. Methods and outcomes are fixed sets, which bounds its size. */
export class CallCounts {
  readonly #byMethod = new Map<string, Record<string, number>>();

  add(method: string, outcome: string): void {
    const counts = this.#byMethod.get(method);
    if (counts === undefined) this.#byMethod.set(method, { [outcome]: 1 });
    else counts[outcome] = (counts[outcome] ?? 0) + 1;
  }

  list(): (readonly [labels: { method: string; outcome: string }, count: number])[] {
    return [...this.#byMethod].flatMap(([method, counts]) =>
      Object.entries(counts).map(([outcome, count]) => [{ method, outcome }, count] as const),
    );
  }
}
