import { ClientCore, type CoreOptions } from './client_core.js';
import { SkerryError } from '../errors.js';
import type { CallAbort } from './call_abort.js';

/**
 * Binds a client to the keyspace of a name. When that keyspace is dropped and another one with the same name
 * is created, as by a restore, the binding moves to the new one.
 *
 * A core serves one keyspace for its whole life, and is replaced instead of being redirected. Scans, watches
 * and atomic writes keep the core that they started with, so none of them can span two keyspaces.
 */
export class KeyspaceBinding {
  #core: ClientCore;
  readonly #options: CoreOptions;
  readonly #isPinned: boolean;
  #rebinding: Promise<void> | null = null;
  #isClosed = false;

  /** With `isPinned`, the binding never moves. @throws SkerryError */
  static async connect(options: CoreOptions, isPinned: boolean, abort: CallAbort): Promise<KeyspaceBinding> {
    const core = await ClientCore.connect(options, abort);
    return new KeyspaceBinding(core, { ...options, clusterId: core.clusterId }, isPinned);
  }

  private constructor(core: ClientCore, options: CoreOptions, isPinned: boolean) {
    this.#core = core;
    this.#options = options;
    this.#isPinned = isPinned;
    this.#observe(core);
  }

  get core(): ClientCore {
    return this.#core;
  }

  /** True if a new operation should wait for rebind(), because the keyspace is known to be dropped. */
  get isStale(): boolean {
    return (this.#core.isDropped || this.#rebinding !== null) && !this.#isPinned && !this.#isClosed;
  }

  /** Moves to the keyspace that has the name now, if there is one. Concurrent calls share one attempt. */
  rebind(): Promise<void> {
    if (this.#rebinding !== null) return this.#rebinding;
    const rebinding = (this.#rebinding = this.#replaceCore());
    // The waiting operations resume right after this callback, so no later call can overtake them.
    const end = (): void => void (this.#rebinding = null);
    rebinding.then(end, end);
    return rebinding;
  }

  close(message?: string): void {
    this.#isClosed = true;
    this.#core.close('CLIENT_CLOSED', message);
  }

  /** An idle client also moves, because its core keeps being notified that the keyspace was dropped. */
  #observe(core: ClientCore): void {
    core.onDropped = () => {
      if (this.isStale) void this.rebind();
    };
  }

  async #replaceCore(): Promise<void> {
    const dropped = this.#core;
    let core: ClientCore;
    try {
      const { keyspaceId } = await dropped.findKeyspaceByName();
      // A placement member that is behind may deny a keyspace that was just created.
      if (keyspaceId === dropped.keyspace.keyspaceId && !dropped.isRetired) return;
      core = await ClientCore.connect(this.#options);
    } catch (error) {
      // The waiting operations run on the old core, which fails them with the error that applies.
      if (!(error instanceof SkerryError)) throw error;
      if (error.code === 'KEYSPACE_NOT_FOUND') dropped.retire();
      return;
    }
    if (this.#isClosed) {
      core.close();
      return;
    }
    this.#core = core;
    this.#observe(core);
    dropped.close('KEYSPACE_NOT_FOUND', `keyspace ${core.keyspace.name} was dropped and created again`);
  }
}
