import { must } from '../../../../src/base/assert.js';
import { Prng } from '../../../../src/base/prng.js';
import { isMirrorRejection } from '../../../../src/client/core/history/mirror_access.js';
import { SkerryError } from '../../../../src/client/index.js';
import { isStandby, isWritable } from '../../../../src/model/mirror_state.js';
import { type MirrorRecord, MirrorRole } from '../../../../src/gen/skerry/v1/mirror.js';
import type { VirtualClock } from '../../../../src/testing/simulated/virtual_runtime.js';
import { runMirror } from '../../../../src/tools/mirror/mirror.js';
import { forcePromotion, type Promotion, switchOver } from '../../../../src/tools/mirror/promote.js';
import { resetStandby } from '../../../../src/tools/mirror/standby.js';
import { classifyLineage, describePromotion } from '../../../../src/tools/mirror/statements.js';
import { killAt, type Tamper } from './mirror_rig.js';
import { keyspace, ModelSite } from './model_sites.js';
import { SimClock } from '../../../sim/sim_clock.js';

/**
 * Runs commands on three clusters, and checks what they claim. Every write has a key of its own, and the
 * model knows when it was acknowledged, and when each site was rolled back or reset.
 */

export type Step =
  | readonly ['write' | 'stop' | 'snapshot' | 'rollback', site: number]
  | readonly ['mirror' | 'reset', site: number, source: number]
  | readonly ['switch', site: number, source: number, interruptAt?: number]
  | readonly ['force', site: number, interruptAt?: number]
  | readonly ['wait', ms: number];

export class FalseClaim extends Error {}

export class MirrorModel {
  /** How often each kind of claim was checked. */
  readonly checked = new Map<string, number>();
  readonly steps: Step[] = [];
  readonly sites: readonly ModelSite[];
  readonly clock: VirtualClock;
  readonly #acknowledgedAtMs = new Map<string, number>();
  /** When a site's history was last replaced. Earlier claims of its standbys were about the former one. */
  readonly #replacedAtMs = new Map<ModelSite, number>();
  readonly #rolledBack = new Set<ModelSite>();
  readonly #mirrors = new Map<ModelSite, { readonly stopping: AbortController; readonly ended: Promise<void> }>();
  readonly #failures: unknown[] = [];
  readonly #plant: Tamper | undefined;

  private constructor(clock: VirtualClock, sites: readonly ModelSite[], plant: Tamper | undefined) {
    this.clock = clock;
    this.sites = sites;
    this.#plant = plant;
  }

  /** `plant` changes the mirrors' clients of their sources, to make them claim too much. */
  static async start(seed: number, plant?: Tamper): Promise<MirrorModel> {
    const clock = new SimClock();
    const sites: ModelSite[] = [];
    for (const number of [0, 1, 2]) sites.push(await ModelSite.start(clock, 3 * seed + number));
    await clock.advance(2_000);
    for (const site of sites) site.takeSnapshot();
    return new MirrorModel(clock, sites, plant);
  }

  async run(...steps: readonly Step[]): Promise<void> {
    for (const step of steps) {
      this.steps.push(step);
      if (step[0] === 'wait') await this.clock.advance(step[1]);
      else await this.clock.resolve(this.#perform(step), 600_000);
      for (const site of this.sites) await this.clock.resolve(this.#checkStatus(site));
      if (this.#failures.length > 0) throw this.#failures[0];
    }
  }

  /** Most commands name the peer that an operator would, and the others a random one. */
  async runRandom(seed: number, count: number): Promise<void> {
    const prng = new Prng(seed);
    const below = (limit: number): number => prng.nextU32() % limit;
    await this.run(['mirror', 1, 0], ['wait', 1_500], ['mirror', 2, below(2)], ['wait', 1_500]);
    while (this.steps.length < count) {
      const at = below(3);
      const { record } = await this.clock.resolve(this.#site(at).state());
      const peer = this.#peerOf(record);
      const other = peer === undefined || below(5) === 0 ? (at + 1 + below(2)) % 3 : this.sites.indexOf(peer);
      const writes = [0, 1, 2].map((site): Step => ['write', site]);
      const choices: readonly (readonly Step[])[] = [
        writes,
        [...writes, ['wait', below(2_500)]],
        [['snapshot', at], ...writes, ['wait', below(1_500)]],
        [
          ['mirror', at, other],
          ['wait', below(7_000)],
        ],
        [['mirror', at, other], ...writes, ['wait', below(2_500)]],
        [['stop', at]],
        [['switch', at, other], ...writes],
        [['switch', at, other], ...writes, ['wait', below(2_500)]],
        [['switch', at, other, 1 + below(9)], ...writes, ['wait', below(2_500)]],
        [['force', at, below(2) === 0 ? Infinity : 1 + below(3)]],
        [
          ['reset', at, other],
          ['mirror', at, other],
          ['wait', below(2_500)],
        ],
        [['rollback', at], ...writes, ['wait', below(4_000)]],
      ];
      await this.run(...must(choices[below(choices.length)], 'a choice'));
    }
  }

  async stop(): Promise<void> {
    for (const site of this.sites) await this.clock.resolve(this.#stopMirror(site));
    for (const site of this.sites) site.stop();
  }

  async #perform(step: Exclude<Step, readonly ['wait', number]>): Promise<void> {
    const site = this.#site(step[1]);
    switch (step[0]) {
      case 'write':
        await this.#write(site);
        return;
      case 'stop':
        return this.#stopMirror(site);
      case 'snapshot':
        site.takeSnapshot();
        return;
      case 'rollback':
        await this.#stopMirror(site);
        this.#rolledBack.add(site);
        await site.rollBack();
        return void this.#replacedAtMs.set(site, site.runtime.wallMs());
      case 'mirror':
        return this.#startMirror(site, this.#site(step[2]));
      case 'reset': {
        const source = this.#site(step[2]);
        await this.#stopMirror(site);
        const reset = resetStandby(site.options(source), () => undefined);
        await reset.then(
          () => this.#replacedAtMs.set(site, site.runtime.wallMs()),
          (error: unknown) => this.#checkFailure(error, site, source),
        );
        return;
      }
      case 'switch': {
        const source = this.#site(step[2]);
        return this.#promote(switchOver(site.options(source, killAt(step[3] ?? Infinity))), site, source);
      }
      case 'force':
        return this.#promote(forcePromotion(site.options(site, killAt(step[2] ?? Infinity)), true), site, site);
    }
  }

  /** Writes to both shards, and returns how many accepted that. */
  async #write(site: ModelSite): Promise<number> {
    const before = this.#acknowledgedAtMs.size;
    await site.with(async (client) => {
      for (const key of [`a${before}`, `z${before}`]) {
        try {
          await client.set(key, 'v');
          this.#acknowledgedAtMs.set(key, site.runtime.wallMs());
        } catch (error) {
          if (!isMirrorRejection(error)) throw error;
        }
      }
    });
    return this.#acknowledgedAtMs.size - before;
  }

  async #startMirror(site: ModelSite, source: ModelSite): Promise<void> {
    await this.#stopMirror(site);
    const stopping = new AbortController();
    const findSourceClusterId = (): Promise<number> => Promise.resolve(source.cluster.admin.clusterId);
    const options = { ...site.options(source, undefined, this.#plant), findSourceClusterId, signal: stopping.signal };
    const ended = runMirror(options).catch((error: unknown) => {
      if (!(error instanceof SkerryError)) this.#failures.push(error);
    });
    this.#mirrors.set(site, { stopping, ended });
  }

  async #stopMirror(site: ModelSite): Promise<void> {
    this.#mirrors.get(site)?.stopping.abort();
    await this.#mirrors.get(site)?.ended;
  }

  async #promote(command: Promise<Promotion>, site: ModelSite, source: ModelSite): Promise<void> {
    const promotion = await command.catch((error: unknown) => this.#checkFailure(error, site, source));
    if (promotion === undefined) return;
    const text = describePromotion(promotion, keyspace).join('\n');
    const missingFrom = /from (\S+) on may be missing/.exec(text)?.[1];
    if (missingFrom !== undefined) await this.#checkComplete('loss', site, promotion, Date.parse(missingFrom));
    if (text.includes('no write was lost')) {
      // A promotion that was interrupted may have opened some shards for writes already.
      const isMirrored = (key: string): boolean =>
        (this.#acknowledgedAtMs.get(key) ?? 0) <= promotion.promotedAt / 1000;
      const [ours, theirs] = [(await this.#keys(site))?.filter(isMirrored), await this.#keys(source)];
      this.#claim('no write was lost', ours?.join() === theirs?.join(), `[${String(ours)}] and [${String(theirs)}]`);
    }
    if (site !== source) this.#claim('the source is read-only', (await this.#write(source)) === 0);
    this.#claim('it accepts writes', (await this.#write(site)) === 2);
  }

  async #checkFailure(error: unknown, site: ModelSite, source: ModelSite): Promise<undefined> {
    if (error instanceof Error && error.message === 'killed') return;
    if (!(error instanceof SkerryError) || error.code !== 'FAILED_PRECONDITION') throw error;
    if (error.message.includes('both accept writes'))
      this.#claim(
        'both accept writes',
        isWritable((await site.state()).record) && isWritable((await source.state()).record),
      );
  }

  async #checkStatus(site: ModelSite): Promise<void> {
    const { record } = await site.state();
    const peer = this.#peerOf(record);
    if (record?.role !== MirrorRole.STANDBY || peer === undefined) return;
    await this.#checkComplete('lag', site, record, record.completeAtMs);
    if (classifyLineage(record) === 'forked') this.#claim('forked', this.#rolledBack.has(peer));
    else if (record.completeAtMs > (this.#replacedAtMs.get(peer) ?? Infinity)) {
      const [ours, theirs] = [await this.#keys(site), await this.#keys(peer)];
      const extra = ours?.filter((key) => theirs?.includes(key) === false) ?? [];
      this.#claim('it follows the history of its source', extra.length === 0, `only it has ${extra.join()}`);
    }
  }

  /** The site must have every write before the time, of its source and of all keyspaces that this follows. */
  async #checkComplete(kind: string, site: ModelSite, record: MirrorRecord, timeMs: number): Promise<void> {
    const ours = await this.#keys(site);
    const seen = new Set([site]);
    for (let source = this.#peerOf(record); ours !== null && source !== undefined && !seen.has(source);) {
      if (timeMs <= (this.#replacedAtMs.get(source) ?? 0)) return;
      const isOwed = (key: string): boolean => (this.#acknowledgedAtMs.get(key) ?? Infinity) < timeMs;
      const missing = (await this.#keys(source))?.filter((key) => isOwed(key) && !ours.includes(key)) ?? [];
      this.#claim(seen.size === 1 ? kind : `${kind} of a chain`, missing.length === 0, `it lacks ${missing.join()}`);
      seen.add(source);
      const { record: next } = await source.state();
      source = isStandby(next) || next?.isHandedOver === true ? this.#peerOf(next) : undefined;
    }
  }

  /** Returns null while the keyspace is being copied. */
  #keys(site: ModelSite): Promise<string[] | null> {
    return site.with(async (client) => {
      const keys: string[] = [];
      try {
        for await (const { key } of client.scan({ keysOnly: true })) keys.push(key.toString());
      } catch (error) {
        if (isMirrorRejection(error)) return null;
        throw error;
      }
      return keys;
    });
  }

  #claim(kind: string, isTrue: boolean, details = ''): void {
    this.checked.set(kind, (this.checked.get(kind) ?? 0) + 1);
    if (!isTrue) throw new FalseClaim(`false claim "${kind}": ${details} after ${JSON.stringify(this.steps)}`);
  }

  #site(at: number): ModelSite {
    return must(this.sites[at], 'a site');
  }

  #peerOf(record: MirrorRecord | undefined): ModelSite | undefined {
    return this.sites.find(({ cluster }) => cluster.admin.clusterId === record?.peer?.clusterId);
  }
}
