import type { Test } from 'tap';
import { must } from '../../src/base/assert.js';
import type { ClusterVersion } from '../../src/model/cluster_version.js';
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
