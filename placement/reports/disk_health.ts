import { formatSize } from '../../src/base/format_size.js';
import type { StoreReport } from '../../src/gen/skerry/v1/placement.js';
import { findFullDiskCause } from '../view/store_space.js';

/** Says what fills the disk of a store, in words that follow its name, and what to do about it. */
export function describeFullDisk({ space }: StoreReport): { readonly text: string; readonly command: string } {
  switch (findFullDiskCause(space)) {
    case 'dead': {
      const dead = `${formatSize(space?.deadBytes ?? 0)} of dead data await collection`;
      const remedy = 'wait, and free space outside its data directory if that amount does not shrink';
      return { text: `has a full disk, on which ${dead}: ${remedy}`, command: 'skerry store list' };
    }
    case 'pinned': {
      const pinned = `open snapshots pin ${formatSize(space?.pinnedBytes ?? 0)}`;
      const remedy = 'close them or wait until they end, because deleting data may free nothing meanwhile';
      return { text: `has a full disk, on which ${pinned}: ${remedy}`, command: 'skerry store list' };
    }
    case 'live':
      return { text: 'has a full disk: delete data, or add a store', command: 'skerry kv delete --prefix PREFIX' };
  }
}
