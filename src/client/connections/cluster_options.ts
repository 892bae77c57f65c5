import { libraryRuntime } from '../../base/node_runtime.js';
import type { Runtime } from '../../base/runtime.js';
import { placementMembersMax } from '../../base/limits.js';
import { validateTimeoutMs, validateToken } from '../arguments.js';
import { invalidArgument } from '../errors.js';
import { timeoutMsDefault } from '../limits.js';
import { createDial, type DialOptions } from './dialling.js';
import { PlacementClient, type PlacementOptions } from './placement_client.js';

/** What every client takes. */
export interface ClusterOptions extends DialOptions {
  /** Placement members as host:port, in a list or with commas. One that answers names the others. */
  readonly placement: readonly string[] | string;
  /** Says who asks, in a cluster that wants to know: see `skerry token create`. */
  readonly token?: string | undefined;
  /** Members of any other cluster are passed over. Default: the first member that answers decides. */
  readonly clusterId?: number | undefined;
  /** The time of a call that names none; default 10 s. */
  readonly timeoutMs?: number | undefined;
  /** Clock, timers and randomness; for tests. */
  readonly runtime?: Runtime | undefined;
}

/** Checks the options and adds the defaults. @throws SkerryError INVALID_ARGUMENT */
export function checkedOptions(options: ClusterOptions): PlacementOptions & { readonly timeoutMs: number } {
  const { runtime = libraryRuntime(), timeoutMs = timeoutMsDefault } = options;
  return {
    addresses: addressesOf(options.placement),
    runtime,
    dial: createDial(options, runtime),
    token: validateToken(options.token),
    clusterId: options.clusterId,
    timeoutMs: validateTimeoutMs(timeoutMs),
  };
}

function addressesOf(placement: ClusterOptions['placement'] | undefined): string[] {
  const parts = typeof placement === 'string' ? placement.split(',') : (placement ?? []);
  const addresses = parts.map((p) => p.trim()).filter((p) => p !== '');
  if (addresses.length === 0) {
    throw invalidArgument(
      'placement',
      'EMPTY',
      'placement is empty: specify the address of a member, such as 127.0.0.1:4000',
    );
  }
  if (addresses.length > placementMembersMax) {
    throw invalidArgument('placement', 'TOO_MANY', `at most ${placementMembersMax} placement members are allowed`);
  }
  for (const address of addresses) {
    const port = Number(/^(?:[^\s:/]+|\[[0-9a-fA-F:.]+\]):(\d{1,5})$/.exec(address)?.[1] ?? 0);
    if (port < 1 || port > 65_535) {
      throw invalidArgument('placement', 'NOT_AN_ADDRESS', `"${address}" is not host:port, as in 127.0.0.1:4000`);
    }
  }
  return addresses;
}

/** For a client that calls placement alone. */
export interface PlacementConnection {
  readonly placement: PlacementClient;
  readonly runtime: Runtime;
  readonly timeoutMs: number;
}

/** @throws SkerryError PLACEMENT_UNAVAILABLE, FAILED_PRECONDITION (not bootstrapped), INVALID_ARGUMENT */
export async function connectToPlacement(options: ClusterOptions): Promise<PlacementConnection> {
  const checked = checkedOptions(options);
  const { runtime, timeoutMs } = checked;
  return { placement: await PlacementClient.connect(checked, runtime.nowMs() + timeoutMs), runtime, timeoutMs };
}
