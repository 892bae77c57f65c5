// The native part of the accelerator. accelerator.ts has the overview, and addon.ts documents each function.
//
// This file has no RocksDB of its own. The binary of @nxtedition/rocksdb exports RocksDB's symbols, and its
// package has the headers. Compile it without NDEBUG, as that binary is, so that the class layouts agree.
#define NAPI_VERSION 8

#include <fcntl.h>
#include <node_api.h>
#include <rocksdb/convenience.h>
#include <rocksdb/db.h>
#include <rocksdb/sst_file_writer.h>
#include <rocksdb/version.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <cstring>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#ifdef __GLIBC__
#include <malloc.h>
#endif

#include "blob_read_ahead.h"
#include "crc_folding.h"
#include "data_files.h"
#include "get_threads.h"

static_assert(ROCKSDB_MAJOR == 9 && ROCKSDB_MINOR == 7 && ROCKSDB_PATCH == 4, "review this file for a new binding");

namespace {

using rocksdb::Slice;
using rocksdb::Status;
using std::string;

// Errors

/** Becomes a JavaScript error with this `code`. */
struct Failure : std::runtime_error {
  const char* code;
  Failure(const char* code, const string& message) : std::runtime_error(message), code(code) {}
};

void require(bool condition, const char* expectation) {
  if (!condition) throw Failure("ERR_INVALID_ARG_VALUE", string("the accelerator expects ") + expectation);
}

void check(napi_status status) { require(status == napi_ok, "arguments of the documented types"); }

/** Corruption has the same code as in the binding. */
void check(const Status& status) {
  if (!status.ok()) throw Failure(status.IsCorruption() ? "LEVEL_CORRUPTION" : "LEVEL_IO_ERROR", status.ToString());
}

napi_value toError(napi_env env, std::exception_ptr thrown) {
  napi_value code = nullptr, message = nullptr, error = nullptr;
  try {
    std::rethrow_exception(thrown);
  } catch (const std::exception& exception) {
    const auto* failure = dynamic_cast<const Failure*>(&exception);
    if (failure != nullptr) napi_create_string_utf8(env, failure->code, NAPI_AUTO_LENGTH, &code);
    napi_create_string_utf8(env, exception.what(), NAPI_AUTO_LENGTH, &message);
  }
  napi_create_error(env, code, message, &error);
  return error;
}

// State

/** The largest page whose memory is kept for the next one. */
constexpr size_t spareBytesMax = 4 << 20;

/** An iterator with its bounds, to which RocksDB keeps pointers. */
struct Cursor {
  string start, end;
  Slice lower, upper;
  std::unique_ptr<rocksdb::Iterator> iterator;

  void setBounds(Slice newStart, Slice newEnd) {
    lower = start = newStart.ToString();
    upper = end = newEnd.ToString();
  }

  void open(rocksdb::DB& db, rocksdb::ReadOptions options) {
    options.iterate_lower_bound = &lower;
    options.iterate_upper_bound = &upper;
    options.fill_cache = false;
    options.background_purge_on_iterator_cleanup = true;
    iterator.reset(db.NewIterator(options));
  }
};

/** A view or a table file. One job at a time may use it. */
struct Resource {
  bool isBusy = false;
  virtual ~Resource() = default;
  /** Takes the bytes of a job's output back, once JavaScript has its copy. */
  virtual void recycle(string) {}
};

struct View : Resource, Cursor {
  BlobReadAhead readAhead;
  /** The start of the page after the last one, if the iterator is at its first row. */
  std::optional<string> nextStart;
  /** The memory of the last page. New memory for each would cost a page fault for every 4 KiB. */
  string spare;

  explicit View(rocksdb::DB& db) : readAhead(db) {}

  void recycle(string bytes) override {
    if (bytes.capacity() <= spareBytesMax) spare = std::move(bytes);
  }
};

struct Table : Resource {
  rocksdb::SstFileWriter writer;
  Table(const rocksdb::EnvOptions& files, const rocksdb::Options& options) : writer(files, options, nullptr, false) {}
};

/** One thread's access to one database. JavaScript refers to resources by number, so none can dangle. */
struct Attachment {
  rocksdb::DB* db = nullptr;
  std::map<size_t, std::unique_ptr<Resource>> resources;
  size_t lastId = 0;
  size_t jobs = 0;
  std::unique_ptr<GetThreads> getThreads;
  /** Wakes this thread when gets have finished. It keeps the event loop alive only while some are pending. */
  napi_threadsafe_function wake = nullptr;
  std::map<const Get*, napi_deferred> pendingGets;

  size_t add(std::unique_ptr<Resource> resource) {
    resources[++lastId] = std::move(resource);
    return lastId;
  }

  template <typename Kind>
  Kind& idle(size_t id) {
    auto found = resources.find(id);
    auto* resource = found == resources.end() ? nullptr : dynamic_cast<Kind*>(found->second.get());
    require(resource != nullptr && !resource->isBusy, "an open view or table that is not in use");
    return *resource;
  }
};

/** Node.js runs this when a thread ends: after its jobs, and before the binding closes the database. */
void release(void* pointer) {
  auto* attachment = static_cast<Attachment*>(pointer);
  if (attachment->db == nullptr) return;
  attachment->getThreads.reset();
  napi_release_threadsafe_function(attachment->wake, napi_tsfn_abort);
  attachment->resources.clear();
  attachment->db = nullptr;
}

// Calls from JavaScript

constexpr napi_type_tag attachmentTag = {0x736b657272792061, 0x74746163686d656e};

struct Call {
  napi_env env;
  napi_value arguments[11];

  /** The result is valid while JavaScript keeps the buffer. */
  Slice bytes(napi_value value) const {
    bool isBuffer = false;
    check(napi_is_buffer(env, value, &isBuffer));
    require(isBuffer, "a buffer");
    void* data = nullptr;
    size_t size = 0;
    check(napi_get_buffer_info(env, value, &data, &size));
    return size == 0 ? Slice() : Slice(static_cast<char*>(data), size);
  }

  Slice bytes(int at) const { return bytes(arguments[at]); }

  std::vector<Slice> buffers(int at) const {
    uint32_t length = 0;
    check(napi_get_array_length(env, arguments[at], &length));
    std::vector<Slice> slices;
    for (uint32_t i = 0; i < length; i++) {
      napi_value element;
      check(napi_get_element(env, arguments[at], i, &element));
      slices.push_back(bytes(element));
    }
    return slices;
  }

  size_t count(int at) const {
    int64_t number = 0;
    check(napi_get_value_int64(env, arguments[at], &number));
    require(number >= 0, "a number that is not negative");
    return static_cast<size_t>(number);
  }

  bool flag(int at) const {
    bool value = false;
    check(napi_get_value_bool(env, arguments[at], &value));
    return value;
  }

  /** The first argument of every function that uses a database. */
  Attachment& attachment() const {
    bool isAttachment = false;
    check(napi_check_object_type_tag(env, arguments[0], &attachmentTag, &isAttachment));
    require(isAttachment, "the result of attach()");
    void* pointer = nullptr;
    check(napi_unwrap(env, arguments[0], &pointer));
    require(static_cast<Attachment*>(pointer)->db != nullptr, "an open database");
    return *static_cast<Attachment*>(pointer);
  }
};

template <napi_value (*function)(const Call&)>
napi_value exported(napi_env env, napi_callback_info info) {
  try {
    Call call{env, {}};
    size_t count = std::size(call.arguments);
    check(napi_get_cb_info(env, info, &count, call.arguments, nullptr, nullptr));
    return function(call);
  } catch (const std::exception&) {
    napi_throw(env, toError(env, std::current_exception()));
    return nullptr;
  }
}

napi_value toNumber(napi_env env, size_t number) {
  napi_value value;
  check(napi_create_double(env, static_cast<double>(number), &value));
  return value;
}

/** What a call produces. JavaScript receives the bytes in memory that it can transfer to another thread. */
struct Output {
  string bytes;
  size_t numbers[2] = {0, 0};

  napi_value toValue(napi_env env) const {
    napi_value array, buffer;
    check(napi_create_array_with_length(env, 3, &array));
    check(napi_create_buffer_copy(env, bytes.size(), bytes.data(), nullptr, &buffer));
    check(napi_set_element(env, array, 0, buffer));
    for (uint32_t i : {0u, 1u}) check(napi_set_element(env, array, 1 + i, toNumber(env, numbers[i])));
    return array;
  }
};

struct Job {
  Attachment& attachment;
  Resource* resource;
  std::function<void(Output&)> work;
  /** Keeps the arguments of the call, and so the memory that `work` reads. */
  napi_ref arguments = nullptr;
  napi_async_work handle = nullptr;
  napi_deferred deferred = nullptr;
  Output output = {};
  std::exception_ptr thrown = nullptr;

  static void run(napi_env, void* pointer) {
    auto* job = static_cast<Job*>(pointer);
    try {
      job->work(job->output);
    } catch (const std::exception&) {
      job->thrown = std::current_exception();
    }
  }

  static void complete(napi_env env, napi_status, void* pointer) {
    std::unique_ptr<Job> job(static_cast<Job*>(pointer));
    job->attachment.jobs--;
    if (job->resource != nullptr) job->resource->isBusy = false;
    napi_delete_reference(env, job->arguments);
    napi_delete_async_work(env, job->handle);
    try {
      if (job->thrown) std::rethrow_exception(job->thrown);
      napi_resolve_deferred(env, job->deferred, job->output.toValue(env));
      if (job->resource != nullptr) job->resource->recycle(std::move(job->output.bytes));
    } catch (const std::exception&) {
      napi_reject_deferred(env, job->deferred, toError(env, std::current_exception()));
    }
  }
};

/** Runs `work` in libuv's thread pool, and returns a promise of its output. */
napi_value startJob(const Call& call, Resource* resource, std::function<void(Output&)> work) {
  napi_env env = call.env;
  std::unique_ptr<Job> job(new Job{call.attachment(), resource, std::move(work)});
  napi_value kept, name, promise;
  check(napi_create_array(env, &kept));
  for (uint32_t i = 0; i < std::size(call.arguments); i++) check(napi_set_element(env, kept, i, call.arguments[i]));
  check(napi_create_reference(env, kept, 1, &job->arguments));
  check(napi_create_string_utf8(env, "skerry.accelerator", NAPI_AUTO_LENGTH, &name));
  check(napi_create_promise(env, &job->deferred, &promise));
  check(napi_create_async_work(env, nullptr, name, Job::run, Job::complete, job.get(), &job->handle));
  check(napi_queue_async_work(env, job->handle));
  if (resource != nullptr) resource->isBusy = true;
  job.release()->attachment.jobs++;
  return promise;
}

// Gets: the values have the layout of packBuffers() in src/storage/rocksdb/rocksdb_protocol.ts

napi_value startGet(const Call& call) {
  napi_env env = call.env;
  Attachment& attachment = call.attachment();
  std::vector<string> keys;
  for (Slice key : call.buffers(1)) keys.push_back(key.ToString());
  require(!keys.empty(), "at least one key");
  const Get* get = attachment.getThreads->start(std::move(keys), {call.count(2), call.count(3), call.count(4)});
  if (get == nullptr) return nullptr;
  if (attachment.pendingGets.empty()) check(napi_ref_threadsafe_function(env, attachment.wake));
  napi_value promise;
  check(napi_create_promise(env, &attachment.pendingGets[get], &promise));
  return promise;
}

/** Returns where the next value begins. */
char* putValue(char* out, std::optional<Slice> value) {
  const uint32_t length = value ? static_cast<uint32_t>(value->size()) : UINT32_MAX;
  out = std::copy_n(reinterpret_cast<const char*>(&length), sizeof length, out);
  return value ? std::copy_n(value->data(), value->size(), out) : out;
}

Output packValues(const Get& get, size_t threads) {
  check(get.status);
  Output output{{}, {threads}};
  output.bytes.resize(get.window.bytes + sizeof(uint32_t) * get.started);
  char* out = output.bytes.data();
  for (size_t at = 0; at < get.started; at++) out = putValue(out, get.values[at]);
  return output;
}

/** Node.js passes no `env` after release(), when the attachment may be gone. */
void completeGets(napi_env env, napi_value, void* pointer, void*) {
  if (env == nullptr) return;
  auto& attachment = *static_cast<Attachment*>(pointer);
  for (const auto& get : attachment.getThreads->takeFinished()) {
    napi_deferred deferred = attachment.pendingGets.extract(get.get()).mapped();
    try {
      napi_resolve_deferred(env, deferred, packValues(*get, attachment.getThreads->size()).toValue(env));
    } catch (const std::exception&) {
      napi_reject_deferred(env, deferred, toError(env, std::current_exception()));
    }
  }
  if (attachment.pendingGets.empty()) napi_unref_threadsafe_function(env, attachment.wake);
}

// Attaching

/** The first members of `struct Database` in the binding's binding.cc. */
struct BindingDatabase {
  string location;
  rocksdb::DB* db;
};

napi_value attach(const Call& call) {
  void* pointer = nullptr;
  check(napi_get_value_external(call.env, call.arguments[0], &pointer));
  const auto* database = static_cast<BindingDatabase*>(pointer);
  require(database->db != nullptr && database->db->GetName() == database->location, "an open database");
  auto attachment = std::make_unique<Attachment>();
  const size_t getThreadsMax = call.count(1);
  // Cleanup hooks run in reverse order, so release() ends the threads before Node.js destroys `wake`.
  napi_value name;
  check(napi_create_string_utf8(call.env, "skerry.gets", NAPI_AUTO_LENGTH, &name));
  check(napi_create_threadsafe_function(call.env, nullptr, nullptr, name, 0, 1, nullptr, nullptr, attachment.get(),
                                        completeGets, &attachment->wake));
  check(napi_unref_threadsafe_function(call.env, attachment->wake));
  attachment->db = database->db;
  attachment->getThreads = std::make_unique<GetThreads>(*database->db, getThreadsMax, [wake = attachment->wake] {
    napi_call_threadsafe_function(wake, nullptr, napi_tsfn_nonblocking);
  });
  auto finalize = [](napi_env env, void* finalized, void*) {
    napi_remove_env_cleanup_hook(env, release, finalized);
    release(finalized);
    delete static_cast<Attachment*>(finalized);
  };
  napi_value object;
  check(napi_create_object(call.env, &object));
  check(napi_type_tag_object(call.env, object, &attachmentTag));
  // The binding closes a database that is garbage, so the attachment keeps it.
  check(napi_set_named_property(call.env, object, "database", call.arguments[0]));
  check(napi_wrap(call.env, object, attachment.get(), finalize, nullptr, nullptr));
  check(napi_add_env_cleanup_hook(call.env, release, attachment.release()));
  return object;
}

napi_value detach(const Call& call) {
  Attachment& attachment = call.attachment();
  require(attachment.jobs == 0 && attachment.pendingGets.empty(), "that no job is running");
  release(&attachment);
  return nullptr;
}

napi_value closeResource(const Call& call) {
  Attachment& attachment = call.attachment();
  attachment.idle<Resource>(call.count(1));
  attachment.resources.erase(call.count(1));
  return nullptr;
}

// Pages for clients: a RowsResult (src/net/wire/read_codec.ts)

constexpr char rowsTag = 1 << 3 | 2, moreTag = 2 << 3, nextKeyTag = 3 << 3 | 2;
constexpr char rowKeyTag = 1 << 3 | 2, rowValueTag = 2 << 3 | 2;
/** See toEncodedKey() in src/storage/keys.ts. */
constexpr size_t encodedKeyAt = 5;
/** See mayExpire() in src/net/wire/row_codec.ts. */
constexpr char expiringLayout = 2;

Slice withoutPrefix(Slice bytes, size_t length) {
  bytes.remove_prefix(std::min(length, bytes.size()));
  return bytes;
}

void putHeader(string& out, char tag, size_t length) {
  out += tag;
  for (; length > 127; length >>= 7) out += static_cast<char>(length | 128);
  out += static_cast<char>(length);
}

/** An empty field is omitted. */
void putField(string& out, char tag, Slice bytes) {
  if (bytes.empty()) return;
  putHeader(out, tag, bytes.size());
  out.append(bytes.data(), bytes.size());
}

size_t fieldSize(Slice bytes) {
  size_t size = bytes.empty() ? 0 : 2 + bytes.size();
  for (size_t length = bytes.size(); length > 127; length >>= 7) size++;
  return size;
}

/** Reserves the memory of a page whose rows are as large as its first one. Growing would copy it. */
void reservePage(string& out, size_t rowBytes, size_t limit, size_t maxBytes) {
  constexpr size_t framingBytes = 16, reservedBytesMax = 8 << 20;
  size_t rows = std::min({limit, maxBytes / rowBytes + 1, reservedBytesMax});
  out.reserve(std::min(rows * (rowBytes + rowBytes / 8 + framingBytes), reservedBytesMax));
}

/** The same clock as readRealMs() in src/storage/rocksdb/storage_clock.ts. */
std::chrono::nanoseconds readClock() {
  struct Schedstat {
    const int file = open("/proc/thread-self/schedstat", O_RDONLY | O_CLOEXEC);
    ~Schedstat() {
      if (file >= 0) close(file);
    }
  };
  thread_local const Schedstat schedstat;
  char text[64] = {};
  const char* waited = pread(schedstat.file, text, sizeof text - 1, 0) > 0 ? std::strchr(text, ' ') : nullptr;
  const std::chrono::nanoseconds waitedTime(waited == nullptr ? 0 : std::atoll(waited));
  return std::chrono::steady_clock::now().time_since_epoch() - waitedTime;
}

napi_value encodePage(const Call& call) {
  const bool reverse = call.flag(3);
  const size_t limit = call.count(4), maxBytes = call.count(5), userKeyAt = call.count(6);
  const size_t valueBytesMax = call.count(9), cutBytesMax = call.count(10);
  rocksdb::ReadOptions options;
  options.max_skippable_internal_keys = call.count(7);
  options.readahead_size = call.count(8);
  Cursor cursor;
  cursor.setBounds(call.bytes(1), call.bytes(2));
  require(cursor.lower.compare(cursor.upper) < 0, "a range that is not empty");
  const auto began = readClock();
  cursor.open(*call.attachment().db, options);
  rocksdb::Iterator& iterator = *cursor.iterator;
  if (reverse) iterator.SeekToLast();
  else iterator.SeekToFirst();
  const auto seekTime = std::max(readClock() - began, std::chrono::nanoseconds(0));

  // New memory for each page would cost a page fault for every 4 KiB.
  thread_local string spare;
  Output page{std::move(spare)};
  page.bytes.clear();
  string last;
  bool mayExpire = false;
  size_t bytes = 0, cutBytes = 0;
  for (size_t rows = 0; iterator.Valid() && rows < limit && bytes < maxBytes && cutBytes < cutBytesMax; rows++) {
    const Slice key = iterator.key(), userKey = withoutPrefix(key, userKeyAt), whole = iterator.value();
    const Slice value(whole.data(), std::min(whole.size(), valueBytesMax));
    if (value.size() < whole.size()) cutBytes += whole.size();
    if (rows == 0) reservePage(page.bytes, key.size() + value.size() + 1, limit, maxBytes);
    putHeader(page.bytes, rowsTag, fieldSize(userKey) + fieldSize(value));
    putField(page.bytes, rowKeyTag, userKey);
    putField(page.bytes, rowValueTag, value);
    mayExpire = mayExpire || (!value.empty() && value[0] == expiringLayout);
    bytes += key.size() + value.size();
    last.assign(key.data(), key.size());
    if (reverse) iterator.Prev();
    else iterator.Next();
  }
  if (iterator.status().IsIncomplete()) return nullptr;
  check(iterator.status());
  if (iterator.Valid()) {
    page.bytes += {moreTag, 1};
    putField(page.bytes, nextKeyTag, withoutPrefix(reverse ? last : last + '\0', encodedKeyAt));
  }
  page.numbers[0] = mayExpire;
  page.numbers[1] = iterator.Valid();
  napi_value result = page.toValue(call.env), lastKey;
  check(napi_create_string_latin1(call.env, last.data(), last.size(), &lastKey));
  check(napi_set_element(call.env, result, 3, lastKey));
  check(napi_set_element(call.env, result, 4, toNumber(call.env, static_cast<size_t>(seekTime.count()))));
  if (page.bytes.capacity() <= spareBytesMax) spare = std::move(page.bytes);
  return result;
}

napi_value listKeys(const Call& call) {
  const Slice lower = call.bytes(1), upper = call.bytes(2);
  const bool reverse = call.flag(3);
  const size_t limit = call.count(4);
  const auto iterator = openLocations(*call.attachment().db, lower, upper, call.count(5));
  if (reverse) iterator->SeekToLast();
  else iterator->SeekToFirst();
  Output list;
  for (size_t rows = 1; iterator->Valid(); rows++) {
    const size_t at = list.bytes.size();
    list.bytes.resize(at + sizeof(uint32_t) + iterator->key().size());
    putValue(list.bytes.data() + at, iterator->key());
    if (rows >= limit) break;
    if (reverse) iterator->Prev();
    else iterator->Next();
  }
  if (iterator->status().IsIncomplete()) return nullptr;
  check(iterator->status());
  return list.toValue(call.env);
}

napi_value readBlobsAhead(const Call& call) {
  const BlobReadAhead::Page page{call.bytes(1).ToString(), call.bytes(2).ToString(), call.flag(3),
                                 call.count(4), call.count(5), call.count(6)};
  return startJob(call, nullptr, [db = call.attachment().db, page](Output&) { BlobReadAhead(*db).fetch(page); });
}

// Packed rows (src/storage/packed_rows.ts)

constexpr size_t headBytes = 9;

void putLength(char* at, size_t length) {
  for (int shift : {24, 16, 8, 0}) *at++ = static_cast<char>(length >> shift);
}

size_t readLength(const char* at) {
  size_t length = 0;
  for (int i = 0; i < 4; i++) length = length << 8 | static_cast<unsigned char>(at[i]);
  return length;
}

napi_value openView(const Call& call) {
  Attachment& attachment = call.attachment();
  rocksdb::ReadOptions options;
  options.readahead_size = call.count(1);
  auto view = std::make_unique<View>(*attachment.db);
  view->open(*attachment.db, options);
  return toNumber(call.env, attachment.add(std::move(view)));
}

napi_value packPage(const Call& call) {
  View& view = call.attachment().idle<View>(call.count(1));
  const size_t limit = call.count(4), maxBytes = call.count(5), tag = call.count(6), skip = call.count(7);
  // A seek would discard what the iterator has read ahead.
  const bool continues = std::exchange(view.nextStart, {}) == call.bytes(2).ToString() && view.upper == call.bytes(3);
  if (!continues) view.setBounds(call.bytes(2), call.bytes(3));
  return startJob(call, &view, [=, &view](Output& page) {
    if (view.lower.compare(view.upper) >= 0) return;
    rocksdb::Iterator& iterator = *view.iterator;
    if (!continues) {
      view.readAhead.restart(view.upper);
      iterator.Seek(view.lower);
    }
    page.bytes = std::move(view.spare);
    page.bytes.clear();
    string last;
    size_t rows = 0, bytes = 0;
    for (; iterator.Valid() && rows < limit && bytes < maxBytes; iterator.Next(), rows++) {
      const Slice key = iterator.key(), rest = withoutPrefix(key, skip), value = iterator.value();
      if (rows == 0) reservePage(page.bytes, key.size() + value.size() + 1, limit, maxBytes);
      view.readAhead.advance(key, value.size());
      char head[headBytes] = {static_cast<char>(tag)};
      putLength(head + 1, rest.size());
      putLength(head + 5, value.size());
      page.bytes.append(head, headBytes).append(rest.data(), rest.size()).append(value.data(), value.size());
      bytes += key.size() + value.size();
      last.assign(key.data(), key.size());
    }
    check(iterator.status());
    page.numbers[0] = rows;
    page.numbers[1] = page.bytes.size();
    if (!iterator.Valid()) return;
    view.nextStart = last + '\0';
    page.bytes += *view.nextStart;
  });
}

// Table files

napi_value openTable(const Call& call) {
  Attachment& attachment = call.attachment();
  rocksdb::Options options = attachment.db->GetOptions();
  // This writer has no target file size, so by default it would buffer the whole file to train a dictionary.
  options.compression_opts.max_dict_buffer_bytes = call.count(3);
  options.bottommost_compression_opts.max_dict_buffer_bytes = call.count(3);
  rocksdb::EnvOptions files(options);
  files.bytes_per_sync = call.count(2);
  auto table = std::make_unique<Table>(files, options);
  check(table->writer.Open(call.bytes(1).ToString()));
  return toNumber(call.env, attachment.add(std::move(table)));
}

void appendRun(rocksdb::SstFileWriter& writer, Slice prefix, Slice rest) {
  string key;
  while (!rest.empty()) {
    require(rest.size() >= headBytes, "whole rows");
    const size_t keySize = readLength(rest.data() + 1), valueSize = readLength(rest.data() + 5);
    rest.remove_prefix(headBytes);
    require(rest.size() >= keySize + valueSize, "whole rows");
    key.assign(prefix.data(), prefix.size()).append(rest.data(), keySize);
    const Status status = writer.Put(key, Slice(rest.data() + keySize, valueSize));
    if (status.IsInvalidArgument()) throw Failure("UNSORTED", status.ToString());
    check(status);
    rest.remove_prefix(keySize + valueSize);
  }
}

napi_value appendRows(const Call& call) {
  Table& table = call.attachment().idle<Table>(call.count(1));
  const Slice prefix = call.bytes(2);
  const std::vector<Slice> runs = call.buffers(3);
  return startJob(call, &table, [=, &table](Output&) {
    for (Slice run : runs) appendRun(table.writer, prefix, run);
  });
}

napi_value finishTable(const Call& call) {
  Table& table = call.attachment().idle<Table>(call.count(1));
  return startJob(call, &table, [&table](Output&) { check(table.writer.Finish()); });
}

napi_value ingest(const Call& call) {
  return startJob(call, nullptr, [db = call.attachment().db, path = call.bytes(1).ToString()](Output&) {
    rocksdb::IngestExternalFileOptions options;
    options.move_files = true;
    // If the write buffer has tombstones in the file's range, it must be flushed first. RocksDB would stop
    // all writes for that flush, whereas they continue during an ordinary one.
    options.allow_blocking_flush = false;
    const Status status = db->IngestExternalFile({path}, options);
    if (!status.IsInvalidArgument()) return check(status);
    check(db->Flush(rocksdb::FlushOptions()));
    options.allow_blocking_flush = true;
    check(db->IngestExternalFile({path}, options));
  });
}

// Options and compactions

void applyOptions(rocksdb::DB& db, const string& text) {
  std::unordered_map<string, string> options;
  check(rocksdb::StringToMap(text, &options));
  check(db.SetOptions(options));
}

napi_value setOptions(const Call& call) {
  applyOptions(*call.attachment().db, call.bytes(1).ToString());
  return nullptr;
}

napi_value setOptionsLater(const Call& call) {
  return startJob(call, nullptr,
                  [db = call.attachment().db, text = call.bytes(1).ToString()](Output&) { applyOptions(*db, text); });
}

napi_value startFlush(const Call& call) {
  rocksdb::FlushOptions options;
  options.wait = false;
  // Otherwise the call would block this thread until compactions have caught up.
  options.allow_write_stall = true;
  check(call.attachment().db->Flush(options));
  return nullptr;
}

napi_value flush(const Call& call) {
  return startJob(call, nullptr, [db = call.attachment().db](Output&) { check(db->Flush(rocksdb::FlushOptions())); });
}

napi_value listFiles(const Call& call) {
  return startJob(call, nullptr, [db = call.attachment().db](Output& list) {
    const auto numbers = data_files::list(*db);
    list.bytes.assign(reinterpret_cast<const char*>(numbers.data()), numbers.size() * sizeof(uint64_t));
  });
}

napi_value pushDown(const Call& call) {
  return startJob(call, nullptr, [db = call.attachment().db](Output&) { check(data_files::pushDown(*db)); });
}

/** Returns the function that ends the hold. So does the end of this thread. */
napi_value holdCompactions(const Call& call) {
  using data_files::CompactionHold;
  auto hold = std::make_unique<CompactionHold>(call.count(0));
  auto end = [](napi_env env, napi_callback_info info) -> napi_value {
    void* pointer = nullptr;
    if (napi_get_cb_info(env, info, nullptr, nullptr, nullptr, &pointer) == napi_ok)
      static_cast<CompactionHold*>(pointer)->release();
    return nullptr;
  };
  auto finalize = [](napi_env, void* pointer, void*) { delete static_cast<CompactionHold*>(pointer); };
  napi_value function;
  check(napi_create_function(call.env, "release", NAPI_AUTO_LENGTH, end, hold.get(), &function));
  check(napi_add_finalizer(call.env, function, hold.get(), finalize, nullptr, nullptr));
  hold.release();
  return function;
}

napi_value rewriteTables(const Call& call) {
  std::vector<string> names;
  for (Slice name : call.buffers(1)) names.push_back(name.ToString());
  const int level = static_cast<int>(call.count(2));
  const size_t fileBytes = call.count(3);
  const bool isFromLevel0 = call.flag(4);
  return startJob(call, nullptr, [=, db = call.attachment().db](Output& output) {
    const Status status = data_files::rewrite(*db, names, level, fileBytes, isFromLevel0);
    // Another compaction has one of the files, or has replaced it.
    if (status.IsAborted() || status.IsInvalidArgument()) return;
    check(status);
    output.numbers[0] = 1;
  });
}

// Checksums

napi_value foldCrc(const Call& call) {
  const Slice bytes = call.bytes(0);
  const size_t blocks = bytes.size() / crc_folding::blockBytes;
  if (blocks < crc_folding::lanes || !crc_folding::isSupported()) return nullptr;
  const auto folded = crc_folding::fold(bytes.data(), blocks);
  napi_value result;
  check(napi_create_buffer_copy(call.env, sizeof folded, &folded, nullptr, &result));
  return result;
}

// The allocator

napi_value limitAllocator([[maybe_unused]] const Call& call) {
#ifdef __GLIBC__
  const int mapped = mallopt(M_MMAP_THRESHOLD, static_cast<int>(call.count(0)));
  const int trimmed = mallopt(M_TRIM_THRESHOLD, static_cast<int>(call.count(1)));
  require(mapped == 1 && trimmed == 1, "thresholds that the allocator accepts");
#endif
  return nullptr;
}

}  // namespace

NAPI_MODULE_INIT() {
  const std::pair<const char*, napi_callback> functions[] = {
      {"attach", exported<attach>},
      {"detach", exported<detach>},
      {"close", exported<closeResource>},
      {"setOptions", exported<setOptions>},
      {"setOptionsLater", exported<setOptionsLater>},
      {"startFlush", exported<startFlush>},
      {"flush", exported<flush>},
      {"listFiles", exported<listFiles>},
      {"pushDown", exported<pushDown>},
      {"holdCompactions", exported<holdCompactions>},
      {"rewriteTables", exported<rewriteTables>},
      {"startGet", exported<startGet>},
      {"encodePage", exported<encodePage>},
      {"listKeys", exported<listKeys>},
      {"readBlobsAhead", exported<readBlobsAhead>},
      {"openView", exported<openView>},
      {"packPage", exported<packPage>},
      {"openTable", exported<openTable>},
      {"appendRows", exported<appendRows>},
      {"finishTable", exported<finishTable>},
      {"ingest", exported<ingest>},
      {"foldCrc", exported<foldCrc>},
      {"limitAllocator", exported<limitAllocator>},
  };
  for (const auto& [name, callback] : functions) {
    napi_value function;
    if (napi_create_function(env, name, NAPI_AUTO_LENGTH, callback, nullptr, &function) != napi_ok) return nullptr;
    if (napi_set_named_property(env, exports, name, function) != napi_ok) return nullptr;
  }
  return exports;
}
