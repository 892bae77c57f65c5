import type { Logger } from '../../base/logger.js';
import type { Runtime, TimerHandle } from '../../base/runtime.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import type { ClientMutation } from '../../client/index.js';
import { settingRows } from './data/rows.js';
import { settingsPollMs, slowLogEntriesMax } from './limits.js';
import { normalizeEventFlags } from './notifications/event_flags.js';

interface Setting {
  readonly initial: string;
  /** Returns the canonical form of a value, or null if it is invalid. */
  readonly normalize: (text: string) => string | null;
  /** Describes the valid values. */
  readonly expected: string;
}

function integerSetting(initial: number, min: number, max: number): Setting {
  return {
    initial: String(initial),
    normalize: (text) => (/^-?\d+$/.test(text) && Number(text) >= min && Number(text) <= max ? String(+text) : null),
    expected: `argument must be an integer between ${min} and ${max} inclusive`,
  };
}

/** The settings that CONFIG SET can change. Their defaults are those of Redis. */
export const changeableSettings = {
  'notify-keyspace-events': {
    initial: '',
    normalize: normalizeEventFlags,
    expected: "Invalid event class character. Use 'Ag$lshzxeKEtdn'.",
  },
  'slowlog-log-slower-than': integerSetting(10_000, -1, Number.MAX_SAFE_INTEGER),
  'slowlog-max-len': integerSetting(128, 0, slowLogEntriesMax),
} as const satisfies Record<string, Setting>;

export type SettingName = keyof typeof changeableSettings;

export function isChangeableSetting(name: string): name is SettingName {
  return Object.hasOwn(changeableSettings, name);
}

/**
 * A store's copy of the changeable settings. They are rows of the keyspace, so they apply to all stores and
 * survive restarts. CONFIG SET makes the reachable stores load them, and the others find them by polling.
 */
export class Settings {
  readonly #client: KeyspaceClient;
  readonly #logger: Logger;
  #stored = new Map<string, string>();
  /** The number of loads that have begun, and the number of the latest one that has finished. */
  #loads = 0;
  #appliedLoad = 0;
  #timer: TimerHandle | null = null;
  /** The values that every command needs, in parsed form. */
  eventFlags = '';
  slowMsMin = Infinity;
  slowLogLength = 0;
  /** Called after each load. */
  onLoad: () => void = () => undefined;

  constructor(client: KeyspaceClient, logger: Logger) {
    this.#client = client;
    this.#logger = logger;
    this.#apply(this.#stored);
  }

  /** Starts polling. Resolves when the first load has finished or failed. */
  start(runtime: Runtime): Promise<void> {
    const poll = (): Promise<void> =>
      this.load().catch((err: unknown) => this.#logger.debug({ err }, 'failed to load the Redis settings; will retry'));
    this.#timer = runtime.every(settingsPollMs, () => void poll());
    return poll();
  }

  stop(): void {
    this.#timer?.cancel();
  }

  get(name: SettingName): string {
    return this.#stored.get(name) ?? changeableSettings[name].initial;
  }

  /** @throws SkerryError */
  async load(): Promise<void> {
    const load = ++this.#loads;
    const names = Object.keys(changeableSettings);
    const values = await this.#client.batchGet(names.map(settingRow), { timeoutMs: settingsPollMs });
    // A load that began later has read the same values or newer ones.
    if (load < this.#appliedLoad) return;
    this.#appliedLoad = load;
    this.#apply(new Map(names.flatMap((name, at) => (values[at] ? [[name, values[at].toString('latin1')]] : []))));
    this.onLoad();
  }

  /** Stores normalized values atomically with other mutations. @throws SkerryError */
  async store(values: ReadonlyMap<SettingName, string>, more: readonly ClientMutation[]): Promise<void> {
    const mutations = [...values].map(([name, value]): ClientMutation => ({
      type: 'set',
      key: settingRow(name),
      value,
    }));
    await this.#client.write({ mutations: [...mutations, ...more] });
  }

  #apply(stored: Map<string, string>): void {
    this.#stored = stored;
    const slowerThan = Number(this.get('slowlog-log-slower-than'));
    this.slowMsMin = slowerThan < 0 ? Infinity : slowerThan / 1000;
    this.slowLogLength = Number(this.get('slowlog-max-len'));
    this.eventFlags = this.get('notify-keyspace-events');
  }
}

function settingRow(name: string): Buffer {
  return Buffer.concat([settingRows, Buffer.from(name)]);
}
