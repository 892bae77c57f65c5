// Threads that read single keys concurrently, for a disk that makes reads wait. Unlike worker threads, they
// start in microseconds and have no heap, so a store can afford many of them at once.
#pragma once

#include <pthread.h>
#include <rocksdb/db.h>
#include <rocksdb/snapshot.h>

#include <algorithm>
#include <condition_variable>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

/** See ReadWindow in src/storage/rocksdb/read_window.ts. */
struct ReadWindow {
  size_t bytesMax, keys, roomBytesMin;
  size_t bytes = 0, largestBytes = 1;

  bool isExceeded() const { return bytes > bytesMax; }

  void add(size_t valueBytes) {
    bytes += valueBytes;
    largestBytes = std::max(largestBytes, valueBytes);
    if (!isExceeded()) keys = std::clamp<size_t>(std::max(roomBytesMin, bytesMax - bytes) / largestBytes, 1, keys + 1);
  }
};

/** The keys of one request. They are read from one snapshot, so later writes need not wait for them. */
struct Get {
  rocksdb::ManagedSnapshot snapshot;
  const std::vector<std::string> keys;
  ReadWindow window;
  std::vector<std::optional<std::string>> values;
  /** The first failure. */
  rocksdb::Status status;
  size_t started = 0, finished = 0;
  bool isWaiting = true;

  Get(rocksdb::DB& db, std::vector<std::string> wanted, ReadWindow window)
      : snapshot(&db), keys(std::move(wanted)), window(window), values(keys.size()) {}

  bool mayStart() const {
    return started < keys.size() && status.ok() && !window.isExceeded() && started - finished < window.keys;
  }
};

/** One thread owns an instance, and calls all of its methods. */
class GetThreads {
 public:
  /** A reading thread calls `onFinished` when takeFinished() has something new to return. */
  GetThreads(rocksdb::DB& db, size_t threadsMax, std::function<void()> onFinished)
      : db(db), threadsMax(threadsMax), onFinished(std::move(onFinished)) {}

  /** Waits for the reads that are running, and abandons the others. */
  ~GetThreads() {
    {
      const std::lock_guard lock(mutex);
      isClosed = true;
    }
    hasWork.notify_all();
    for (std::thread& thread : threads) thread.join();
  }

  size_t size() const { return threads.size(); }

  /** Returns null if no thread is running and none can start. */
  const Get* start(std::vector<std::string> keys, ReadWindow window) {
    const auto get = std::make_shared<Get>(db, std::move(keys), window);
    if (!startThreads(unfinishedKeys + get->keys.size())) return nullptr;
    unfinishedKeys += get->keys.size();
    {
      const std::lock_guard lock(mutex);
      waiting.push_back(get);
    }
    for (size_t i = 0; i < std::min(get->keys.size(), threads.size()); i++) hasWork.notify_one();
    return get.get();
  }

  std::vector<std::shared_ptr<Get>> takeFinished() {
    const std::lock_guard lock(mutex);
    for (const auto& get : finished) unfinishedKeys -= get->keys.size();
    return std::exchange(finished, {});
  }

 private:
  rocksdb::DB& db;
  const size_t threadsMax;
  const std::function<void()> onFinished;
  std::vector<std::thread> threads;
  size_t unfinishedKeys = 0;

  /** Guards the members below, and the results and counters of each Get. */
  std::mutex mutex;
  std::condition_variable hasWork;
  /** A request goes to the back after each key, so that a read of many keys does not delay small ones. */
  std::deque<std::shared_ptr<Get>> waiting;
  std::vector<std::shared_ptr<Get>> finished;
  bool isClosed = false;

  bool startThreads(size_t wanted) {
    try {
      while (threads.size() < std::min(wanted, threadsMax)) threads.emplace_back([this] { run(); });
    } catch (const std::system_error&) {
      // The process has no thread to spare. Reads work with fewer threads, only slower.
    }
    return !threads.empty();
  }

  void run() {
    pthread_setname_np(pthread_self(), "skerry-get");
    std::unique_lock lock(mutex);
    for (;;) {
      hasWork.wait(lock, [this] { return isClosed || !waiting.empty(); });
      if (isClosed) return;
      std::shared_ptr<Get> get = std::move(waiting.front());
      waiting.pop_front();
      get->isWaiting = false;
      if (get->mayStart()) {
        const size_t at = get->started++;
        // Threads fall asleep while a window is full.
        if (offer(get)) hasWork.notify_one();
        read(*get, at, lock);
        get->finished++;
        offer(get);
      }
      if (get->isWaiting || get->finished < get->started) continue;
      finished.push_back(std::move(get));
      if (finished.size() > 1) continue;
      lock.unlock();
      onFinished();
      lock.lock();
    }
  }

  /** Queues the request if another of its keys may be read now. */
  bool offer(const std::shared_ptr<Get>& get) {
    if (get->isWaiting || !get->mayStart()) return false;
    get->isWaiting = true;
    waiting.push_back(get);
    return true;
  }

  /** Releases the lock while it waits for the disk. */
  void read(Get& get, size_t at, std::unique_lock<std::mutex>& lock) {
    lock.unlock();
    rocksdb::ReadOptions options;
    options.snapshot = get.snapshot.snapshot();
    std::string value;
    const rocksdb::Status status = db.Get(options, get.keys[at], &value);
    lock.lock();
    get.window.add(status.ok() ? value.size() : 0);
    if (status.ok()) {
      get.values[at] = std::move(value);
    } else if (!status.IsNotFound() && get.status.ok()) {
      get.status = status;
    }
  }
};
