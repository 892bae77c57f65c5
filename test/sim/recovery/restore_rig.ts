import { syncBuiltinESMExports } from 'node:module';
import zlib from 'node:zlib';
import { applyPlacementRecovery, planPlacementRecovery } from '../../../placement/rebuild/rebuild_placement.js';
import { must } from '../../../src/base/assert.js';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { AdminClient, type ConnectOptions, MetaClient, SkerryError } from '../../../src/client/index.js';
import { parseFields } from '../../../src/model/backup_report.js';
import type { Storage } from '../../../src/testing/machines/machine.js';
import { VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import type { BackupCluster } from '../../../src/tools/backup/backup_cluster.js';
import type { BackupTarget } from '../../../src/tools/backup/backup_target.js';
import { createBackup } from '../../../src/tools/backup/create_backup.js';
import { restoreKeyspace } from '../../../src/tools/backup/restore_backup.js';
import { removeMarkers, reserveNames } from '../../../src/tools/backup/restore_claim.js';
import { planBackup, type RestorePlan } from '../../../src/tools/backup/restore_plan.js';
import { fullBackup, listEntries, memoryTarget, plainRestore } from '../../tools/backup/support/backup_rig.js';
import { RecoveryCluster } from './recovery_cluster.js';
import { placementMigration } from '../../../src/migration/placement/index.js';

// Virtual time would race with the thread pool, so this process compresses synchronously.
for (const name of ['brotliCompress', 'brotliDecompress'] as const) {
  const run = zlib[`${name}Sync`];
  const inline = (input: Buffer, ...rest: unknown[]): void =>
    (rest.at(-1) as (error: null, output: Buffer) => void)(null, run(input));
  Object.assign(zlib, { [name]: inline });
}
syncBuiltinESMExports();

class Killed extends Error {}

export interface RunOptions {
  /** The run is killed at this step. Each of its calls has one step before it is sent, and one after its result. */
  readonly killedAt?: number;
}

export interface RunResult {
  /** What placement had acknowledged when the run ended. */
  readonly reached: 'nothing' | 'reserved' | 'complete';
  readonly wasKilled: boolean;
}

/** Returns the reason or the code of a typed error. */
export function toReason(error: unknown): string {
  if (!(error instanceof SkerryError)) throw error;
  const { reason } = error.details;
  return typeof reason === 'string' ? reason : error.code;
}

/** A simulated cluster with a backup of two shards, whose restores can be killed at any step. */
export class RestoreRig {
  readonly cluster: RecoveryCluster;
  readonly #target = memoryTarget();
  #plan: RestorePlan | null = null;
  #entries = '';
  #clients = 0;

  private constructor(cluster: RecoveryCluster) {
    this.cluster = cluster;
  }

  /** The keyspaces are on stores 1 to 3 at first, so that store 4 can be away. */
  static async start(seed: number): Promise<RestoreRig> {
    const rig = new RestoreRig(await RecoveryCluster.start(seed, 4, ['m']));
    await rig.use(async (saved) => {
      const client = await saved.connect('default');
      for (const key of ['a', 'z']) await client.set(key, key);
      rig.#entries = (await listEntries(client)).join();
      client.close();
      rig.#plan = planBackup(await createBackup(saved, rig.#target, fullBackup), 'default');
    });
    return rig;
  }

  /** Runs `work` with new clients. */
  use<T>(work: (clients: BackupCluster) => Promise<T>): Promise<T> {
    const { clock, net, placement } = this.cluster;
    const runtime = new VirtualRuntime(clock, ++this.#clients);
    const dial = net.rpc.dial(`tool-${this.#clients}`, runtime);
    const connection: ConnectOptions = { placement: [placement.name], runtime, dial };
    const run = async (): Promise<T> => {
      const [admin, meta] = [await AdminClient.connect(connection), await MetaClient.connect(connection)];
      const connect: BackupCluster['connect'] = (keyspace, options) =>
        KeyspaceClient.connect({ ...connection, ...options, keyspace, pinKeyspace: true });
      try {
        return await work({ admin, meta, runtime, connect });
      } finally {
        admin.close();
        meta.close();
      }
    };
    return this.cluster.run(run());
  }

  /** Returns what an application finds: `complete`, `incomplete`, or the reason why it cannot open the keyspace. */
  open(name: string): Promise<string> {
    return this.use(async (clients) => {
      const client = await clients.connect(name);
      const entries = await listEntries(client).finally(() => client.close());
      return entries.join() === this.#entries ? 'complete' : 'incomplete';
    }).catch(toReason);
  }

  /** Restores the backup as `skerry backup restore` does. */
  async restore(name: string, { killedAt = Infinity }: RunOptions = {}): Promise<RunResult> {
    let steps = 0;
    let reached: RunResult['reached'] = 'nothing';
    const step = async <T>(call: () => Promise<T>): Promise<T> => {
      if (++steps >= killedAt) throw new Killed();
      const result = await call();
      if (++steps >= killedAt) throw new Killed();
      return result;
    };
    const target: BackupTarget = { ...this.#target, get: (file) => step(() => this.#target.get(file)) };
    try {
      await this.use(async (clients) => {
        const { admin, meta } = clients;
        const [create, drop] = [admin.createKeyspace.bind(admin), admin.dropKeyspace.bind(admin)];
        Object.assign(admin, {
          createKeyspace: (one: string, options: object) => step(() => create(one, options)),
          dropKeyspace: (one: string) => step(() => drop(one)),
        });
        const set: BackupCluster['meta']['set'] = (key, value, options) =>
          step(async () => {
            const marker = parseFields(Buffer.from(value));
            const version = await meta.set(key, value, options);
            reached = marker['isComplete'] === true ? 'complete' : 'reserved';
            return version;
          });
        const remove: BackupCluster['meta']['delete'] = (key, options) => step(() => meta.delete(key, options));
        const tool = {
          ...clients,
          meta: { get: meta.get.bind(meta), list: meta.list.bind(meta), set, delete: remove },
        };
        await reserveNames(tool, [name]);
        await restoreKeyspace(tool, target, must(this.#plan, 'a backup'), { ...plainRestore, name });
        await removeMarkers(tool, [name]);
      });
      return { reached, wasKilled: false };
    } catch (error) {
      if (!(error instanceof Killed)) throw error;
      return { reached, wasKilled: true };
    }
  }

  /** Rebuilds placement from the stores, and from `survivor` if that is an image of its disk. */
  async rebuildPlacement(survivor: Storage | null): Promise<void> {
    const { placement, net, stores } = this.cluster;
    placement.loseDisk();
    if (survivor !== null) placement.restoreStorage(survivor);
    net.healAll();
    placement.recovery = {
      run: async (runtime, found) => {
        const member = { memberId: placement.memberId, address: placement.name };
        // Store 4 is asked first, because it may have the oldest catalog.
        const seeds = stores.map(({ name }) => name).reverse();
        const options = {
          runtime,
          migration: placementMigration,
          dial: net.rpc.dial(placement.name, runtime),
          seeds,
          found,
          member,
        };
        return applyPlacementRecovery(options, (await planPlacementRecovery(options)).planId);
      },
      done: () => undefined,
    };
    await this.cluster.boot(placement);
    await this.cluster.clock.advance(5_000);
  }
}
