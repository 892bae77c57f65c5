// A library for LD_PRELOAD that kills its process immediately before a chosen step (move_crashes.long.test.ts).
//
// A step is a call that syncs, links, renames or removes a file, or a bulk write that completes another MiB.
// While the file named by CRASH_STEP_FILE contains "COUNT TEXT", each step whose description contains TEXT
// lowers COUNT. At 0, the file gets that description instead, and the process is killed.
#include <dlfcn.h>
#include <signal.h>
#include <sys/uio.h>
#include <unistd.h>

#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <mutex>

namespace {

void step(const char* call, const char* path) {
  static std::mutex mutex;
  const std::lock_guard lock(mutex);
  const char* name = std::getenv("CRASH_STEP_FILE");
  FILE* file = name == nullptr ? nullptr : std::fopen(name, "r+e");
  if (file == nullptr) return;
  char description[4200], text[64];
  std::snprintf(description, sizeof description, "%s:%s", call, path);
  int count = 0;
  if (std::fscanf(file, "%d %63s", &count, text) == 2 && count > 0 && std::strstr(description, text) != nullptr) {
    std::rewind(file);
    std::fprintf(file, "%d %s\n", count - 1, count == 1 ? description : text);
    std::fflush(file);
    if (count == 1 && access(name, F_OK) == 0) kill(getpid(), SIGKILL);
  }
  std::fclose(file);
}

void step(const char* call, int descriptor) {
  char link[64], path[4096] = {};
  std::snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
  step(call, readlink(link, path, sizeof path - 1) > 0 ? path : "");
}

void countWrite(int descriptor, size_t bytes) {
  constexpr size_t bulkBytesMin = 64 << 10, stepBytes = 1 << 20;
  static std::atomic<size_t> total;
  if (bytes >= bulkBytesMin && total.fetch_add(bytes) % stepBytes + bytes >= stepBytes) step("write", descriptor);
}

}  // namespace

#define CALL_NEXT(name, ...) reinterpret_cast<decltype(&name)>(dlsym(RTLD_NEXT, #name))(__VA_ARGS__)

extern "C" {

int fsync(int descriptor) { return step("sync", descriptor), CALL_NEXT(fsync, descriptor); }
int fdatasync(int descriptor) { return step("sync", descriptor), CALL_NEXT(fdatasync, descriptor); }
int link(const char* from, const char* to) { return step("hardlink", to), CALL_NEXT(link, from, to); }
int rename(const char* from, const char* to) { return step("rename", to), CALL_NEXT(rename, from, to); }
int unlink(const char* path) { return step("unlink", path), CALL_NEXT(unlink, path); }

ssize_t write(int descriptor, const void* bytes, size_t size) {
  countWrite(descriptor, size);
  return CALL_NEXT(write, descriptor, bytes, size);
}

ssize_t writev(int descriptor, const iovec* parts, int count) {
  size_t size = 0;
  for (int i = 0; i < count; i++) size += parts[i].iov_len;
  countWrite(descriptor, size);
  return CALL_NEXT(writev, descriptor, parts, count);
}
}
