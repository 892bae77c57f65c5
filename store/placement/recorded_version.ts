import { type ClusterVersion, supportedVersions, versionConflict } from '../../src/model/cluster_version.js';

/** The cluster version as this store has recorded it in its data directory. */
export class RecordedVersion {
  #version: ClusterVersion;
  readonly #save: (version: ClusterVersion) => void;

  /** `save` must make the version durable before it returns. */
  constructor(version: ClusterVersion, save: (version: ClusterVersion) => void) {
    this.#version = version;
    this.#save = save;
  }

  get current(): ClusterVersion {
    return this.#version;
  }

  /**
   * Records the version that placement announces, and returns whether it is new. An older one, from a deposed
   * placement leader, is ignored.
   * @throws Error if this binary does not support the version, or the version cannot be saved.
   */
  update(announced: ClusterVersion): boolean {
    const active = Math.max(this.#version.active, announced.active);
    const required = Math.max(this.#version.required, announced.required);
    if (active === this.#version.active && required === this.#version.required) return false;
    const conflict = versionConflict('this store', supportedVersions, { active, required });
    if (conflict !== null) throw new Error(conflict);
    this.#save({ active, required });
    this.#version = { active, required };
    return true;
  }
}
