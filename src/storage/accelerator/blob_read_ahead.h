// Reads the blobs of a range ahead of the iterator that needs them. It is a part of addon.cc.
//
// RocksDB reads one blob at a time, and tells the kernel that its reads are random, so a cold range costs one disk
// read per row. The blobs of a range are adjacent in each blob file, however. A second iterator therefore runs ahead
// and yields their locations instead of their contents, and the kernel is asked to fetch each run at once. This is
// only advice: whatever goes wrong here, the first iterator reads and verifies the same bytes.
#pragma once

#include <fcntl.h>
#include <rocksdb/db.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <memory>
#include <optional>
#include <string>
#include <vector>

// The public headers have no way to ask for the locations. These are the functions that RocksDB's own layered BlobDB
// calls for that. Each class begins with its public base class, and no layout is assumed beyond that.
namespace rocksdb {
class ArenaWrappedDBIter;
class DBImpl;
class ReadCallback;
struct SuperVersion;

class ColumnFamilyData {
 public:
  SuperVersion* GetReferencedSuperVersion(DBImpl*);
};

class ColumnFamilyHandleImpl {
 public:
  ColumnFamilyData* cfd() const;
};

class DBImpl {
 public:
  ArenaWrappedDBIter* NewIteratorImpl(const ReadOptions&, ColumnFamilyHandleImpl*, SuperVersion*, SequenceNumber,
                                      ReadCallback*, bool exposesBlobIndex, bool allowsRefresh);
  /** For data_files.h, because the public headers cannot read range tombstones either. */
  Status TablesRangeTombstoneSummary(ColumnFamilyHandle*, int entriesMax, std::string* text);
};
}  // namespace rocksdb

/** Opens an iterator that yields the location of each blob instead of its content. The bounds must outlive it. */
inline std::unique_ptr<rocksdb::Iterator> openLocations(rocksdb::DB& db, const rocksdb::Slice& lower,
                                                        const rocksdb::Slice& upper, size_t skippedMax) {
  rocksdb::ReadOptions options;
  options.iterate_lower_bound = &lower;
  options.iterate_upper_bound = &upper;
  options.max_skippable_internal_keys = skippedMax;
  options.fill_cache = false;
  options.background_purge_on_iterator_cleanup = true;
  auto* inner = reinterpret_cast<rocksdb::DBImpl*>(db.GetRootDB());
  auto* family = reinterpret_cast<rocksdb::ColumnFamilyHandleImpl*>(db.DefaultColumnFamily());
  constexpr rocksdb::SequenceNumber latest = (uint64_t{1} << 56) - 1;
  rocksdb::SuperVersion* files = family->cfd()->GetReferencedSuperVersion(inner);
  auto* iterator = inner->NewIteratorImpl(options, family, files, latest, nullptr, true, false);
  return std::unique_ptr<rocksdb::Iterator>(reinterpret_cast<rocksdb::Iterator*>(iterator));
}

class BlobReadAhead {
 public:
  /** The rows that another thread is about to read. */
  struct Page {
    std::string start, end;
    bool reverse;
    size_t rowsMax, bytesMax, skippedMax;
  };

  explicit BlobReadAhead(rocksdb::DB& db) : db(db) {}

  /** Must be called when the reader jumps to another range. */
  void restart(rocksdb::Slice newEnd) {
    locations.reset();
    upper = end = newEnd.ToString();
    rowsAhead = rowsUntilStep = 0;
  }

  /** Must be called for each row that the reader has read, in ascending order. */
  void advance(rocksdb::Slice key, size_t valueBytes) {
    if (rowsAhead > 0) rowsAhead--;
    if (rowsUntilStep > 0) rowsUntilStep--;
    else if (valueBytes >= blobBytesLowest) step(key);
  }

  /** Fetches the blobs of a page, unless its first ones are cached. */
  void fetch(const Page& page) {
    upper = page.end;
    lower = page.start;
    locations = openLocations(db, lower, upper, page.skippedMax);
    if (page.reverse) locations->SeekToLast();
    else locations->SeekToFirst();
    Step next = collect(std::min(page.rowsMax, probedRows), page.bytesMax, page.reverse);
    if (areCached(next.blobs)) return;
    for (size_t rows = 0, bytes = 0; !next.blobs.empty();) {
      advise(std::move(next.blobs));
      rows += next.rows;
      bytes += next.blobBytes;
      // The steps double, so that the reader does not wait for a long one.
      const size_t stepRows = std::min({page.rowsMax - rows, 3 * rows, stepRowsMax});
      next = collect(stepRows, page.bytesMax - std::min(bytes, page.bytesMax), page.reverse);
    }
  }

 private:
  /** See blobBytesMinLowest in src/storage/limits.ts. */
  static constexpr size_t blobBytesLowest = 512;
  /** A step covers this much. Its runs are long even if the range is spread over dozens of files. */
  static constexpr size_t stepBytes = 8 << 20, stepRowsMax = 8'192;
  /** These rows show whether a page is cached. They are spread over most of its files. */
  static constexpr size_t probedRows = 32;
  /** Large values can also be in tables. A step reads those twice, so it gives up early and pauses for long. */
  static constexpr size_t inlineBytesMax = 256 << 10, pauseFactor = 32;
  /** Blobs that are at most this far apart form one run. The gap holds a record's header and its key. */
  static constexpr uint64_t gapBytesMax = 16 << 10;
  /** Linux reads no more than the device's limit for one call, which is at least this. */
  static constexpr uint64_t adviceBytesMax = 128 << 10;

  struct Location {
    uint64_t file, offset, bytes;
    auto operator<=>(const Location&) const = default;
  };

  struct Step {
    std::vector<Location> blobs;
    size_t rows = 0, blobBytes = 0;
  };

  rocksdb::DB& db;
  std::string end;
  rocksdb::Slice lower, upper;
  std::unique_ptr<rocksdb::Iterator> locations;
  /** The rows from the reader to `locations`, and to the row at which the next step is due. */
  size_t rowsAhead = 0, rowsUntilStep = 0;

  void step(rocksdb::Slice key) {
    if (locations == nullptr) locations = openLocations(db, lower, upper, 0);
    if (rowsAhead == 0) locations->Seek(key);
    auto [blobs, rows, blobBytes] = collect(stepRowsMax, stepBytes, false);
    advise(std::move(blobs));
    rowsAhead += rows;
    if (!locations->Valid()) rowsUntilStep = SIZE_MAX;
    else rowsUntilStep = blobBytes == 0 ? rows * pauseFactor : rowsAhead - rows / 2;
  }

  Step collect(size_t rowsMax, size_t bytesMax, bool reverse) {
    Step found;
    size_t inlineBytes = 0;
    for (; locations->Valid() && found.rows < rowsMax; found.rows++) {
      if (found.blobBytes >= bytesMax || inlineBytes >= inlineBytesMax + found.blobBytes / 4) break;
      const std::optional<Location> blob = decode(locations->value());
      if (blob) found.blobs.push_back(*blob);
      if (blob) found.blobBytes += blob->bytes;
      else inlineBytes += locations->value().size();
      if (reverse) locations->Prev();
      else locations->Next();
    }
    return found;
  }

  /**
   * A location is the byte 1, three varints and a byte for the compression. A value that looks the same causes one
   * needless read, of a bounded size.
   */
  static std::optional<Location> decode(rocksdb::Slice value) {
    if (value.empty() || value[0] != 1) return std::nullopt;
    size_t at = 1;
    uint64_t fields[3] = {};
    for (uint64_t& field : fields) {
      for (int shift = 0;; shift += 7) {
        if (at == value.size() || shift > 42) return std::nullopt;
        const auto byte = static_cast<unsigned char>(value[at++]);
        field |= uint64_t{byte & 127u} << shift;
        if (byte < 128) break;
      }
    }
    if (at + 1 != value.size()) return std::nullopt;
    return Location{fields[0], fields[1], std::min<uint64_t>(fields[2], stepBytes)};
  }

  int openFile(uint64_t number) const {
    char name[32];
    std::snprintf(name, sizeof name, "/%06llu.blob", static_cast<unsigned long long>(number));
    return ::open((db.GetName() + name).c_str(), O_RDONLY | O_CLOEXEC);
  }

  bool areCached(const std::vector<Location>& blobs) const {
    return std::all_of(blobs.begin(), blobs.end(), [this](const Location& blob) {
      const int file = openFile(blob.file);
      if (file < 0) return true;
      char byte;
      const iovec target{&byte, 1};
      const bool isCached = preadv2(file, &target, 1, static_cast<off_t>(blob.offset), RWF_NOWAIT) >= 0;
      close(file);
      return isCached;
    });
  }

  /** The page cache belongs to the file, so advice through a descriptor of our own also serves RocksDB's. */
  void advise(std::vector<Location> blobs) const {
    std::sort(blobs.begin(), blobs.end());
    for (auto blob = blobs.begin(); blob != blobs.end();) {
      const uint64_t number = blob->file;
      const int file = openFile(number);
      while (blob != blobs.end() && blob->file == number) {
        uint64_t from = blob->offset, to = from;
        for (; blob != blobs.end() && blob->file == number && blob->offset <= to + gapBytesMax; ++blob)
          to = std::max(to, blob->offset + blob->bytes);
        for (; file >= 0 && from < to; from += adviceBytesMax) {
          const uint64_t bytes = std::min(to - from, adviceBytesMax);
          posix_fadvise(file, static_cast<off_t>(from), static_cast<off_t>(bytes), POSIX_FADV_WILLNEED);
        }
      }
      if (file >= 0) close(file);
    }
  }
};
