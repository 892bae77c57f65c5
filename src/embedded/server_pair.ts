import { randomInt } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { PlacementMember } from '../../placement/group/placement_member.js';
import { loadIdentity } from '../../placement/group/member_directory.js';
import type { PlacementConfig } from '../../placement/placement_config.js';
import { PlacementServer, type PlacementServerOptions } from '../../placement/placement_server.js';
import { readGrowthPhase } from '../../placement/state/growth_phase.js';
import type { StoreConfig } from '../../store/store_config.js';
import { readStoreIdentity } from '../../store/store_directory.js';
import { StoreServer } from '../../store/store_server.js';
import { must } from '../base/assert.js';
import { quoteShellWord } from '../base/shell_word.js';
import { toError } from '../base/thrown.js';
import { storeMigration } from '../migration/shards/index.js';
import { DirectoryFault } from '../model/only_copy.js';
import { DatabaseUnusableError, findPaths, isDatabase } from './layout.js';
import { placementMigration } from '../migration/placement/index.js';
import { markIfOutdated, prepareUpgrade } from '../migration/upgrade/prepare_upgrade.js';
import { adviseOnlyCopy } from './advice.js';

export interface ServerPairOptions extends Omit<
  PlacementServerOptions,
  'config' | 'migration' | 'isSeed' | 'newTransportId'
> {
  readonly root: string;
  readonly placement: PlacementConfig;
  /** The store gets the address of placement once that is bound. */
  readonly store: StoreConfig;
}

/**
 * Says how to serve a directory at the addresses that the other servers of its cluster know. Returns null if
 * there are no other servers.
 * @throws DatabaseUnusableError if the directory has lost its store
 */
export function describeServeCommand(root: string, member: PlacementMember): string | null {
  const { state, options } = member;
  const storePath = findPaths(root).store;
  const ownId = readStoreIdentity(storePath)?.directoryId;
  const stores = state.stores.withoutTombstones();
  const isSoleMember = member.members().every(({ memberId }) => memberId === options.memberId);
  if (isSoleMember && stores.every((store) => store.directoryId === ownId)) return null;
  if (isSoleMember && stores.length === 1 && ownId === undefined) {
    throw new DatabaseUnusableError('DIRECTORY_UNUSABLE', `the data in ${storePath} is missing: restore a backup`);
  }
  const own = stores.find((store) => store.directoryId === ownId);
  const flags = Object.entries({
    address: state.members.get(options.memberId)?.address,
    'store-address': own?.address,
    labels: own?.labels.map(({ key, value }) => `${key}=${value}`).join(','),
  }).flatMap(([name, value = '']) => (value === '' ? [] : [`--${name}`, quoteShellWord(value)]));
  return `\`skerry serve ${[quoteShellWord(root), ...flags].join(' ')}\`, with --certificates or --insecure as before`;
}

/** A store that has lost its engine would create an empty one, and wait for other stores to fill it. */
function checkEngine(enginePath: string, hasShards: boolean): void {
  // During a rebuild the database is briefly under another name.
  if (hasShards && ![enginePath, `${enginePath}.new`].some((path) => existsSync(join(path, 'CURRENT'))))
    throw new DirectoryFault('damaged', `${join(enginePath, 'CURRENT')} is missing`);
}

/** The placement member and the store of one directory. The caller holds the lock of that directory. */
export class ServerPair {
  readonly placement: PlacementServer;
  readonly #options: ServerPairOptions;
  #store: StoreServer | null = null;
  #member: PlacementMember | null = null;
  #hasMetMembers = false;
  #isClosed = false;

  /** @throws ConfigError */
  constructor(given: ServerPairOptions) {
    const options = (this.#options = {
      ...given,
      fatal: (error: Error) => given.fatal(this.#advise(error)),
      isOnlyCopy: () => this.#isOnlyCopy(),
      checkState: (member: PlacementMember) => {
        this.#member = member;
        given.checkState?.(member);
      },
    });
    // Many such clusters begin with the same member list, from which the id would otherwise be derived.
    const newTransportId = randomInt(1, 2 ** 48);
    const logger = options.logger.child({ server: 'placement' });
    this.placement = new PlacementServer({
      ...options,
      logger,
      config: options.placement,
      isSeed: true,
      newTransportId,
      // The lock of an embedded database already proves that its servers are stopped.
      migration: placementMigration,
      prepareUpgrade: options.isEmbedded === true ? markIfOutdated : prepareUpgrade,
    });
  }

  /** It is available after start(). */
  get store(): StoreServer {
    return must(this.#store, 'the started store');
  }

  /** If it fails, call close(). @throws DatabaseUnusableError, and the errors of both servers */
  async start(): Promise<void> {
    try {
      await this.#startBoth();
    } catch (error) {
      throw this.#advise(toError(error));
    }
  }

  /** Until placement has its state, only the member's identity shows whether the cluster has grown. */
  #isOnlyCopy(): boolean {
    return this.#member === null
      ? !this.#hasMetMembers
      : this.#member.state.stores.withoutTombstones().length <= 1 || readGrowthPhase(this.#member.state) === 'single';
  }

  #advise(error: Error): Error {
    return this.#isOnlyCopy() ? adviseOnlyCopy(error, this.#options.root) : error;
  }

  async #startBoth(): Promise<void> {
    const options = this.#options;
    const { root, store } = options;
    if (!isDatabase(root) && (readStoreIdentity(store.dataDir)?.storeId ?? 0) !== 0) {
      const remedy = `restore a backup, or run \`skerry store salvage ${quoteShellWord(root)} --to BACKUP\``;
      throw new DatabaseUnusableError('DIRECTORY_UNUSABLE', `${options.placement.dataDir} is missing: ${remedy}`);
    }
    this.#hasMetMembers = ((await loadIdentity(options.placement.dataDir))?.firstDirectories.length ?? 0) > 0;
    await this.placement.start();
    if (this.#isClosed) return;
    if (this.#isOnlyCopy()) checkEngine(join(store.dataDir, 'engine'), (this.#member?.state.keyspaces.size ?? 0) > 0);
    const config = { ...store, placement: [this.placement.address] };
    const logger = options.logger.child({ server: 'store' });
    this.#store = new StoreServer({ ...options, logger, config, migration: storeMigration });
    await this.#store.start();
  }

  isDiskStalled(): boolean {
    return this.#store?.isDiskStalled() === true;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#store?.close();
    await this.placement.close();
  }
}
