import t, { type Test } from 'tap';
import type { BackupCluster } from '../../../src/tools/backup/backup_cluster.js';
import { BackupError, type BackupTarget } from '../../../src/tools/backup/backup_target.js';
import { createBackup } from '../../../src/tools/backup/create_backup.js';
import { restoreSilenceMs } from '../../../src/tools/backup/limits.js';
import { chunkName, keyspaceChunks, type NamedManifest, readManifests } from '../../../src/tools/backup/manifest.js';
import { openTarget } from '../../../src/tools/backup/open_target.js';
import { restoreKeyspace } from '../../../src/tools/backup/restore_backup.js';
import { planBackup, planPointInTime, type RestorePlan } from '../../../src/tools/backup/restore_plan.js';
import { SegmentWriter } from '../../../src/tools/backup/segment_writer.js';
import { isChunkIntact } from '../../../src/tools/backup/stored_chunks.js';
import { verifyArchive, verifyBackup } from '../../../src/tools/backup/verify_backup.js';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import type { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import type { TestCluster } from '../../../src/testing/index.js';
import { readKnob } from '../../cluster/support.js';
import { firstSeed } from '../../support/seeds.js';
import { isolateAws } from './support/aws_environment.js';
import { clusterFor, fullBackup, listEntries, plainRestore } from './support/backup_rig.js';
import { noS3Server, startS3Server } from './support/s3_server.js';
import { testDirectory } from '../../support/test_directory.js';

/*
 * Two clusters share a location, and a seed chooses a sequence of writes, backups with retention, archiving,
 * drops, restores, kills and damaged files. The model remembers what each keyspace held at each backup and at
 * each archived revision. Every backup that verifies must restore exactly, no keyspace may lose its newest
 * restorable backup, and the files of other programs must stay. SEED selects another sequence, and STEPS its length.
 */

isolateAws(t);

const foreignFiles = [
  'chunks/logs/a.gz',
  chunkName('f'.repeat(64)),
  'backups/notes.json',
  'archive/old/segments/a.json',
];
const names = ['orders', 'users'];
const killed = new Error('killed');

interface ModelKeyspace {
  readonly name: string;
  readonly client: KeyspaceClient;
  writer: SegmentWriter | null;
}

interface Site {
  readonly cluster: TestCluster;
  readonly saved: BackupCluster;
  readonly keyspaces: Map<string, ModelKeyspace>;
}

const idOf = (clusterId: number, keyspaceId = 0): string => `${clusterId}-${keyspaceId}`;

class Model {
  readonly counts = new Map<string, number>();
  readonly #t: Test;
  readonly #prng: Prng;
  readonly #target: BackupTarget;
  readonly #sites: readonly Site[];
  /** The entries of each keyspace of a backup, by `BACKUP KEYSPACE`. */
  readonly #backedUp = new Map<string, string[]>();
  /** The last archived state of each keyspace, by idOf(). */
  readonly #archived = new Map<string, { readonly revision: number; readonly entries: string[] }>();
  #restores = 0;

  constructor(t: Test, prng: Prng, target: BackupTarget, sites: readonly Site[]) {
    [this.#t, this.#prng, this.#target, this.#sites] = [t, prng, target, sites];
  }

  async step(): Promise<void> {
    const site = this.#pick(this.#sites);
    const name = this.#pick(names);
    await this.#write(site, name);
    const action = this.#pick([
      'backUp',
      'backUp',
      'backUp',
      'kill',
      'archive',
      'archive',
      'drop',
      'damage',
      'restore',
    ] as const);
    this.#count(action);
    if (action === 'backUp' || action === 'kill') await this.#backUp(site, name, action === 'kill');
    else if (action === 'archive') await this.#archive(site);
    else if (action === 'drop') await this.#drop(site, name);
    else if (action === 'damage') await this.#damage();
    else await this.restore((await this.list()).filter(() => this.#prng.chance(0.3)));
  }

  list(): Promise<NamedManifest[]> {
    return readManifests(this.#target, () => this.#count('damaged manifest'));
  }

  /** A backup that verifies must restore exactly, and so must the end of its archive. */
  async restore(backups: readonly NamedManifest[]): Promise<void> {
    for (const backup of backups) {
      if ((await verifyBackup(this.#target, backup.manifest, () => undefined)).problems.length > 0) continue;
      const hasArchive = (await verifyArchive(this.#target, backup)).problems.length === 0;
      for (const { name, consistent } of backup.manifest.keyspaces) {
        const what = `${backup.name} ${name}`;
        this.#t.strictSame(await this.#restorePlan(planBackup(backup, name)), this.#backedUp.get(what), what);
        const archived = this.#archived.get(idOf(backup.manifest.clusterId, consistent?.keyspaceId));
        if (!hasArchive || archived === undefined || archived.revision < must(consistent, 'a cut').cut.revision)
          continue;
        const plan = await planPointInTime(this.#target, [backup], name, 'latest', String);
        // A removed last segment shortens the archive, and nothing can detect that.
        if (plan.revision !== archived.revision) continue;
        this.#count('archive restored');
        this.#t.strictSame(await this.#restorePlan(plan), archived.entries, `the archive after ${what}`);
      }
    }
  }

  async #restorePlan(plan: RestorePlan): Promise<string[]> {
    const { saved } = this.#pick(this.#sites);
    const log = (text: string): void => {
      if (text.startsWith('waiting')) setImmediate(() => void this.#advance(restoreSilenceMs));
    };
    const options = { ...plainRestore, log, name: `restored-${++this.#restores}` };
    if (this.#prng.chance(0.2)) await restoreKeyspace(saved, this.#dying(2), plan, options).catch(ignoreKill);
    await restoreKeyspace(saved, this.#target, plan, options);
    const client = await saved.connect(options.name);
    const entries = await listEntries(client).finally(() => client.close());
    await saved.admin.dropKeyspace(options.name);
    this.#count('restored');
    return entries;
  }

  async #write({ saved, keyspaces }: Site, name: string): Promise<void> {
    if (!keyspaces.has(name)) {
      await saved.admin.createKeyspace(name, { replicas: 1, splitKeys: ['c'], wait: true });
      const client = await saved.connect(name);
      this.#t.teardown(() => client.close());
      await client.history.setRetention(86_400_000);
      keyspaces.set(name, { name, client, writer: null });
    }
    const { client } = must(keyspaces.get(name), name);
    if (this.#prng.chance(0.2)) await client.deleteRange({ prefix: this.#pick(['a', 'd']) });
    await client.set(`${this.#pick(['a', 'd'])}${this.#prng.int(0, 5)}`, String(this.#prng.nextU32()));
  }

  async #backUp({ saved, keyspaces }: Site, name: string, isKilled: boolean): Promise<void> {
    const earlier = new Set((await this.list()).map((backup) => backup.name));
    const restorable = await this.#listRestorable();
    const chance = (share: number): boolean => this.#prng.chance(share);
    const retention = { keep: this.#pick([undefined, 1, 1, 2]), keepWithinMs: chance(0.2) ? 100_000 : undefined };
    const options = { ...fullBackup, ...retention, incremental: chance(0.7), keyspaces: chance(0.5) ? [name] : [] };
    await createBackup(saved, isKilled ? this.#dying(30) : this.#target, options).catch(ignoreKill);
    // The checkpoint of a killed backup blocks the next one for a minute.
    if (isKilled) await this.#advance(61_000);
    const created = (await this.list()).filter((backup) => !earlier.has(backup.name));
    if (!isKilled) this.#t.equal(created.length, 1);
    for (const { name: backup, manifest } of created) {
      this.#t.strictSame(
        (await verifyBackup(this.#target, manifest, () => undefined)).problems,
        [],
        `${backup} is intact`,
      );
      for (const one of manifest.keyspaces) {
        const keyspace = must(keyspaces.get(one.name), one.name);
        const { keyspaceId, cut } = must(one.consistent, 'a cut');
        this.#backedUp.set(`${backup} ${one.name}`, await listEntries(keyspace.client));
        keyspace.writer ??= new SegmentWriter(
          this.#target,
          { clusterId: manifest.clusterId, keyspaceId },
          saved.runtime,
          cut,
        );
      }
    }
    const after = await this.#listRestorable();
    const lost = [...restorable].filter(([id, newest]) => (after.get(id) ?? '') < newest);
    this.#t.strictSame(lost, [], 'every keyspace keeps its newest restorable backup');
  }

  /** Returns the name of the newest backup with an intact copy of each keyspace, by idOf(). */
  async #listRestorable(): Promise<Map<string, string>> {
    const newest = new Map<string, string>();
    for (const { name, manifest } of await this.list()) {
      for (const keyspace of manifest.keyspaces) {
        const checks = [...keyspaceChunks(keyspace)].map(({ sha256 }) => isChunkIntact(this.#target, sha256));
        if (!(await Promise.all(checks)).includes(false))
          newest.set(idOf(manifest.clusterId, keyspace.consistent?.keyspaceId), name);
      }
    }
    return newest;
  }

  async #archive({ keyspaces }: Site): Promise<void> {
    for (const { client, writer } of keyspaces.values()) {
      if (writer === null) continue;
      await writer.catchUp(client.history);
      const state = { revision: writer.position.revision, entries: await listEntries(client) };
      this.#archived.set(idOf(client.clusterId, client.keyspaceId), state);
    }
  }

  async #drop({ saved, keyspaces }: Site, name: string): Promise<void> {
    keyspaces.get(name)?.client.close();
    keyspaces.delete(name);
    await saved.admin.dropKeyspace(name);
  }

  async #damage(): Promise<void> {
    const all = await this.#target.list(this.#pick(['chunks', 'chunks', 'backups', 'archive']));
    const files = all.filter((name) => !foreignFiles.includes(name));
    if (files.length === 0) return;
    const name = this.#pick(files);
    const content = Buffer.from(must(await this.#target.get(name), name));
    const at = this.#prng.int(0, Math.max(0, content.length - 1));
    const kind = this.#pick(['remove', 'truncate', 'flip']);
    if (kind === 'remove') await this.#target.remove(name);
    else
      await this.#target.put(
        name,
        kind === 'truncate'
          ? content.subarray(0, at)
          : (content.map((byte, i) => (i === at ? byte ^ 0x40 : byte)) as Buffer),
      );
  }

  /** Returns the location as a process sees it that is killed at a random one of its next accesses. */
  #dying(accessesMax: number): BackupTarget {
    let left = this.#prng.int(0, accessesMax);
    const access = <T>(work: () => Promise<T>): Promise<T> => (left-- > 0 ? work() : Promise.reject(killed));
    const target = this.#target;
    return {
      put: (name, content) => access(() => target.put(name, content)),
      get: (name) => access(() => target.get(name)),
      list: (folder) => access(() => target.list(folder)),
      remove: (name) => access(() => target.remove(name)),
    };
  }

  async #advance(ms: number): Promise<void> {
    await Promise.all(this.#sites.map(({ cluster }) => cluster.advance(ms)));
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#prng.int(0, choices.length - 1)] as T;
  }

  #count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }
}

function ignoreKill(error: unknown): void {
  if (error !== killed && !(error instanceof BackupError && error.cause === killed)) throw error;
}

async function run(t: Test, target: BackupTarget, seed: number, steps: number): Promise<void> {
  for (const name of foreignFiles) await target.put(name, Buffer.from(name));
  const sites: Site[] = [];
  while (sites.length < 2) {
    const site = await clusterFor(t);
    await site.saved.admin.dropKeyspace('default');
    sites.push({ ...site, keyspaces: new Map() });
  }
  const model = new Model(t, new Prng(seed), target, sites);
  for (let step = 0; step < steps && t.passing(); step++) await model.step();
  await model.restore(await model.list());
  for (const name of foreignFiles) t.equal(String(await target.get(name)), name);
  const missed = ['kill', 'drop', 'damage', 'restored', 'archive restored'].filter((what) => !model.counts.has(what));
  t.strictSame(missed, [], JSON.stringify([...model.counts]));
}

const steps = readKnob('STEPS', 80);

t.test('on a directory', (t) => run(t, openTarget(testDirectory(t), {}), firstSeed, steps));

t.test('on S3', { skip: noS3Server }, async (t) => {
  const { environment } = await startS3Server(t);
  await run(t, openTarget('s3://bucket/skerry', environment), firstSeed + 1, steps / 2);
});
