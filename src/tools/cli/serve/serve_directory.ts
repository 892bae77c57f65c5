import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { z } from 'zod';
import { MemberDirectoryError } from '../../../../placement/group/member_directory.js';
import type { PlacementMember } from '../../../../placement/group/placement_member.js';
import { placementConfigSchema } from '../../../../placement/placement_config.js';
import { StoreDirectoryError } from '../../../../store/directory_errors.js';
import { restartWithFrugalAllocator } from '../../../../store/memory/allocator.js';
import { PlacementRejection } from '../../../../store/placement/registration.js';
import { storeConfigProblems, storeConfigSchema } from '../../../../store/store_config.js';
import { readStoreIdentity } from '../../../../store/store_directory.js';
import { ConfigError } from '../../../base/config/config_schema.js';
import { exitCodes } from '../../../base/config/exit_codes.js';
import { type DirectoryLock, lockStoreDirectory } from '../../../base/locks/directory_lock.js';
import type { Logger } from '../../../base/logger.js';
import { checkUser, DatabaseUnusableError, findPaths, isDatabase, prepareLayout } from '../../../embedded/layout.js';
import { describeServeCommand, ServerPair } from '../../../embedded/server_pair.js';
import { machineLabelKey } from '../../../model/store_labels.js';
import { type OwnProcess, runServer, type Server } from '../../../server/run_server.js';
import { tcpNetwork } from '../../../server/tcp_network.js';
import { serverSettings } from '../../../server/tls_settings.js';
import { certificatePaths, revokedPath } from '../../certificates/certificates.js';

export interface ServeFlags {
  readonly address: string;
  readonly isDefaultAddress?: boolean;
  readonly storeAddress?: string;
  readonly labels?: string;
  readonly certificates?: string;
  readonly insecure?: boolean;
  readonly acceptRestore?: string;
  readonly logLevel?: string;
  readonly exitOnStdinEnd?: boolean;
}

const storePort = 4100;
const usageErrors = [DatabaseUnusableError, MemberDirectoryError, StoreDirectoryError, PlacementRejection];

/** Runs the servers with the ready line, signals and exit codes of `skerry-store`. */
export function serveDirectory(directory: string, flags: ServeFlags): Promise<void> {
  return runServer(
    {
      name: 'skerry-serve',
      description: 'The servers of an embedded database',
      schema: z.object({ logLevel: serverSettings.logLevel }),
      create: async (own) => {
        const served = new ServedDirectory(resolve(directory), flags, own);
        await restartWithFrugalAllocator({ dataDir: findPaths(resolve(directory)).store }, own.logger);
        return served;
      },
      ready: (served) => served.ready(),
      chooseExitCode: (error) => (usageErrors.some((type) => error instanceof type) ? exitCodes.usage : null),
    },
    [
      ...(flags.logLevel === undefined ? [] : ['--log-level', flags.logLevel]),
      ...(flags.exitOnStdinEnd === true ? ['--exit-on-stdin-end'] : []),
    ],
  );
}

class ServedDirectory implements Server {
  readonly #root: string;
  readonly #address: string;
  readonly #servers: ServerPair;
  readonly #logger: Logger;
  #isNew = false;
  #lock: DirectoryLock | null = null;

  /** @throws ConfigError */
  constructor(root: string, flags: ServeFlags, { logger, fatal, stop }: OwnProcess<unknown>) {
    const { address, insecure, acceptRestore } = flags;
    const paths = findPaths(root);
    const placement = parseConfig(placementConfigSchema, {
      ...{ dataDir: paths.placement, memberId: 1, members: [`1=${address}`], insecure, acceptRestore },
      tls: findCertificates(flags, 'placement'),
    });
    const store = parseConfig(storeConfigSchema, {
      ...{ dataDir: paths.store, placement: [address], insecure, acceptRestore },
      address: flags.storeAddress ?? address.replace(/\d+$/, (port) => (port === '0' ? port : String(storePort))),
      labels: parseLabels(flags.labels),
      tls: findCertificates(flags, 'store'),
    });
    const problems = storeConfigProblems(store);
    if (problems.length > 0) throw new ConfigError(problems);
    const removed = (): void => stop(`the placement member was removed; run skerry-store on ${paths.store} instead`);
    // The other servers cannot reach the default address, and placement policies depend on the labels.
    const checkState = (member: PlacementMember): void => {
      const losesAddress = flags.isDefaultAddress === true && member.state.members.get(1)?.address !== address;
      const losesLabels = flags.labels === undefined && hasRecordedLabels(paths.store, member);
      if (!losesAddress && !losesLabels) return;
      const command = describeServeCommand(root, member);
      if (command === null) return;
      const difference = losesAddress ? 'at another address' : 'with labels';
      throw new DatabaseUnusableError('JOINED_CLUSTER', `${root} has joined a cluster ${difference}: run ${command}`);
    };
    this.#root = root;
    this.#logger = logger;
    this.#address = address;
    this.#servers = new ServerPair({ root, network: tcpNetwork, logger, fatal, removed, checkState, placement, store });
  }

  async start(): Promise<void> {
    prepareLayout(this.#root);
    checkUser(this.#root);
    this.#lock = lockStoreDirectory(this.#root);
    const { served } = findPaths(this.#root);
    writeFileSync(served, this.#address);
    this.#isNew = !isDatabase(this.#root);
    await this.#servers.start();
    if (this.#isNew)
      this.#logger.warn(
        {},
        `created a new, empty database in ${this.#root}: if you expected data there, check the path`,
      );
    // The configured port may have been 0.
    writeFileSync(served, this.#servers.placement.address);
  }

  ready(): object {
    const { placement, store } = this.#servers;
    return { placement: placement.address, dashboard: placement.dashboardUrl, ...store.ready(), created: this.#isNew };
  }

  isDiskStalled(): boolean {
    return this.#servers.isDiskStalled();
  }

  async close(): Promise<void> {
    await this.#servers.close();
    if (this.#lock !== null) rmSync(findPaths(this.#root).served, { force: true });
    this.#lock?.release();
  }
}

function parseConfig<Config>(schema: z.ZodType<Config>, values: object): Config {
  const parsed = schema.safeParse(values);
  if (parsed.success) return parsed.data;
  throw new ConfigError(parsed.error.issues.map(({ path, message }) => `${path.join('.')}: ${message}`));
}

/** The store adds the label of its machine by itself. */
function hasRecordedLabels(storePath: string, { state }: PlacementMember): boolean {
  const ownId = readStoreIdentity(storePath)?.directoryId;
  const own = state.stores.withoutTombstones().find(({ directoryId }) => directoryId === ownId);
  return own?.labels.some(({ key }) => key !== machineLabelKey) === true;
}

function parseLabels(text = ''): Record<string, string> {
  const pairs = text === '' ? [] : text.split(',').map((pair) => pair.split('='));
  return Object.fromEntries(pairs.map(([key = '', ...value]) => [key.trim(), value.join('=').trim()]));
}

function findCertificates({ certificates }: ServeFlags, role: 'placement' | 'store'): object {
  if (certificates === undefined) return {};
  const revoked = existsSync(revokedPath(certificates)) ? revokedPath(certificates) : undefined;
  return { ...certificatePaths(certificates, role), ca: certificatePaths(certificates, 'ca').cert, revoked };
}
