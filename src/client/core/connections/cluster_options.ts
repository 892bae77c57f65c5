import { libraryRuntime } from '../../../base/node_runtime.js';
import type { Runtime } from '../../../base/runtime.js';
import { placementMembersMax } from '../../../base/limits.js';
import { validateTimeoutMs, validateToken } from '../arguments.js';
import { invalidArgument } from '../../errors.js';
import { timeoutMsDefault } from '../../limits.js';
import { createDial, type DialOptions } from './dialling.js';
import { PlacementClient, type PlacementOptions } from './placement_client.js';
import { applyProfile } from './profile.js';
import type { Duration } from '../time_values.js';
import { CallAbort } from '../call_abort.js';

/** The options that all clients accept. */
export interface ClusterOptions extends DialOptions {
  /**
   * The addresses (host:port) of placement members, as an array or a comma-separated string. One reachable
   * member is enough, because the client discovers the others from it. Either this or `profile` is required.
   */
  readonly placement?: readonly string[] | string | undefined;
  /** The path of a `profile.json` from `skerry deploy prepare`, which replaces `placement` and `tls`. */
  readonly profile?: string | undefined;
  /** The access token, for a cluster that requires authentication. See `skerry token create`. */
  readonly token?: string | undefined;
  /** If set, members of other clusters are skipped. By default, the first member that responds is used. */
  readonly clusterId?: number | undefined;
  /** The default timeout of a call in milliseconds. Default: 10 s. */
  readonly timeoutMs?: Duration | undefined;
  /** Aborts the connecting. It has no effect on the client afterwards. */
  readonly signal?: AbortSignal | undefined;
  /** @internal Replaces the clock, timers and random source. */
  readonly runtime?: Runtime | undefined;
}

/** Checks the options and adds the defaults. @throws SkerryError INVALID_ARGUMENT */
export function checkedOptions(options: ClusterOptions): PlacementOptions & { readonly timeoutMs: number } {
  const { runtime = libraryRuntime(), timeoutMs = timeoutMsDefault } = options;
  return {
    addresses: parseAddresses(options.placement),
    runtime,
    dial: createDial(options, runtime),
    token: validateToken(options.token),
    clusterId: options.clusterId,
    timeoutMs: validateTimeoutMs(timeoutMs),
  };
}

function parseAddresses(placement: ClusterOptions['placement']): string[] {
  const parts = typeof placement === 'string' ? placement.split(',') : (placement ?? []);
  const addresses = parts.map((p) => p.trim()).filter((p) => p !== '');
  if (addresses.length === 0) {
    throw invalidArgument(
      'placement',
      'EMPTY',
      'placement is empty: specify the address of a member, such as 127.0.0.1:4000, or a profile',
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

/** The connection of a client that only calls the placement service. */
export interface PlacementConnection {
  readonly placement: PlacementClient;
  readonly runtime: Runtime;
  readonly timeoutMs: number;
}

/** @throws SkerryError PLACEMENT_UNAVAILABLE, FAILED_PRECONDITION (not bootstrapped), INVALID_ARGUMENT */
export async function connectToPlacement(options: ClusterOptions): Promise<PlacementConnection> {
  const checked = checkedOptions(applyProfile(options));
  const { runtime, timeoutMs } = checked;
  const placement = await PlacementClient.connect(checked, runtime.nowMs() + timeoutMs, new CallAbort(options.signal));
  return { placement, runtime, timeoutMs };
}
