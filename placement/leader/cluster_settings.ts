import { z } from 'zod';
import { must } from '../../src/base/assert.js';
import {
  applyUnit,
  configKeys,
  describeSchemaIssue,
  parseConfigString,
  snakeCase,
} from '../../src/base/config/config_schema.js';
import { parseDuration } from '../../src/base/duration_text.js';
import type { ClusterSetting } from '../../src/gen/skerry/v1/admin.js';
import { snapshotBytesPerSecondMin } from '../limits.js';
import { findSizeProblems, moveLimits, type PlanningSettings, shardSizes } from '../planning/planning_settings.js';
import { clusterRecordPrefix, parseRecord, setRecord } from '../state/cluster_records.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { PlacementCommand } from '../state/commands.js';
import { rejectArgument } from '../typed_failure.js';
import type { StoreTimes } from '../view/cluster_view.js';

const recordName = 'settings';
export const settingsKey = clusterRecordPrefix + recordName;

export const activities = ['balancing', 'splits', 'merges', 'evictions', 'policyMoves'] as const;
export type Activity = (typeof activities)[number];

/** The end of a pause that lasts until it is reset. It is the latest time that a Date can hold. */
const foreverMs = 8.64e15;

const pause = (what: string): z.ZodInt => z.int().describe(`pause ${what}: true, false, or a duration such as 30m`);

/** The settings that can change at run time. A pause is stored as the wall time at which it ends. */
const schema = z.object({
  pause: z.object({
    balancing: pause('the balancing of replicas and leaders'),
    splits: pause('automatic splits'),
    merges: pause('automatic merges'),
    evictions: pause('the transfer of leaders away from slow stores'),
    policyMoves: pause('the moves that policies need, but not repairs or drains'),
  }),
  storeDownMs: z
    .int()
    .describe('time without a report after which the replicas of a store are rebuilt elsewhere, in milliseconds'),
  snapshotBytesPerSecond: z
    .int()
    .refine(
      (rate) => rate === 0 || rate >= snapshotBytesPerSecondMin,
      `must be 0 or at least ${snapshotBytesPerSecondMin}`,
    )
    .describe('maximum rate at which each store sends snapshots; 0 leaves it to the configuration of the store'),
  limits: moveLimits,
  shards: shardSizes,
});
const keys = configKeys(schema);

export type SettingValues = z.output<typeof schema>;
type Overrides = Readonly<Record<string, number>>;
const overridesSchema = z.record(z.string(), z.number());

/** The settings of the cluster: the leader's configuration, overridden by the values that were set. */
export class ClusterSettings {
  values: SettingValues;
  readonly #state: () => ClusterState;
  readonly #wallMs: () => number;
  readonly #configured: SettingValues;
  readonly #storeDisconnectMs: number;

  constructor(state: () => ClusterState, wallMs: () => number, config: PlanningSettings & { times: StoreTimes }) {
    const { limits, sizes, times } = config;
    this.#state = state;
    this.#wallMs = wallMs;
    this.#storeDisconnectMs = times.storeDisconnectMs;
    const none = {
      pause: { balancing: 0, splits: 0, merges: 0, evictions: 0, policyMoves: 0 },
      snapshotBytesPerSecond: 0,
    };
    this.#configured = { ...none, storeDownMs: times.storeDownMs, limits, shards: sizes };
    this.values = this.#configured;
    this.reload();
  }

  /** Call it when the entry with settingsKey has changed. */
  reload(): void {
    this.values = this.#merge(this.#overrides()) as SettingValues;
  }

  isPaused(activity: Activity): boolean {
    return this.values.pause[activity] > this.#wallMs();
  }

  list(): ClusterSetting[] {
    const overrides = this.#overrides();
    return keys.map(({ name, path, description }) => ({
      name,
      value: this.#format(name, read(this.values, path)),
      configured: this.#format(name, read(this.#configured, path)),
      changed: name in overrides && (!isPause(name) || read(this.values, path) > this.#wallMs()),
      description,
    }));
  }

  /**
   * Returns the command for a change. An empty value resets its setting.
   * @throws TypedFailure if a name or the resulting settings are invalid
   */
  toCommand(changes: Readonly<Record<string, string>>): PlacementCommand {
    const overrides = new Map<string, unknown>(Object.entries(this.#overrides()));
    for (const [name, text] of Object.entries(changes)) {
      if (!keys.some((key) => key.name === name)) {
        rejectArgument(
          'values',
          'UNKNOWN_SETTING',
          `there is no setting ${name}: see \`skerry cluster settings list\``,
        );
      }
      if (text === '') overrides.delete(name);
      else
        overrides.set(
          name,
          isPause(name) ? this.#parsePause(name, text) : applyUnit(name, parseConfigString('number', text)),
        );
    }
    const record = Object.fromEntries(overrides);
    const problems = this.#findProblems(this.#merge(record));
    if (problems.length > 0) rejectArgument('values', 'INVALID_SETTING', problems.join('; '));
    return setRecord(recordName, record, this.#state().metadata.get(settingsKey)?.version ?? 0);
  }

  #overrides(): Overrides {
    return parseRecord(this.#state().metadata.get(settingsKey), overridesSchema) ?? {};
  }

  #merge(overrides: Readonly<Record<string, unknown>>): unknown {
    const merged: Record<string, unknown> = {};
    for (const { name, path } of keys) {
      let section = merged;
      for (const part of path.slice(0, -1)) section = (section[part] ??= {}) as Record<string, unknown>;
      section[must(path.at(-1), 'a name')] = overrides[name] ?? read(this.#configured, path);
    }
    return merged;
  }

  #findProblems(input: unknown): string[] {
    const { data, error } = schema.safeParse(input, { reportInput: true });
    if (data === undefined) {
      return error.issues.map((issue) => `${snakeCase(issue.path.join('.'))}: ${describeSchemaIssue(issue)}`);
    }
    const problems = findSizeProblems(data.shards);
    if (data.storeDownMs < this.#storeDisconnectMs) {
      problems.push(`store_down_ms: must not be below store_disconnect_ms (${this.#storeDisconnectMs})`);
    }
    return problems;
  }

  #parsePause(name: string, text: string): number {
    if (text === 'true' || text === 'false') return text === 'true' ? foreverMs : 0;
    const durationMs = parseDuration(text);
    if (durationMs !== null) return Math.round(this.#wallMs() + durationMs);
    return rejectArgument('values', 'INVALID_SETTING', `${name}: must be true, false, or a duration such as 30m or 2h`);
  }

  #format(name: string, value: number): string {
    if (!isPause(name)) return String(value);
    if (value <= this.#wallMs()) return 'false';
    return value >= foreverMs ? 'true' : `until ${new Date(value).toISOString().slice(0, 19)}Z`;
  }
}

function isPause(name: string): boolean {
  return name.startsWith('pause.');
}

function read(values: SettingValues, path: readonly string[]): number {
  return path.reduce<unknown>((section, part) => (section as Record<string, unknown>)[part], values) as number;
}
