/*
 * Limits a process's durable writes to SLOW_DISK_BYTES_PER_SECOND, for Node and Java alike. Load it with LD_PRELOAD.
 *
 * As on a real disk, a write to the page cache is immediate. An fsync, or a write with O_DSYNC, returns when the disk
 * has had the time for the file's new bytes, after those of all earlier fsyncs.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define FILES_MAX 65536
#define NS_PER_SECOND 1000000000LL

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static long long dirty_bytes[FILES_MAX];
static long long busy_until_ns;

static long long now_ns(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * NS_PER_SECOND + time.tv_nsec;
}

/* The real call has run since began_ns, and its duration overlaps with the disk's. */
static void flush(int fd, long long began_ns) {
  if (fd < 0 || fd >= FILES_MAX) return;
  long long bytes_per_second = atoll(getenv("SLOW_DISK_BYTES_PER_SECOND"));
  pthread_mutex_lock(&lock);
  if (busy_until_ns < began_ns) busy_until_ns = began_ns;
  busy_until_ns += dirty_bytes[fd] * NS_PER_SECOND / bytes_per_second;
  dirty_bytes[fd] = 0;
  struct timespec until = {busy_until_ns / NS_PER_SECOND, busy_until_ns % NS_PER_SECOND};
  pthread_mutex_unlock(&lock);
  while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL) == EINTR) continue;
}

static void written(int fd, ssize_t bytes, long long began_ns) {
  struct stat file;
  if (bytes <= 0 || fd >= FILES_MAX || fstat(fd, &file) != 0 || !S_ISREG(file.st_mode)) return;
  pthread_mutex_lock(&lock);
  dirty_bytes[fd] += bytes;
  pthread_mutex_unlock(&lock);
  if (fcntl(fd, F_GETFL) & O_DSYNC) flush(fd, began_ns);
}

#define WRAP(type, name, parameters, arguments, after)  \
  type name parameters {                                \
    static type(*real) parameters;                      \
    if (real == NULL) real = dlsym(RTLD_NEXT, #name);   \
    long long began_ns = now_ns();                      \
    type result = real arguments;                       \
    if (result >= 0) after;                             \
    return result;                                      \
  }
#define WRAP_WRITE(name, parameters, arguments) \
  WRAP(ssize_t, name, parameters, arguments, written(fd, result, began_ns))

WRAP_WRITE(write, (int fd, const void *from, size_t count), (fd, from, count))
WRAP_WRITE(writev, (int fd, const struct iovec *from, int count), (fd, from, count))
WRAP_WRITE(pwrite, (int fd, const void *from, size_t count, off_t at), (fd, from, count, at))
WRAP_WRITE(pwrite64, (int fd, const void *from, size_t count, off64_t at), (fd, from, count, at))
WRAP_WRITE(pwritev, (int fd, const struct iovec *from, int count, off_t at), (fd, from, count, at))
WRAP_WRITE(pwritev64, (int fd, const struct iovec *from, int count, off64_t at), (fd, from, count, at))
WRAP(int, fsync, (int fd), (fd), flush(fd, began_ns))
WRAP(int, fdatasync, (int fd), (fd), flush(fd, began_ns))
