/* Preloaded into a daemon, this lets days pass at once. calendar.rs writes the table.
 *
 * libfaketime will not do: the history ages by change times, which the daemon reads without libc. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/futex.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

#if defined(__x86_64__)
static const int REGISTERS[] = {REG_RDI, REG_RSI, REG_RDX, REG_R10, REG_R8};
#define ARGUMENT(context, number) ((context)->uc_mcontext.gregs[REGISTERS[number]])
#define RESULT(context) ((context)->uc_mcontext.gregs[REG_RAX])
#else
#define ARGUMENT(context, number) ((context)->uc_mcontext.regs[number])
#define RESULT(context) ARGUMENT(context, 0)
#endif

enum {
    DAY = 86400,
    DAYS_MAX = 4096,
    /* statx(2) has five arguments. With this as a sixth, the filter lets it through. */
    PASS = 0x59454152,
};

/* The real times in nanoseconds at which a day is added, and then zeros. */
static const volatile int64_t *midnights;
static int (*libc_clock)(clockid_t, struct timespec *);
static long (*libc_syscall)(long, ...);
/* How far the monotonic clock of this thread was ahead when it was read last. */
static __thread int64_t lead;

/* The seconds to add to a time. One that lies a day ahead has them already: it came from another daemon. */
static int64_t skipped_before(int64_t seconds, int64_t nanoseconds) {
    if (seconds >= midnights[0] / 1000000000 + DAY) return 0;
    int64_t moment = seconds * 1000000000 + nanoseconds, days = 0;
    while (midnights[days] != 0 && midnights[days] <= moment) days++;
    return days * DAY;
}

/* The timers of the store have to see the days pass. Raft's must not, or each night would look like an outage. */
static int is_thread_of_store(void) {
    static __thread char name[16];
    if (name[0] == 0) prctl(PR_GET_NAME, name);
    return strstr("apply content syncer watch", name) != NULL;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = libc_clock(clock, time);
    if (clock == CLOCK_REALTIME) {
        time->tv_sec += skipped_before(time->tv_sec, time->tv_nsec);
    } else if (clock == CLOCK_MONOTONIC && is_thread_of_store()) {
        struct timespec now;
        libc_clock(CLOCK_REALTIME, &now);
        lead = skipped_before(now.tv_sec, now.tv_nsec);
        time->tv_sec += lead;
    }
    return result;
}

/* A thread sleeps until a time of its own monotonic clock, which the kernel does not know. */
long with_real_deadline(long, long, long, long, const struct timespec *, long, long) __asm__("syscall");
long with_real_deadline(long number, long address, long operation, long value, const struct timespec *deadline, long other, long bits) {
    struct timespec real;
    if (number == SYS_futex && (operation & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET && deadline != NULL) {
        real = (struct timespec){deadline->tv_sec - lead, deadline->tv_nsec};
        deadline = &real;
    }
    return libc_syscall(number, address, operation, value, deadline, other, bits);
}

static void answer_statx(int signal, siginfo_t *info, void *pointer) {
    (void)signal, (void)info;
    ucontext_t *context = pointer;
    struct statx *found = (struct statx *)ARGUMENT(context, 4);
    int callers_errno = errno;
    if (libc_syscall(SYS_statx, ARGUMENT(context, 0), ARGUMENT(context, 1), ARGUMENT(context, 2), ARGUMENT(context, 3), found, (long)PASS) == 0) {
        struct statx_timestamp *times[] = {&found->stx_btime, &found->stx_ctime, &found->stx_mtime};
        for (int at = 0; at < 3; at++) times[at]->tv_sec += skipped_before(times[at]->tv_sec, times[at]->tv_nsec);
        RESULT(context) = 0;
    } else {
        RESULT(context) = -errno;
    }
    errno = callers_errno;
}

__attribute__((constructor)) static void install(void) {
    libc_clock = dlsym(RTLD_NEXT, "clock_gettime");
    libc_syscall = dlsym(RTLD_NEXT, "syscall");
    int table = open(TABLE, O_RDONLY);
    midnights = mmap(NULL, DAYS_MAX * sizeof *midnights, PROT_READ, MAP_SHARED, table, 0);
    close(table);
    struct sigaction action = {.sa_sigaction = answer_statx, .sa_flags = SA_SIGINFO};
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_statx, 0, 2),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[5])),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, PASS, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRAP),
    };
    struct sock_fprog program = {sizeof filter / sizeof *filter, filter};
    if (midnights == MAP_FAILED || sigaction(SIGSYS, &action, NULL) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program)) abort();
}
