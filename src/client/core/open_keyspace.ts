import { backoffMs } from '../../base/backoff.js';
import type { Logger } from '../../base/logger.js';
import { type Runtime, sleep } from '../../base/runtime.js';
import { AdminClient } from '../admin_client.js';
import { nullOn } from '../errors.js';
import { openDelays } from '../limits.js';
import type { ConnectOptions } from './connect_options.js';
import { KeyspaceClient } from './keyspace_client.js';

export interface KeyspaceOptions extends ConnectOptions {
  readonly keyspace: string;
}

/** Connects to a keyspace, and creates it if it is missing, which requires permission. @throws SkerryError */
export async function openKeyspace(options: KeyspaceOptions): Promise<KeyspaceClient> {
  const existing = await KeyspaceClient.connect(options).catch(nullOn('KEYSPACE_NOT_FOUND'));
  if (existing !== null) return existing;
  const { placement, profile, tls, dial, runtime, token, clusterId, keyspace, signal } = options;
  const cluster = { placement, profile, tls, dial, runtime, token, clusterId };
  const admin = await AdminClient.connect({ ...cluster, timeoutMs: options.connectTimeoutMs, signal });
  try {
    // ALREADY_EXISTS means that another client created it first.
    await admin.createKeyspace(keyspace, { wait: true, signal }).catch(nullOn('ALREADY_EXISTS'));
  } finally {
    admin.close();
  }
  return KeyspaceClient.connect(options);
}

/** Opens a keyspace for a server that may start before its cluster is ready. It retries until it succeeds. */
export class KeyspaceOpener {
  /** Never settles if close() is called before the keyspace is open. */
  readonly opened: Promise<KeyspaceClient>;
  #isClosed = false;
  #client: KeyspaceClient | null = null;

  constructor(options: KeyspaceOptions & { readonly runtime: Runtime }, logger: Logger) {
    this.opened = new Promise((resolve) => {
      void this.#open(options, logger).then((opened) => {
        this.#client = opened;
        if (this.#isClosed) opened?.close();
        else if (opened !== null) resolve(opened);
      });
    });
  }

  /** Waits for the locks of the last writes to be resolved, then closes. The caller must start no new writes. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#client?.settled();
    this.#client?.close();
  }

  async #open(
    options: KeyspaceOptions & { readonly runtime: Runtime },
    logger: Logger,
  ): Promise<KeyspaceClient | null> {
    const { runtime, keyspace } = options;
    for (let attempt = 0; !this.#isClosed; attempt++) {
      try {
        return await openKeyspace(options);
      } catch (err) {
        if (attempt % 10 === 1) logger.warn({ err, keyspace }, 'the keyspace cannot be used yet');
        await sleep(runtime, backoffMs(attempt, openDelays, runtime.random()));
      }
    }
    return null;
  }
}
