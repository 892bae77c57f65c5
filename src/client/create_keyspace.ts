import { type Runtime, sleep } from '../base/runtime.js';
import { type Keyspace, KeyspaceState } from '../gen/skerry/v1/meta.js';
import { SkerryError, type SkerryErrorCode } from './errors.js';
import { keyspaceCheckMs } from './limits.js';

/** The calls to placement that creating a keyspace needs. */
export interface KeyspaceCalls {
  /** Asks for the policy of a keyspace with this name. It takes no right that creating one does not. */
  policy(): Promise<unknown>;
  /** Asks for the keyspace, once. @throws SkerryError */
  create(): Promise<Keyspace>;
  list(): Promise<readonly Keyspace[]>;
}

export interface KeyspaceShape {
  readonly name: string;
  readonly partitioning: Keyspace['partitioning'];
  /** 0: the default; so for `shards`. */
  readonly replicaCount: number;
  readonly shards: number;
  /** Resolve only when every shard has a leader. */
  readonly wait: boolean;
}

/**
 * Creates a keyspace, even if the connection breaks while placement creates its thousands of shards.
 * Placement continues, and this function checks how far it is.
 *
 *     create ──answered──▶ done
 *       │ broke off: fate not known
 *       ▼
 *     look ──there and, if that is waited for, ready──▶ done
 *       ▲ ├──there, being made──▶ look again
 *       │ └──not there──▶ create once more ──ALREADY_EXISTS: planned, and not listed yet──▶ look again
 *
 * After an attempt with an unknown outcome, a keyspace with the requested shape counts as this caller's. One
 * that was there before never does: whoever restores a backup would overwrite it.
 * @throws SkerryError the error that answered the first attempt; ALREADY_EXISTS for a keyspace of another
 * shape; UNDETERMINED at the deadline.
 */
export async function createKeyspace(
  calls: KeyspaceCalls,
  shape: KeyspaceShape,
  runtime: Runtime,
  deadlineMs: number,
): Promise<Keyspace> {
  // Placement refuses this, unless the keyspace was dropped just now.
  if (await exists(calls)) return calls.create();
  let unknown: SkerryError;
  try {
    return await calls.create();
  } catch (error) {
    if (!brokeOff(error)) throw error;
    unknown = error;
  }
  while (runtime.nowMs() < deadlineMs) {
    const found = await findOrCreate(calls, shape.name);
    if (found !== null && !isAsWished(found, shape)) {
      throw new SkerryError(
        'ALREADY_EXISTS',
        `keyspace ${JSON.stringify(shape.name)} already exists with different settings`,
      );
    }
    if (found !== null && (!shape.wait || found.state === KeyspaceState.READY)) return found;
    await sleep(runtime, keyspaceCheckMs);
  }
  throw unknown;
}

async function exists(calls: KeyspaceCalls): Promise<boolean> {
  try {
    await calls.policy();
    return true;
  } catch (error) {
    // Who may not ask may not create either, and hears of it then.
    const codes: readonly SkerryErrorCode[] = ['KEYSPACE_NOT_FOUND', 'PERMISSION_DENIED'];
    if (error instanceof SkerryError && codes.includes(error.code)) return false;
    throw error;
  }
}

/** Null: not known yet, or an earlier attempt is still being planned: the name is taken, but not listed. */
async function findOrCreate(calls: KeyspaceCalls, wanted: string): Promise<Keyspace | null> {
  try {
    return (await calls.list()).find(({ name }) => name === wanted) ?? (await calls.create());
  } catch (error) {
    if (brokeOff(error) || (error instanceof SkerryError && error.code === 'ALREADY_EXISTS')) return null;
    throw error;
  }
}

/** Nothing is known, or no member could be asked: the next look tells. */
function brokeOff(error: unknown): error is SkerryError {
  return error instanceof SkerryError && (error.code === 'UNDETERMINED' || error.code === 'PLACEMENT_UNAVAILABLE');
}

function isAsWished(found: Keyspace, { partitioning, replicaCount, shards }: KeyspaceShape): boolean {
  const sameReplicas = replicaCount === 0 || found.replicaCount === replicaCount;
  const sameShards = shards === 0 || found.initialShards === shards;
  return found.partitioning === partitioning && sameReplicas && sameShards;
}
