import type { Logger } from '../../src/base/logger.js';
import { loadAddon } from '../../src/storage/accelerator/addon.js';
import { EngineError } from '../../src/storage/engine.js';
import { frugalMappedBytes, frugalSpareBytes } from '../../src/storage/limits.js';
import { bindingNames, loadBinding, usesMusl } from '../../src/storage/rocksdb/load_binding.js';
import { StoreDirectoryError } from '../directory_errors.js';
import type { StoreConfig } from '../store_config.js';
import { readStoreIdentity } from '../store_directory.js';

/**
 * By default, glibc keeps freed buffers of up to 32 MiB in a heap for each thread, which adds up to hundreds
 * of MiB. The accelerator changes that once a store nears its budget (process_memory.ts). Without it, only
 * variables that glibc reads at the start of the process can. A parent therefore passes them to such a store,
 * and a store that lacks them executes itself again, with the same process id.
 */

export type Environment = Readonly<Record<string, string | undefined>>;

const frugalVariables = {
  MALLOC_MMAP_THRESHOLD_: String(frugalMappedBytes),
  MALLOC_TRIM_THRESHOLD_: String(frugalSpareBytes),
};

/** The settings that decide whether a store gets the accelerator. An absent one has its default. */
interface EngineChoice {
  readonly engine?: Pick<StoreConfig['engine'], 'kind' | 'binding' | 'accelerator'>;
  readonly dataDir?: string;
}

/** Returns the variables that a store needs in addition to `environment`. The user's own values win. */
export async function findAllocatorVariables(
  choice: EngineChoice,
  environment: Environment,
): Promise<Record<string, string>> {
  const isConfigured =
    environment['MALLOC_MMAP_THRESHOLD_'] !== undefined ||
    environment['GLIBC_TUNABLES']?.includes('glibc.malloc.mmap_threshold') === true;
  if (isConfigured || process.platform !== 'linux' || usesMusl()) return {};
  if (!(await runsWithoutAccelerator(choice))) return {};
  return Object.fromEntries(Object.entries(frugalVariables).filter(([name]) => environment[name] === undefined));
}

/** Predicts selectBinding() and selectAccelerator(), which run only once the directory is locked. */
async function runsWithoutAccelerator({ engine, dataDir }: EngineChoice): Promise<boolean> {
  if (engine?.accelerator === false || engine?.kind === 'rocksdb-dev' || engine?.binding === 'harper') return true;
  try {
    if (dataDir !== undefined && readStoreIdentity(dataDir)?.engineBinding === 'harper') return true;
    if ((await loadBinding(bindingNames)).name !== 'nxtedition') return true;
  } catch (error) {
    // Such a store does not run at all, and its start reports why.
    if (error instanceof EngineError || error instanceof StoreDirectoryError) return false;
    throw error;
  }
  return typeof loadAddon() === 'string';
}

/** The parts of `process` with which a store executes itself again. */
export interface RestartableProcess {
  readonly execPath: string;
  readonly execArgv: readonly string[];
  readonly argv: readonly string[];
  readonly env: Environment;
  /** Defined if the parent has opened an IPC channel. */
  readonly connected?: boolean;
  /** Not defined on all platforms. It does not return. */
  readonly execve?: ((file: string, args: string[], env: Record<string, string>) => void) | undefined;
}

/** Executes the process again if its store needs other variables. The store must not have started. */
export async function restartWithFrugalAllocator(
  choice: EngineChoice,
  logger: Logger,
  own: RestartableProcess = process,
): Promise<void> {
  const variables = await findAllocatorVariables(choice, own.env);
  if (Object.keys(variables).length === 0) return;
  const reason = findRestartObstacle(own);
  if (reason === null) {
    const inherited = Object.entries(own.env).filter((entry): entry is [string, string] => entry[1] !== undefined);
    const args = [own.execPath, ...own.execArgv, ...own.argv.slice(1)];
    own.execve?.(own.execPath, args, { ...Object.fromEntries(inherited), ...variables });
    return;
  }
  const settings = Object.entries(variables).map(([name, value]) => `${name}=${value}`);
  const remedy = `set ${settings.join(' and ')} in its environment`;
  logger.warn({ reason }, `without the accelerator, the store may exceed its memory: ${remedy}`);
}

function findRestartObstacle({ execve, connected, execArgv, argv, env }: RestartableProcess): string | null {
  if (execve === undefined) return 'Node.js on this platform cannot execute the store again';
  if (connected !== undefined) return 'executing the store again would close the IPC channel to its parent';
  // The pipe of a process substitution, for example, can be read only once.
  const settings = Object.entries(env).flatMap(([name, value = '']) => (name.startsWith('SKERRY_') ? value : []));
  const descriptorPath = /\/dev\/stdin|\/dev\/fd\/|\/proc\/self\/fd\//;
  const readsDescriptor = [...execArgv, ...argv, ...settings].some((text) => descriptorPath.test(text));
  return readsDescriptor ? 'the store reads a setting from a file descriptor, which it could not read again' : null;
}
