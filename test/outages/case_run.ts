import type { Case } from './cases.js';
import { Journal } from './journal.js';
import { LoadedCluster } from './loaded_cluster.js';
import type { Outage } from './outage.js';
import type { Row } from './table.js';

/** One run of a case. An error in a step is a violation, which ends this run but not the others. */
export class CaseRun implements AsyncDisposable {
  readonly name: string;
  readonly rows: Row[] = [];
  readonly #directory: string;
  readonly #journal = new Journal();
  readonly #resources = new AsyncDisposableStack();
  /** Null until the servers are away, and forever if begin() has failed. */
  #begun: { readonly cluster: LoadedCluster; readonly outages: readonly Outage[] } | null = null;

  constructor(name: string, directory: string) {
    this.name = name;
    this.#directory = directory;
  }

  get failure(): string | null {
    const [first, ...more] = this.#journal.violations;
    return first === undefined ? null : `${this.name} FAILED: ${first} (and ${more.length} more in ${this.#directory})`;
  }

  begin({ stores, begin }: Case, seconds: number, checkout: string, clusters: number): Promise<void> {
    return this.#journal.attempt(async () => {
      const options = { stores, clusters, checkout, directory: this.#directory };
      const cluster = await LoadedCluster.start(options, this.#journal, this.#resources);
      this.#begun = { cluster, outages: await begin(cluster, seconds * 1_000) };
    });
  }

  async waitForWindow(): Promise<void> {
    await this.#begun?.outages[0]?.waitForWindow();
  }

  pause(): void {
    this.#begun?.cluster.load.pause();
  }

  /** Brings the servers back, checks the data and stops the cluster. */
  async end(): Promise<void> {
    await this.#journal.attempt(async () => {
      if (this.#begun === null) return;
      const { cluster, outages } = this.#begun;
      await cluster.load.resume();
      for (const outage of outages) this.rows.push({ name: this.name, ...(await outage.end()) });
      await cluster.verify();
    });
    await this.#resources.disposeAsync();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }
}
