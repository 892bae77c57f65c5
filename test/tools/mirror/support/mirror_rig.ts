import type { Test } from 'tap';
import type { MirrorState } from '../../../../src/client/core/history/mirror_access.js';
import type { KeyspaceClient } from '../../../../src/client/core/keyspace_client.js';
import type { ClientMutation, CreateKeyspaceOptions, Kv } from '../../../../src/client/index.js';
import { MirrorRole } from '../../../../src/gen/skerry/v1/mirror.js';
import type { TestCluster } from '../../../../src/testing/index.js';
import type { BackupCluster } from '../../../../src/tools/backup/backup_cluster.js';
import { type MirrorOptions, runMirror } from '../../../../src/tools/mirror/mirror.js';
import type { SwitchoverOptions } from '../../../../src/tools/mirror/promote.js';
import { inspect } from '../../../../src/tools/mirror/standby.js';
import { eventually } from '../../../cluster/support.js';
import { clusterFor, listEntries } from '../../backup/support/backup_rig.js';

export const retainMs = 3_600_000;

/** An in-process cluster with the clients that a mirror needs. */
export interface Site {
  readonly cluster: TestCluster;
  readonly saved: BackupCluster;
}

/** Starts two clusters with one store each. */
export async function startSites(t: Test): Promise<readonly [Site, Site]> {
  return [await clusterFor(t), await clusterFor(t)];
}

export interface RunningMirror {
  readonly logs: string[];
  /** Settles when the mirror has ended. */
  readonly ended: Promise<void>;
  stop(): Promise<void>;
}

/** Changes a client before the mirror gets it, to inject a fault. */
export type Tamper = (client: KeyspaceClient) => void;

let keyspaces = 0;

/** A source keyspace and the standby of the same name. */
export class Pair {
  readonly source: Site;
  readonly standby: Site;
  readonly name: string;
  readonly #t: Test;

  constructor(t: Test, source: Site, standby: Site, name: string) {
    this.#t = t;
    this.source = source;
    this.standby = standby;
    this.name = name;
  }

  /** Creates a source keyspace with a history, by default with three shards. */
  static async create(
    t: Test,
    [source, standby]: readonly [Site, Site],
    shape: CreateKeyspaceOptions = { splitKeys: ['h', 'p'] },
    name = `keyspace-${++keyspaces}`,
  ): Promise<Pair> {
    const pair = new Pair(t, source, standby, name);
    await source.saved.admin.createKeyspace(name, { ...shape, replicas: 1, wait: true });
    await pair.with(source, (client) => client.history.setRetention(retainMs));
    return pair;
  }

  get reversed(): Pair {
    return new Pair(this.#t, this.standby, this.source, this.name);
  }

  options(tamper: Tamper = () => undefined): SwitchoverOptions {
    const { source, standby, name } = this;
    const connect = async ({ saved }: Site, keyspace: string): Promise<KeyspaceClient> => {
      const client = await saved.connect(keyspace);
      tamper(client);
      return client;
    };
    return {
      cluster: { ...standby.saved, connect: (keyspace) => connect(standby, keyspace) },
      name,
      log: () => undefined,
      sourceName: name,
      connectSource: () => connect(source, name),
      readSourcePolicy: () => source.saved.admin.getKeyspacePolicy(name),
      sourceMeta: source.saved.meta,
    };
  }

  start(options: Partial<MirrorOptions> = {}, tamper?: Tamper): RunningMirror {
    const stopping = new AbortController();
    const logs: string[] = [];
    const log = (text: string): void => void logs.push(text);
    const findSourceClusterId = (): Promise<number> => Promise.resolve(this.source.saved.admin.clusterId);
    const own = { replicas: 1, log, findSourceClusterId, signal: stopping.signal };
    const ended = runMirror({ ...this.options(tamper), ...own, ...options });
    // A test that expects a failure awaits `ended` later.
    const settled = Promise.allSettled([ended]);
    this.#t.teardown(async () => {
      stopping.abort();
      await settled;
    });
    return { logs, ended, stop: () => (stopping.abort(), ended) };
  }

  /** Runs a mirror until the standby has caught up. */
  async sync(): Promise<string[]> {
    const mirror = this.start();
    await Promise.race([this.caughtUp(), mirror.ended]);
    await mirror.stop();
    return mirror.logs;
  }

  async connect(site: Site): Promise<Kv> {
    const kv = await site.cluster.connect({ keyspace: this.name });
    this.#t.teardown(() => kv.close());
    return kv;
  }

  async with<T>({ saved }: Site, use: (client: KeyspaceClient) => Promise<T>): Promise<T> {
    const client = await saved.connect(this.name);
    return use(client).finally(() => client.close());
  }

  state(site = this.standby): Promise<MirrorState> {
    return this.with(site, inspect);
  }

  entries(site: Site): Promise<string[]> {
    return this.with(site, listEntries);
  }

  /** Resolves when the standby is readable and has every write that the source has acknowledged. */
  async caughtUp(): Promise<void> {
    const revision = await this.with(this.source, (client) => client.history.closeRevision());
    await eventually('the standby has caught up', async () => {
      if (!(await this.standby.saved.admin.listKeyspaces()).some(({ name }) => name === this.name)) return null;
      const { record, isUniform } = await this.state();
      return record?.role === MirrorRole.STANDBY && isUniform && record.cursor >= revision ? true : null;
    });
  }

  /** Advances the time of both clusters. */
  async advance(ms: number): Promise<void> {
    await Promise.all([this.source.cluster.advance(ms), this.standby.cluster.advance(ms)]);
  }
}

export function logged({ logs }: RunningMirror, pattern: RegExp): Promise<string> {
  return eventually(`the mirror logs ${pattern.source}`, () => logs.find((text) => pattern.test(text)) ?? null);
}

export function withReason(reason: string): { readonly details: { readonly reason: string } } {
  return { details: { reason } };
}

/** Returns mutations that set the keys from `${prefix}0` on. */
export function sets(prefix: string, count: number): ClientMutation[] {
  return Array.from({ length: count }, (_, at) => ({ type: 'set', key: `${prefix}${at}`, value: 'v' }));
}

/** Kills the caller at its nth command to either cluster, after that has reached only the first shard. */
export function killAt(nth: number): Tamper {
  let commands = 0;
  return ({ mirror }) => {
    const command = mirror.command.bind(mirror);
    mirror.command = async (change, options, span) => {
      if (span !== undefined || ++commands < nth) return command(change, options, span);
      await command(change, options, { startKey: Buffer.alloc(0), endKey: Buffer.from('b') });
      throw new Error('killed');
    };
  };
}
