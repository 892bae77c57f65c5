// A library for LD_PRELOAD that delays syncs, and reads of RocksDB's table files. Any number of reads can wait in
// parallel, as on a cloud disk below its IOPS limit.
#define _GNU_SOURCE
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>

#include "disk_delays.h"

enum { descriptors_max = 65536, readaheads_max = 16, bytes_per_us = 256 };
enum { unknown, table, other };

static struct file {
  char kind;
  unsigned char next_readahead;
  struct {
    off_t start, end;
  } readaheads[readaheads_max];
} files[descriptors_max];

static pid_t own_pid;

__attribute__((constructor)) static void set_up(void) {
  own_pid = getpid();
  map_delays();
}

static int is_slow_table(int fd) {
  if (delays == NULL || delays->read_us == 0 || !is_slow(own_pid) || fd < 0 || fd >= descriptors_max) return 0;
  if (files[fd].kind == unknown) {
    char link[64], path[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path);
    files[fd].kind = length > 4 && memcmp(path + length - 4, ".sst", 4) == 0 ? table : other;
  }
  return files[fd].kind == table;
}

// A range that was read ahead is in the page cache, so reading it takes no time.
static int was_read_ahead(int fd, off_t start, off_t end) {
  for (int i = 0; i < readaheads_max; i++) {
    if (files[fd].readaheads[i].start <= start && end <= files[fd].readaheads[i].end) return 1;
  }
  return 0;
}

int close(int fd) {
  if (fd >= 0 && fd < descriptors_max && files[fd].kind != unknown) memset(&files[fd], 0, sizeof files[fd]);
  return syscall(SYS_close, fd);
}

ssize_t readahead(int fd, off64_t offset, size_t count) {
  if (is_slow_table(fd)) {
    usleep(delays->read_us + count / bytes_per_us);
    int slot = files[fd].next_readahead++ % readaheads_max;
    files[fd].readaheads[slot].start = offset;
    files[fd].readaheads[slot].end = offset + count;
  }
  return syscall(SYS_readahead, fd, offset, count);
}

ssize_t pread(int fd, void* buffer, size_t count, off_t offset) {
  if (is_slow_table(fd) && !was_read_ahead(fd, offset, offset + count)) usleep(delays->read_us + count / bytes_per_us);
  return syscall(SYS_pread64, fd, buffer, count, offset);
}

ssize_t pread64(int fd, void* buffer, size_t count, off64_t offset) { return pread(fd, buffer, count, offset); }

// The Raft log syncs by writing to a descriptor with O_DSYNC.
static void delay_synced_write(int fd) {
  if (delays != NULL && delays->sync_us != 0 && (fcntl(fd, F_GETFL) & O_DSYNC) != 0) delay_sync(own_pid);
}

ssize_t pwrite(int fd, const void* buffer, size_t count, off_t offset) {
  delay_synced_write(fd);
  return syscall(SYS_pwrite64, fd, buffer, count, offset);
}

ssize_t pwrite64(int fd, const void* buffer, size_t count, off64_t offset) { return pwrite(fd, buffer, count, offset); }

ssize_t pwritev(int fd, const struct iovec* buffers, int count, off_t offset) {
  delay_synced_write(fd);
  return syscall(SYS_pwritev, fd, buffers, count, offset, 0);
}

ssize_t pwritev64(int fd, const struct iovec* buffers, int count, off64_t offset) {
  return pwritev(fd, buffers, count, offset);
}

int fsync(int fd) {
  delay_sync(own_pid);
  return syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
  delay_sync(own_pid);
  return syscall(SYS_fdatasync, fd);
}
