/** The thread in which the owner of a directory runs its servers. owner.ts starts it. */
import { parentPort, workerData } from 'node:worker_threads';
import type { PlacementMember } from '../../placement/group/placement_member.js';
import { placementConfigSchema } from '../../placement/placement_config.js';
import { storeConfigSchema } from '../../store/store_config.js';
import { must } from '../base/assert.js';
import { DirectoryInUseError } from '../base/locks/directory_lock.js';
import { silentLogger } from '../base/logger.js';
import { libraryRuntime } from '../base/node_runtime.js';
import { sleep } from '../base/runtime.js';
import { errorMessage, hasCode } from '../base/thrown.js';
import { PlacementService } from '../gen/skerry/v1/placement.js';
import { EngineError } from '../storage/engine.js';
import { RaftLogError } from '../consensus/log/log_error.js';
import { createIdleRuntime } from './idle_runtime.js';
import { DatabaseUnusableError, embeddedAddresses, findPaths, identifyDirectory, replacedError } from './layout.js';
import { directoryCheckMs, serverLockWaitMs, storeSizes, takeoverRetryMs } from './limits.js';
import type { Outlook, OwnerSettings, ThreadReport } from './owner.js';
import { describeServeCommand, ServerPair } from './server_pair.js';
import { createSocketNetwork } from './sockets/socket_network.js';
import { isShortage } from './shortage.js';
import { startThreadedCalls } from './threaded_calls.js';

const port = must(parentPort, 'the thread has a parent');
const { root, socketDirectory, directoryId } = workerData as OwnerSettings;
const paths = findPaths(root);
const runtime = createIdleRuntime(libraryRuntime());
const fileCalls = startThreadedCalls(fail);
let isServing = false;

/** Ends this thread at once, so that nothing more is acknowledged. The application keeps running. */
function fail(error: unknown): never {
  const { reason, message } = classify(error);
  const stack = error instanceof Error ? (error.stack ?? '') : '';
  port.postMessage({ kind: 'failed', reason, message, stack, outlook: judgeOutlook(error) } satisfies ThreadReport);
  process.exit(1);
}

function judgeOutlook(error: unknown): Outlook {
  // The error is classified by its message, because the application's thread receives nothing else.
  if (isShortage(classify(error))) return 'passing';
  if (error instanceof DatabaseUnusableError) return error.cause instanceof EngineError ? 'doubtful' : 'final';
  return isServing || isLocked(error) ? 'final' : 'doubtful';
}

function classify(error: unknown): DatabaseUnusableError {
  if (error instanceof DatabaseUnusableError) return error;
  if (hasCode(error, 'ENOENT') && identifyDirectory(paths.run) !== directoryId) return replacedError(root);
  const message = errorMessage(error instanceof RaftLogError ? (error.cause ?? error) : error);
  if (isServing) {
    const remedy = 'remove the cause, and open it again';
    return new DatabaseUnusableError('DATABASE_FAILED', `the database in ${root} has stopped (${message}): ${remedy}`);
  }
  if (isLocked(error)) {
    const remedy = 'if a server of a cluster runs there, use connect() instead of open()';
    return new DatabaseUnusableError('DIRECTORY_IN_USE', `${message}; ${remedy}`);
  }
  if (!(error instanceof EngineError) || error.code !== 'unsupported')
    return new DatabaseUnusableError('DIRECTORY_UNUSABLE', `cannot open ${root}: ${message}`);
  const remedy = 'open() never uses the development engine. On this system, use connect() with a cluster.';
  return new DatabaseUnusableError('ENGINE_UNSUPPORTED', `${message} ${remedy}`);
}

function isLocked(error: unknown): boolean {
  return error instanceof DirectoryInUseError || (error instanceof EngineError && error.code === 'locked');
}

/** Rejects a directory whose cluster has other servers, which may have newer data. */
function checkAlone(member: PlacementMember): void {
  const command = describeServeCommand(root, member);
  if (command === null) return;
  const addresses = member.state.members.all().map(({ address }) => `'${address}'`);
  const remedy = `run ${command}, and call connect({ placement: [${addresses.join(', ')}] })`;
  throw new DatabaseUnusableError('JOINED_CLUSTER', `${root} has joined a cluster: ${remedy} instead of open()`);
}

function createServers(): ServerPair {
  const onRequest = (path: string): void => {
    if (path !== PlacementService.storeSession.path) runtime.wake();
  };
  return new ServerPair({
    root,
    runtime,
    network: createSocketNetwork(socketDirectory, { runtime, onRequest }),
    fileCalls,
    isEmbedded: true,
    isIdle: runtime.isIdle,
    logger: silentLogger,
    fatal: fail,
    removed: () => fail(new Error('its placement member was removed')),
    checkState: checkAlone,
    placement: placementConfigSchema.parse({
      dataDir: paths.placement,
      memberId: 1,
      members: [`1=${embeddedAddresses.placement}`],
      // A scrub compares replicas, and there is only one.
      scrub: { schedule: '' },
    }),
    store: storeConfigSchema.parse({
      dataDir: paths.store,
      address: embeddedAddresses.store,
      placement: [embeddedAddresses.placement],
      diskReserveBytes: storeSizes.diskReserveBytes,
      raft: { segmentBytes: storeSizes.logSegmentBytes, cacheBytes: storeSizes.logCacheBytes },
      engine: { cacheBytes: storeSizes.blockCacheBytes, valueCacheBytes: storeSizes.valueCacheBytes },
    }),
  });
}

async function startServers(): Promise<ServerPair> {
  const untilMs = runtime.nowMs() + serverLockWaitMs;
  for (;;) {
    const servers = createServers();
    try {
      await servers.start();
      return servers;
    } catch (error) {
      await servers.close();
      if (!isLocked(error) || runtime.nowMs() >= untilMs) fail(error);
    }
    await sleep(runtime, takeoverRetryMs);
  }
}

// These handlers belong to this thread, and do not affect the application.
process.on('uncaughtException', fail);
process.on('unhandledRejection', fail);
// The servers write by path, so they would damage a new database that has taken this one's place.
runtime.every(directoryCheckMs, () => {
  if (identifyDirectory(paths.run) !== directoryId) fail(replacedError(root));
});
const servers = await startServers();
isServing = true;
port.postMessage({ kind: 'ready' } satisfies ThreadReport);
port.once('message', () => void servers.close().then(() => process.exit(0)));
