// Lists and rewrites the files of a database for its collector, and holds compactions back. It is a part of addon.cc.
#pragma once

#include <rocksdb/db.h>
#include <rocksdb/env.h>

#include <algorithm>
#include <condition_variable>
#include <cstdint>
#include <cstdlib>
#include <map>
#include <mutex>
#include <sstream>
#include <string>
#include <string_view>
#include <vector>

#include "blob_read_ahead.h"

namespace data_files {

/** The range tombstones that one list reads, from the upper levels down. Any others count as covering nothing. */
constexpr int tombstonesMax = 16384;

struct Range {
  std::string start, end;
};

/** Returns the ranges that each table file deletes, in ascending order and joined where they touch. */
inline std::map<uint64_t, std::vector<Range>> readDeletedRanges(rocksdb::DB& db) {
  std::string text;
  auto* inner = reinterpret_cast<rocksdb::DBImpl*>(db.GetRootDB());
  // An unreadable file proves nothing. The reads of its rows report it.
  if (!inner->TablesRangeTombstoneSummary(db.DefaultColumnFamily(), tombstonesMax, &text).ok()) return {};
  std::map<uint64_t, std::vector<Range>> deleted;
  std::istringstream lines(text);
  uint64_t file = 0;
  // A line is `=== file : PATH/NUMBER.sst ===` or `start: HEX end: HEX seq: NUMBER`.
  for (std::string line; std::getline(lines, line);) {
    if (line.ends_with(".sst ===")) file = std::strtoull(line.c_str() + (line.rfind('/') + 1), nullptr, 10);
    const size_t endAt = line.find(" end: "), seqAt = line.find(" seq: ");
    if (!line.starts_with("start: ") || seqAt == std::string::npos || endAt > seqAt) continue;
    const auto decode = [&line](size_t from, size_t to, std::string& key) {
      return rocksdb::Slice(line.data() + from, to - from).DecodeHex(&key);
    };
    Range range;
    if (!decode(7, endAt, range.start) || !decode(endAt + 6, seqAt, range.end)) continue;
    auto& ranges = deleted[file];
    if (ranges.empty() || ranges.back().end < range.start) ranges.push_back(std::move(range));
    else ranges.back().end = std::max(ranges.back().end, range.end);
  }
  return deleted;
}

/** Returns the bytes of the files in `below` that lie wholly within the ranges. A tombstone ends with its table. */
inline uint64_t measureCovered(const rocksdb::SstFileMetaData& table, const std::vector<Range>& ranges,
                               const std::vector<rocksdb::SstFileMetaData>& below) {
  uint64_t bytes = 0;
  for (const auto& range : ranges) {
    const std::string& start = std::max(range.start, table.smallestkey);
    const std::string& end = std::min(range.end, table.largestkey);
    auto file = std::partition_point(below.begin(), below.end(), [&](const auto& one) { return one.smallestkey < start; });
    for (; file != below.end() && file->largestkey < end; ++file) bytes += file->size;
  }
  return bytes;
}

/** Returns the numbers that decodeFiles() in native_accelerator.ts reads. */
inline std::vector<uint64_t> list(rocksdb::DB& db) {
  uint64_t baseLevel = 1, bufferedBytes = 0;
  db.GetIntProperty("rocksdb.base-level", &baseLevel);
  db.GetIntProperty("rocksdb.cur-size-all-mem-tables", &bufferedBytes);
  // In this order, a flush that ends in between counts twice instead of not at all.
  rocksdb::ColumnFamilyMetaData files;
  db.GetColumnFamilyMetaData(&files);
  const rocksdb::Options options = db.GetOptions();
  std::vector<uint64_t> numbers{files.blob_files.size(), files.file_count, files.levels.size(), baseLevel,
                                options.target_file_size_base, bufferedBytes, options.disable_auto_compactions};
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
  auto deleted = readDeletedRanges(db);
  for (size_t level = 0; level < files.levels.size(); level++) {
    const bool hasNext = level > 0 && level + 1 < files.levels.size();
    for (const auto& table : files.levels[level].files) {
      const uint64_t coveredBytes =
          hasNext ? measureCovered(table, deleted[table.file_number], files.levels[level + 1].files) : 0;
      numbers.insert(numbers.end(), {table.file_number, level, table.size, table.oldest_blob_file_number,
                                     table.num_entries, rank(table.smallestkey), rank(table.largestkey),
                                     table.being_compacted, coveredBytes});
    }
  }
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

/**
 * Occupies the threads that compact for all databases of the process. RocksDB schedules compactions while it opens
 * a database, and the binding has no option against that. It chooses their files only when they get a thread.
 */
class CompactionHold {
 public:
  /** The opening can raise the number of threads to `jobs`. */
  explicit CompactionHold(size_t jobs) : tasks(jobs + rocksdb::Env::Default()->GetBackgroundThreads(rocksdb::Env::LOW)) {
    for (size_t task = 0; task < tasks; task++) rocksdb::Env::Default()->Schedule(occupy, this, rocksdb::Env::LOW, this);
  }

  ~CompactionHold() { release(); }

  /** Returns once no thread refers to this object. */
  void release() {
    const size_t unstarted = rocksdb::Env::Default()->UnSchedule(this, rocksdb::Env::LOW);
    std::unique_lock lock(mutex);
    tasks -= unstarted;
    isReleased = true;
    changed.notify_all();
    changed.wait(lock, [this] { return tasks == 0; });
  }

 private:
  std::mutex mutex;
  std::condition_variable changed;
  size_t tasks;
  bool isReleased = false;

  static void occupy(void* pointer) {
    auto& hold = *static_cast<CompactionHold*>(pointer);
    std::unique_lock lock(hold.mutex);
    hold.changed.wait(lock, [&hold] { return hold.isReleased; });
    hold.tasks--;
    hold.changed.notify_all();
  }
};

}  // namespace data_files
