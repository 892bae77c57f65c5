import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { ConfigError } from '../../src/base/config/config_schema.js';
import { DirectoryInUseError, type DirectoryLock } from '../../src/base/locks/directory_lock.js';
import { silentLogger } from '../../src/base/logger.js';
import type { Runtime } from '../../src/base/runtime.js';
import { loadServerTls, requireName } from '../../src/server/tls_settings.js';
import { EngineError } from '../../src/storage/engine.js';
import { openEngine, selectBinding } from '../../src/storage/open_engine.js';
import { readLostRows } from '../../src/storage/rocksdb/rebuild.js';
import { RaftLogError } from '../../src/consensus/log/log_error.js';
import { NodeDisk } from '../../src/consensus/log/node_disk.js';
import { openRaftLog } from '../../src/consensus/log/raft_log.js';
import type { Dial } from '../../src/net/rpc/channel.js';
import { dialGrpc } from '../../src/net/rpc/grpc_channel.js';
import { parseHostPort } from '../../src/net/transport/port/host_port.js';
import {
  checkOwner,
  loadIdentity,
  lockMemberDirectory,
  type MemberIdentity,
  prepareDataDirectory,
  saveIdentity,
  storagePaths,
  withBinding,
} from '../group/member_directory.js';
import { engineCacheBytes, engineWriteBufferBytes, logSegmentBytes } from '../limits.js';
import { ownAddress, type PlacementConfig, placementConfigProblems } from '../placement_config.js';
import { type MemberStorage, readSurvivor, writeSingleVoterGroup } from './member_storage.js';
import {
  applyPlacementRecovery,
  type PlacementRecoveryPlan,
  planPlacementRecovery,
  type RecoveredGroup,
} from './rebuild_placement.js';
import { PlacementRecoveryError } from './recovery_error.js';
import type { StateMigration } from '../state/apply_rules.js';

export interface RecoverMemberOptions {
  /** The configuration of the stopped member. */
  readonly config: PlacementConfig;
  readonly runtime: Runtime;
  readonly migration: StateMigration;
  /** The addresses of some stores. */
  readonly seeds: readonly string[];
  /** The id of the plan to apply, or null to only create a plan. */
  readonly planId: string | null;
}

/**
 * Runs a placement recovery (rebuild_placement.ts) on the data directory of a stopped member.
 * @throws PlacementRecoveryError, ConfigError, MemberDirectoryError
 */
export async function recoverMember(options: RecoverMemberOptions): Promise<PlacementRecoveryPlan> {
  const { config, runtime, planId } = options;
  const address = validatedAddress(config);
  const tls = loadServerTls(config, 'placement', runtime, silentLogger);
  requireName(tls, address);
  const dial = dialGrpc(runtime, tls?.dialling('store'));
  // A plan alone does not create the directory.
  const lock = planId === null && !existsSync(config.dataDir) ? null : lockForRecovery(config.dataDir);
  try {
    return await recoverLocked(options, address, dial);
  } finally {
    lock?.release();
  }
}

function lockForRecovery(dataDir: string): DirectoryLock {
  try {
    return lockMemberDirectory(dataDir);
  } catch (error) {
    throw explainOpenFailure(dataDir, error);
  }
}

async function recoverLocked(
  options: RecoverMemberOptions,
  address: string,
  dial: Dial,
): Promise<PlacementRecoveryPlan> {
  const { config, runtime, migration, seeds, planId } = options;
  const identity = await loadIdentity(config.dataDir);
  if (identity !== null && config.join.length === 0) checkOwner(config.dataDir, identity, config.memberId);
  const member = { memberId: identity?.memberId ?? config.memberId, address };
  const recover = async (old: MemberStorage | null): Promise<PlacementRecoveryPlan> => {
    const found = old === null ? null : await readSurvivor(old, migration);
    const rebuild = { runtime, migration, dial, seeds, found, member };
    if (planId === null) return planPlacementRecovery(rebuild);
    const group = await applyPlacementRecovery(rebuild, planId);
    await installGroup(options, identity, group);
    return group.plan;
  };
  // The old engine stays open throughout, because only its lock keeps every old member from being started.
  return identity === null ? recover(null) : withStorage(options, identity, (old) => recover(old));
}

/** @throws ConfigError */
function validatedAddress(config: PlacementConfig): string {
  const problems = placementConfigProblems(config);
  if (problems.length > 0) throw new ConfigError(problems);
  const address = ownAddress(config);
  if (parseHostPort(address)?.port) return address;
  throw new ConfigError(['members: this member needs a fixed port, because the stores record its address']);
}

/**
 * Writes the new group beside the old engine and log, and then switches to it by replacing the identity file.
 * An interrupted recovery therefore leaves the old state as it was.
 */
async function installGroup(
  options: RecoverMemberOptions,
  before: MemberIdentity | null,
  { state, memberId, transportId }: RecoveredGroup,
): Promise<void> {
  const { dataDir } = options.config;
  // A directory must have an identity before it has other files.
  if (before === null) await prepareDataDirectory(dataDir, memberId);
  const identity: MemberIdentity = {
    kind: 'placement',
    format: 3,
    memberId,
    transportId,
    joinedClusterId: state.clusterId,
    recoveredGeneration: state.generation,
    directoryId: randomUUID(),
    takesPart: true,
    firstDirectories: [],
  };
  for (const path of Object.values(storagePaths(dataDir, identity))) await rm(path, { recursive: true, force: true });
  const complete = await withStorage(options, identity, async (storage, withEngine) => {
    await writeSingleVoterGroup(storage, state, memberId);
    return withEngine;
  });
  await saveIdentity(dataDir, complete);
}

/** Opens the engine and log that an identity names. `use` also gets the identity with the engine's binding. */
async function withStorage<T>(
  { config, runtime }: RecoverMemberOptions,
  identity: MemberIdentity,
  use: (storage: MemberStorage, identity: MemberIdentity) => Promise<T>,
): Promise<T> {
  const { enginePath, logPath } = storagePaths(config.dataDir, identity);
  let selected = identity;
  const record = (name: Parameters<typeof withBinding>[1]): void => void (selected = withBinding(identity, name));
  const binding = await selectBinding(config.engine, { enginePath, recorded: identity.engineBinding, record });
  // A failed write also rejects the call that made it, which ends the recovery.
  const onFatal = (): void => undefined;
  const sizes = { cacheBytes: engineCacheBytes, writeBufferBytes: engineWriteBufferBytes };
  const explain = (error: unknown): never => {
    throw explainOpenFailure(config.dataDir, error);
  };
  const engine = await openEngine({ binding, ...sizes, path: enginePath, onFatal }, silentLogger).catch(explain);
  try {
    if (readLostRows(enginePath) !== null) explain(new EngineError('corruption', 'its engine lost rows'));
    const logOptions = { disk: new NodeDisk(), directory: logPath, runtime, logger: silentLogger, onFatal };
    const log = await openRaftLog({ ...logOptions, segmentBytes: logSegmentBytes }).catch(explain);
    return await use({ engine, log }, selected).finally(() => log.close());
  } finally {
    await engine.close();
  }
}

function explainOpenFailure(dataDir: string, error: unknown): unknown {
  if (error instanceof DirectoryInUseError || (error instanceof EngineError && error.code === 'locked')) {
    return new PlacementRecoveryError('PLACEMENT_ALIVE', `a placement member is running in ${dataDir}: stop it first`);
  }
  if (!(error instanceof EngineError || error instanceof RaftLogError)) return error;
  const remedy = 'use another surviving member, or an empty data directory';
  return new PlacementRecoveryError('INVALID_TARGET', `cannot open ${dataDir} (${error.message}): ${remedy}`);
}
