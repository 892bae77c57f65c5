import type { CompactionState } from './rocksdb_binding.js';

const busyProperties = [
  'mem-table-flush-pending',
  'num-running-flushes',
  'compaction-pending',
  'num-running-compactions',
];

/** Derives the state from RocksDB's properties, which both bindings expose. */
export function readCompactionState(getProperty: (name: string) => string | undefined): CompactionState {
  const count = (name: string): number => Number(getProperty(`rocksdb.${name}`) ?? 0);
  return {
    isBusy: busyProperties.some((name) => count(name) > 0),
    bufferedDeletes: count('num-deletes-active-mem-table') + count('num-deletes-imm-mem-tables'),
    debtBytes: count('estimate-pending-compaction-bytes'),
    level0Files: count('num-files-at-level0'),
  };
}
