import { hostname } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { ConfigError } from '../../src/base/config/config_schema.js';
import {
  type DirectoryLock,
  findDirectoryHolder,
  lockSupervisorDirectory,
} from '../../src/base/locks/directory_lock.js';
import { nodeRuntime } from '../../src/base/node_runtime.js';
import { makePrivateDirectory } from '../../src/base/private_path.js';
import { hostLabelKey } from '../../src/model/store_labels.js';
import type { OwnProcess } from '../../src/server/run_server.js';
import { loadServerTls, requireName } from '../../src/server/tls_settings.js';
import { orphanWaitMsMax, pollMs } from '../limits.js';
import { type StoreConfig, storeConfigProblems } from '../store_config.js';
import { isNewDirectory } from '../store_directory.js';
import { measureMachine } from './machine_resources.js';
import { type PlannedProcess, planProcesses } from './process_plan.js';
import { moveSingleStore } from './single_store.js';
import { SupervisedStore } from './supervised_store.js';
import { findAllocatorVariables } from '../memory/allocator.js';
import { describeExcessBudget } from '../memory/available_memory.js';

/** The variable that marks a supervised store. Its value is the store's index. */
const indexVariable = 'SKERRY_SUPERVISED_INDEX';

/** A store could not start. It has written the cause to the standard error. */
export class StoreStartError extends Error {
  override readonly name = 'StoreStartError';
  readonly exitCode: number;

  constructor(dataDir: string, exitCode: number) {
    super(`the store in ${dataDir} could not start; its own message has the cause`);
    this.exitCode = exitCode;
  }
}

/** If a supervisor started this process, returns the store's view of it. Otherwise returns null. */
export function asSupervisedStore(own: OwnProcess<StoreConfig>): OwnProcess<StoreConfig> | null {
  const index = process.env[indexVariable];
  if (index === undefined) return null;
  const labels = { [hostLabelKey]: hostname(), ...own.config.labels };
  return { ...own, config: { ...own.config, labels }, logger: own.logger.child({ process: Number(index) }) };
}

/**
 * Runs several stores on one machine, because a store is one event loop (`skerry-store --processes`). Each is
 * an ordinary store process with the supervisor's arguments, followed by the flags of its plan. The
 * supervisor is not on the path of any request.
 */
export class Supervisor {
  readonly #own: OwnProcess<StoreConfig>;
  readonly #argv: readonly string[];
  #plans: readonly PlannedProcess[];
  readonly #stores: SupervisedStore[] = [];
  #ready: readonly object[] = [];
  #lock: DirectoryLock | null = null;
  #closing: Promise<void> | null = null;

  /** @throws ConfigError */
  constructor(own: OwnProcess<StoreConfig>, argv: readonly string[]) {
    const { config, logger } = own;
    // The stores check these too, but `--check` starts none, and each of them would repeat the message.
    const problems = storeConfigProblems(config);
    if (problems.length > 0) throw new ConfigError(problems);
    requireName(loadServerTls(config, 'store', nodeRuntime(), logger), config.advertiseAddress ?? config.address);
    this.#own = own;
    this.#argv = argv;
    const machine = measureMachine();
    // Each store sees only its share of the budget.
    const excess = describeExcessBudget(config.memoryBytes, machine);
    if (excess !== null) logger.warn({}, excess);
    this.#plans = planProcesses(config, own.explicitSettings, machine);
  }

  /** The fields of the first store, for tools that expect a single one, and the list of all that started. */
  ready(): object {
    return { ...this.#ready[0], event: 'ready', pid: undefined, stores: this.#ready };
  }

  /**
   * Resolves when every store is serving or has failed once. A store that has served before may fail without
   * stopping the others, for example with a corrupt directory. A new one that fails is misconfigured.
   * @throws DirectoryInUseError, StoreStartError
   */
  async start(): Promise<void> {
    const { config, logger } = this.#own;
    makePrivateDirectory(config.dataDir);
    this.#lock = lockSupervisorDirectory(config.dataDir);
    try {
      await this.#adoptSingleStore();
      const outcomes = await Promise.all(this.#plans.map((plan) => this.#startStore(plan)));
      const [first] = outcomes;
      this.#ready = outcomes.filter((outcome) => !(outcome instanceof StoreStartError));
      if (this.#ready.length === 0 && first instanceof StoreStartError) throw first;
    } catch (error) {
      // Stores that are stopped during their start fail, which is not an error of the supervisor.
      const wasStopped = this.#closing !== null;
      await this.close();
      if (!wasStopped) throw error;
      return;
    }
    logger.info({ stores: this.#ready.length, planned: this.#plans.length }, 'the stores are serving');
  }

  /** Stops all stores concurrently, which is safe because they share no shard. It is idempotent. */
  close(): Promise<void> {
    return (this.#closing ??= this.#closeAll());
  }

  async #closeAll(): Promise<void> {
    await Promise.all(this.#stores.map((store) => store.stop()));
    this.#lock?.release();
  }

  async #adoptSingleStore(): Promise<void> {
    const { config, logger, explicitSettings } = this.#own;
    const { dataDir } = config;
    await this.#waitForOrphan(dataDir);
    const obstacle = moveSingleStore(dataDir);
    if (obstacle !== null) {
      const remedy = 'stop the supervisor, and move identity, raftlog, engine and staging into process-0';
      logger.warn({ dataDir, obstacle }, `the directory of store 0 contains the other stores: ${remedy}`);
    }
    this.#plans = planProcesses(config, explicitSettings, measureMachine());
  }

  /** A store of a killed supervisor may still be shutting down. */
  async #waitForOrphan(dataDir: string): Promise<void> {
    const untilMs = performance.now() + orphanWaitMsMax;
    while (findDirectoryHolder(dataDir) !== null && performance.now() < untilMs) await sleep(pollMs);
    if (this.#closing !== null) throw new Error('the supervisor is stopping');
  }

  /** Returns the store's ready fields, or its failure if the other stores may run without it. */
  async #startStore({ index, dataDir, isSurplus, settings }: PlannedProcess): Promise<object> {
    const logger = this.#own.logger.child({ process: index });
    if (isSurplus) {
      const remedy = 'to retire it, drain it, stop the supervisor and delete its directory';
      logger.warn({ dataDir }, `a store beyond the configured number of processes keeps running: ${remedy}`);
    }
    const allocator = await findAllocatorVariables({ engine: this.#own.config.engine, dataDir }, process.env);
    await this.#waitForOrphan(dataDir);
    const isNew = isNewDirectory(dataDir);
    const flags = Object.entries(settings).map(([name, value]) => `--${name.replace(/[._]/g, '-')}=${value}`);
    const store = new SupervisedStore({
      args: [...process.execArgv, process.argv[1] ?? '', ...this.#argv, ...flags, '--exit-on-stdin-end'],
      environment: { ...process.env, ...allocator, [indexVariable]: String(index), SKERRY_READY_FILE: undefined },
      logger,
    });
    this.#stores.push(store);
    const outcome = await store.start();
    if ('ready' in outcome) return outcome.ready;
    const failure = new StoreStartError(dataDir, outcome.exitCode);
    if (isNew) throw failure;
    return failure;
  }
}
