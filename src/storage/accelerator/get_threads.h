// Threads that read single keys concurrently, for a disk that makes reads wait. Unlike worker threads, they
// start in microseconds and have no heap, so a store can afford many of them at once.
#pragma once

#include <pthread.h>
#include <rocksdb/db.h>
#include <rocksdb/snapshot.h>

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

/** The keys of one request. They are read from one snapshot, so later writes need not wait for them. */
struct Get {
  rocksdb::ManagedSnapshot snapshot;
  const std::vector<std::string> keys;
  const size_t bytesMax;
  std::vector<std::optional<std::string>> values;
  /** The first failure. */
  rocksdb::Status status;
  size_t bytes = 0, started = 0, finished = 0;

  Get(rocksdb::DB& db, std::vector<std::string> wanted, size_t bytesMax)
      : snapshot(&db), keys(std::move(wanted)), bytesMax(bytesMax), values(keys.size()) {}

  bool isTooLarge() const { return bytes > bytesMax; }
  bool hasFailed() const { return isTooLarge() || !status.ok(); }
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
  const Get* start(std::vector<std::string> keys, size_t bytesMax) {
    const auto get = std::make_shared<Get>(db, std::move(keys), bytesMax);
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
      const size_t at = get->started++;
      if (get->started < get->keys.size()) waiting.push_back(get);
      if (!get->hasFailed()) read(*get, at, lock);
      if (++get->finished < get->keys.size()) continue;
      finished.push_back(std::move(get));
      if (finished.size() > 1) continue;
      lock.unlock();
      onFinished();
      lock.lock();
    }
  }

  /** Releases the lock while it waits for the disk. */
  void read(Get& get, size_t at, std::unique_lock<std::mutex>& lock) {
    lock.unlock();
    rocksdb::ReadOptions options;
    options.snapshot = get.snapshot.snapshot();
    std::string value;
    const rocksdb::Status status = db.Get(options, get.keys[at], &value);
    lock.lock();
    if (status.ok()) {
      get.bytes += value.size();
      get.values[at] = std::move(value);
    } else if (!status.IsNotFound() && get.status.ok()) {
      get.status = status;
    }
  }
};
