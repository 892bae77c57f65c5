import type { Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { type ClusterVersion, versionHoldKey } from '../../src/model/cluster_version.js';
import { ClusterState } from '../../placement/state/cluster_state.js';
import { RecordedVersion } from '../../store/placement/recorded_version.js';

/**
 * Makes the stores in this process behave as at an earlier cluster version, which a new cluster never has.
 * That lasts until the test ends or calls the result.
 */
export function holdStoresAtVersion(t: Test, version: number): () => void {
  const { prototype } = RecordedVersion;
  const original = must(Object.getOwnPropertyDescriptor(prototype, 'current'), 'a getter');
  function get(this: RecordedVersion): ClusterVersion {
    const current = original.get?.call(this) as ClusterVersion;
    return { ...current, active: Math.min(current.active, version) };
  }
  Object.defineProperty(prototype, 'current', { ...original, get });
  const release = (): void => void Object.defineProperty(prototype, 'current', original);
  t.teardown(release);
  return release;
}

/**
 * Until the test ends, new clusters in this process start at an earlier supported version, with a hold on it. Deleting
 * `versionHoldKey` lets the version rise.
 */
export function startClustersAtVersion(t: Test, version: number): void {
  const { prototype } = ClusterState;
  const apply: ClusterState['apply'] = Reflect.get(prototype, 'apply');
  prototype.apply = function (command) {
    if (command.kind !== 'createCluster' || this.clusterId !== 0) return apply.call(this, command);
    const outcome = apply.call(this, { ...command, version });
    apply.call(this, { kind: 'setMetadata', key: versionHoldKey, value: Buffer.from('held'), ifVersion: undefined });
    return outcome;
  };
  t.teardown(() => void (prototype.apply = apply));
}
