// The file that $SLOW_DISK names. slow_disk.ts rewrites it while the servers run.
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

struct disk_delays {
  int32_t pid;      // The process whose disk is slow, or 0 for all processes.
  int32_t sync_us;  // A negative value blocks syncs until it changes.
  int32_t read_us;
};

static const volatile struct disk_delays* delays;

static void map_delays(void) {
  const char* path = getenv("SLOW_DISK");
  delays = mmap(NULL, sizeof *delays, PROT_READ, MAP_SHARED, path == NULL ? -1 : open(path, O_RDONLY | O_CLOEXEC), 0);
  if (delays != MAP_FAILED) return;
  perror("SLOW_DISK must name a file");
  exit(1);
}

static int is_slow(pid_t pid) { return delays->pid == 0 || delays->pid == pid; }

static void delay_sync(pid_t pid) {
  if (is_slow(pid) && delays->sync_us > 0) usleep(delays->sync_us);
  while (is_slow(pid) && delays->sync_us < 0) usleep(10000);
}
