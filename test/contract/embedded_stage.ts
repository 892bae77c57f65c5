import { fileURLToPath } from 'node:url';
import type { Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { findDirectoryHolder } from '../../src/base/locks/directory_lock.js';
import { type ClientWorker, spawnWorker } from '../clients/workers.js';
import { newPath, type Program, skerry, startHolder } from '../embedded/support.js';
import type { ProcessSettings } from './drivers/main.js';
import { type DriverOptions, root, type Venue } from './stage.js';

/** An embedded database with the keyspaces of Stage. One process owns it, and all drivers attach to it. */
export class EmbeddedStage implements Venue {
  readonly tls = undefined;
  readonly directory: string;
  readonly owner: Program;

  private constructor(directory: string, owner: Program) {
    this.directory = directory;
    this.owner = owner;
  }

  static async start(t: Test): Promise<EmbeddedStage> {
    const directory = newPath(t);
    const stage = new EmbeddedStage(directory, await startHolder(t, directory));
    await skerry('--database', directory, 'keyspace', 'history', 'set', 'default', '--retain', '1h');
    return stage;
  }

  get storePid(): number {
    return must(findDirectoryHolder(this.directory), 'an owner');
  }

  /** There is no network, and therefore no proxy. */
  setNetwork(): void {
    return undefined;
  }

  startDriver(_name: unknown, { keyspace = 'default' }: DriverOptions = {}): ClientWorker {
    const target = { address: this.directory, keyspace, tls: undefined, token: undefined };
    const settings: ProcessSettings = { ...target, driver: 'embedded', root };
    const main = fileURLToPath(new URL('drivers/main.js', import.meta.url));
    return spawnWorker('Embedded', [process.execPath, main, JSON.stringify(settings)]);
  }

  startObserver(_model: unknown, options?: DriverOptions): ClientWorker {
    return this.startDriver('Embedded', options);
  }
}
