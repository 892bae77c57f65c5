// Lists and rewrites the files of a database for its collector. It is a part of addon.cc.
#pragma once

#include <rocksdb/db.h>

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace data_files {

/** Returns the numbers that decodeFiles() in native_accelerator.ts reads. */
inline std::vector<uint64_t> list(rocksdb::DB& db) {
  uint64_t baseLevel = 1, bufferedBytes = 0;
  db.GetIntProperty("rocksdb.base-level", &baseLevel);
  db.GetIntProperty("rocksdb.cur-size-all-mem-tables", &bufferedBytes);
  // In this order, a flush that ends in between counts twice instead of not at all.
  rocksdb::ColumnFamilyMetaData files;
  db.GetColumnFamilyMetaData(&files);
  std::vector<uint64_t> numbers{files.blob_files.size(), files.file_count, files.levels.size(), baseLevel,
                                db.GetOptions().target_file_size_base, bufferedBytes};
  for (const auto& blob : files.blob_files)
    numbers.insert(numbers.end(), {blob.blob_file_number, blob.blob_file_size, blob.garbage_blob_bytes});

  // Only the order of the keys matters, so each is replaced by its rank.
  std::vector<std::string_view> keys;
  for (const auto& level : files.levels)
    for (const auto& table : level.files) keys.insert(keys.end(), {table.smallestkey, table.largestkey});
  std::sort(keys.begin(), keys.end());
  const auto rank = [&keys](std::string_view key) -> uint64_t {
    return std::lower_bound(keys.begin(), keys.end(), key) - keys.begin();
  };
  for (const auto& level : files.levels)
    for (const auto& table : level.files)
      numbers.insert(numbers.end(),
                     {table.file_number, static_cast<uint64_t>(level.level), table.size, table.oldest_blob_file_number,
                      table.num_entries, rank(table.smallestkey), rank(table.largestkey), table.being_compacted});
  return numbers;
}

/** Schedules the compaction of each level into the next. */
inline rocksdb::Status pushDown(rocksdb::DB& db) {
  rocksdb::ColumnFamilyMetaData files;
  db.GetColumnFamilyMetaData(&files);
  // A suggestion skips the last level that has files. If that is level 0, the database is small.
  if (files.levels.at(0).files.size() == files.file_count) return db.CompactRange({}, nullptr, nullptr);
  return db.SuggestCompactRange(db.DefaultColumnFamily(), nullptr, nullptr);
}

/** Compacts the named table files into `level`. Files from level 0 stay uncompressed. */
inline rocksdb::Status rewrite(rocksdb::DB& db, const std::vector<std::string>& names, int level, uint64_t fileBytes,
                               bool isFromLevel0) {
  rocksdb::CompactionOptions options;
  options.output_file_size_limit = fileBytes;
  // RocksDB asserts if it must choose the compression of a level that it does not use yet.
  if (isFromLevel0) options.compression = rocksdb::kNoCompression;
  return db.CompactFiles(options, names, level);
}

}  // namespace data_files
