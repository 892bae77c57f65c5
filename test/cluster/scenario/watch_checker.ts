import { isDeepStrictEqual } from 'node:util';
import type { Test } from 'tap';
import type { KeyChange, SkerryClient } from '../../../src/client/index.js';
import { eventually } from '../support.js';
import type { Checker } from './checker.js';
import { Workers } from './workers.js';

const keys = Array.from({ length: 60 }, (_, at) => `key-${String(at).padStart(2, '0')}`);
const keysPerWriter = 5;
const pauseMs = 2_000;

/** The state that a watcher has received, and any events that arrived out of order. */
class Watcher {
  readonly state = new Map<string, string>();
  readonly problems: string[] = [];
  readonly #revisions = new Map<string, number>();

  constructor(changes: AsyncIterable<readonly KeyChange[]>) {
    this.#follow(changes).then(
      () => this.problems.push('the watch has ended'),
      (error: unknown) => this.problems.push(String(error)),
    );
  }

  async #follow(changes: AsyncIterable<readonly KeyChange[]>): Promise<void> {
    for await (const list of changes) for (const change of list) this.#apply(change);
  }

  #apply(change: KeyChange): void {
    const key = change.key.toString();
    if (change.revision <= (this.#revisions.get(key) ?? -1)) this.problems.push(`${key} went back`);
    this.#revisions.set(key, change.revision);
    if (change.type === 'set') this.state.set(key, change.value.toString());
    else this.state.delete(key);
  }
}

/** Checks that a watch of a prefix and a watch of a list of keys deliver the latest values, in order. */
export class WatchChecker implements Checker {
  readonly writers = new Workers(pauseMs);
  readonly #writer: SkerryClient;
  readonly #watchers: readonly Watcher[];

  constructor(watching: SkerryClient, writer: SkerryClient) {
    this.#writer = writer;
    this.#watchers = [new Watcher(watching.watch({ prefix: 'key-' })), new Watcher(watching.watch(keys))];
    for (let first = 0; first < keys.length; first += keysPerWriter) {
      let step = 0;
      this.writers.add(async () => {
        const key = keys[first + (++step % keysPerWriter)] ?? '';
        await ((first + step) % 7 === 0 ? writer.delete(key) : writer.set(key, String(step)));
        return 'done';
      });
    }
  }

  /** Waits until every key has been written again. */
  advance(): Promise<void> {
    return this.writers.advance(keysPerWriter);
  }

  async check(t: Test): Promise<void> {
    await this.advance();
    await this.writers.whileIdle(async () => {
      const rows = new Map<string, string>();
      for await (const { key, value } of this.#writer.scan()) rows.set(key.toString(), value.toString());
      for (const { state, problems } of this.#watchers) {
        const isDecided = (): boolean => isDeepStrictEqual(state, rows) || problems.length > 0;
        await eventually('the watcher has the latest values', () => isDecided() || null);
        t.strictSame(problems, [], 'the watch has delivered the latest values in order');
      }
    });
    t.strictSame(this.writers.failures, [], 'no write of a watched key failed');
  }
}
