// The least work of a claim: claim_floor MOUNT_POINT PRIMARY_FILE SECONDARY_FILE CERTIFICATE KEY
//
// The primary serves MOUNT_POINT/disk through FUSE, for a loop device. It sends each change over TLS to a second process, and answers when
// both have written it. Each process has one thread. Like the agent, it syncs a likely commit at once and skips the flush after it.
// There is no write tracking, no pacing, no timeout and no recovery.
#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/uio.h>
#include <unistd.h>

#define CHECK(condition) do { if (!(condition)) err(1, "%s", #condition); } while (0)

enum { PAGE_BYTES = 4096, MAX_WRITE_BYTES = 128 << 10, MAX_COMMIT_BYTES = 64 << 10, FILE_NODE = 2 };
enum { BATCH_REQUESTS = 8, POLLS_BEFORE_SLEEP = 200 };
enum { WRITE, COMMIT, FLUSH, PUNCH };

// The secondary answers by sending the header back.
struct change { uint64_t unique, offset, length, kind; };

static int fuse, link_socket, buffered_file, direct_file;
static SSL *tls;
static _Alignas(PAGE_BYTES) char buffer[2 * PAGE_BYTES + MAX_WRITE_BYTES];
static char *const payload = buffer + PAGE_BYTES;

static void execute(const struct change *change) {
    struct iovec data = { payload, change->length };
    bool is_direct = (change->kind == COMMIT || change->length == MAX_WRITE_BYTES) && (change->offset | change->length) % PAGE_BYTES == 0;
    int file = is_direct ? direct_file : buffered_file;
    if (change->kind == FLUSH) CHECK(fdatasync(file) == 0);
    else if (change->kind == PUNCH) CHECK(fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, change->offset, change->length) == 0);
    else CHECK(pwritev2(file, &data, 1, change->offset, change->kind == COMMIT ? RWF_DSYNC : 0) == (ssize_t)change->length);
}

static void queue(const void *data, size_t length) { CHECK(!length || SSL_write(tls, data, length) == (int)length); }

static void send_queued(void) { CHECK(BIO_flush(SSL_get_wbio(tls)) == 1); }

// Ends the process when the other one has ended.
static void receive(void *data, size_t length) {
    for (size_t done = 0, more; done < length; done += more) {
        if (SSL_read_ex(tls, (char *)data + done, length - done, &more) != 1) _exit(0);
    }
}

// Waking a process costs more than a small write.
static void wait_for(struct pollfd *sources, int count) {
    for (int polls = 0; poll(sources, count, polls < POLLS_BEFORE_SLEEP ? 0 : -1) <= 0; polls++) sched_yield();
}

static _Noreturn void run_secondary(void) {
    for (;;) {
        wait_for(&(struct pollfd){ link_socket, POLLIN, 0 }, 1);
        do {
            struct change change;
            receive(&change, sizeof change);
            receive(payload, change.kind <= COMMIT ? change.length : 0);
            execute(&change);
            queue(&change, sizeof change);
        } while (SSL_has_pending(tls));
        send_queued();
    }
}

static void answer(uint64_t unique, int error, const void *body, size_t length) {
    struct fuse_out_header header = { sizeof header + length, -error, unique };
    CHECK(writev(fuse, (struct iovec[]){ { &header, sizeof header }, { (void *)body, length } }, 2) > 0 || errno == ENOENT);
}

#define ANSWER(unique, type, ...) answer(unique, 0, &(struct type){ __VA_ARGS__ }, sizeof(struct type))

static int changes_in_flight;

// Returns false for a flush that has nothing left to do. A write is a commit if two recent flushes each followed a single write.
static bool predict_commit(struct change *change) {
    static unsigned lone_writes, changes_since_flush;
    static bool is_durable;
    if (change->kind == FLUSH) {
        bool is_needed = !is_durable || changes_in_flight > 0;
        if (changes_since_flush) lone_writes = lone_writes << 1 | (changes_since_flush == 1);
        changes_since_flush = 0;
        is_durable = true;
        return is_needed;
    }

    bool is_first = changes_since_flush++ == 0;
    is_durable &= is_first && change->kind == WRITE && change->length <= MAX_COMMIT_BYTES && (lone_writes & 0xA) == 0xA;
    if (is_durable) change->kind = COMMIT;
    return true;
}

static void start_change(struct change change) {
    if (!predict_commit(&change)) {
        answer(change.unique, 0, NULL, 0);
        return;
    }

    queue(&change, sizeof change);
    queue(payload, change.kind <= COMMIT ? change.length : 0);
    if (changes_in_flight++ == 0 || change.kind != WRITE) send_queued();
    execute(&change);
}

static void finish_changes(void) {
    do {
        struct change change;
        receive(&change, sizeof change);
        changes_in_flight--;
        if (change.kind <= COMMIT) ANSWER(change.unique, fuse_write_out, .size = change.length);
        else answer(change.unique, 0, NULL, 0);
    } while (SSL_has_pending(tls));
}

static struct fuse_attr attributes_of(uint64_t node) {
    return node == FILE_NODE
        ? (struct fuse_attr){ .ino = node, .size = lseek(buffered_file, 0, SEEK_END), .mode = 0100600, .nlink = 1, .blksize = PAGE_BYTES }
        : (struct fuse_attr){ .ino = node, .mode = 040500, .nlink = 2 };
}

// Returns false if no request waits. The data of a write lands in the aligned payload.
static bool serve_request(void) {
    struct fuse_in_header *request = (void *)(payload - sizeof(struct fuse_write_in) - sizeof *request);
    const struct fuse_write_in *io = (void *)(request + 1); // fuse_read_in begins with the same fields.
    const struct fuse_fallocate_in *hole = (void *)(request + 1);
    if (read(fuse, request, PAGE_BYTES + MAX_WRITE_BYTES) < 0) {
        if (errno == ENODEV || errno == ECONNABORTED) _exit(0);
        return false;
    }

    uint64_t unique = request->unique;
    switch (request->opcode) {
    case FUSE_WRITE: start_change((struct change){ unique, io->offset, io->size, WRITE }); break;
    case FUSE_FSYNC: start_change((struct change){ unique, 0, 0, FLUSH }); break;
    case FUSE_FALLOCATE: start_change((struct change){ unique, hole->offset, hole->length, PUNCH }); break;
    case FUSE_READ:
        CHECK(pread(buffered_file, payload, io->size, io->offset) == io->size);
        answer(unique, 0, payload, io->size);
        break;
    case FUSE_INIT:
        ANSWER(unique, fuse_init_out, .major = 7, .minor = 36, .flags = FUSE_ASYNC_DIO, .max_background = 256, .congestion_threshold = 192,
            .max_write = MAX_WRITE_BYTES);
        break;
    case FUSE_LOOKUP:
        ANSWER(unique, fuse_entry_out, .nodeid = FILE_NODE, .entry_valid = UINT32_MAX, .attr = attributes_of(FILE_NODE));
        break;
    case FUSE_GETATTR: ANSWER(unique, fuse_attr_out, .attr = attributes_of(request->nodeid)); break;
    case FUSE_OPEN: ANSWER(unique, fuse_open_out, .open_flags = FOPEN_DIRECT_IO | 1 << 6 /* FOPEN_PARALLEL_DIRECT_WRITES */); break;
    case FUSE_STATFS: ANSWER(unique, fuse_statfs_out, .st = { .bsize = PAGE_BYTES, .frsize = PAGE_BYTES }); break;
    case FUSE_RELEASE: answer(unique, 0, NULL, 0); break;
    case FUSE_FORGET: case FUSE_BATCH_FORGET: case FUSE_INTERRUPT: break;
    default: answer(unique, ENOSYS, NULL, 0);
    }

    return true;
}

static _Noreturn void run_primary(const char *mount_point, pid_t secondary) {
    char options[100];
    CHECK((fuse = open("/dev/fuse", O_RDWR | O_NONBLOCK)) >= 0);
    snprintf(options, sizeof options, "fd=%d,rootmode=40000,user_id=0,group_id=0,max_read=%d", fuse, MAX_WRITE_BYTES);
    CHECK(mount("claim_floor", mount_point, "fuse", MS_NOSUID | MS_NODEV, options) == 0);
    dprintf(STDOUT_FILENO, "%d\n", secondary);
    struct pollfd sources[] = { { link_socket, POLLIN, 0 }, { fuse, POLLIN, 0 } };
    for (;;) {
        wait_for(sources, 2);
        if (sources[0].revents) finish_changes();
        for (int served = 0; sources[1].revents && served < BATCH_REQUESTS && serve_request(); served++) {}
        send_queued();
    }
}

static void connect_over_tcp(int ends[2]) {
    struct sockaddr_in address = { .sin_family = AF_INET, .sin_addr = { htonl(INADDR_LOOPBACK) } };
    socklen_t length = sizeof address;
    int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    CHECK(bind(listener, (void *)&address, length) == 0 && listen(listener, 1) == 0);
    CHECK(getsockname(listener, (void *)&address, &length) == 0);
    CHECK(connect(ends[0] = socket(AF_INET, SOCK_STREAM, 0), (void *)&address, length) == 0);
    CHECK((ends[1] = accept(listener, NULL, NULL)) >= 0);
    close(listener);
    for (int i = 0; i < 2; i++) CHECK(setsockopt(ends[i], IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) == 0);
}

static void start_tls(bool is_primary, const char *certificate, const char *key) {
    SSL_CTX *context = SSL_CTX_new(TLS_method());
    SSL_CTX_set_num_tickets(context, 0);
    SSL_CTX_set_read_ahead(context, 1);
    CHECK(SSL_CTX_use_certificate_file(context, certificate, SSL_FILETYPE_PEM) == 1);
    CHECK(SSL_CTX_use_PrivateKey_file(context, key, SSL_FILETYPE_PEM) == 1);
    BIO *output = BIO_new(BIO_f_buffer());
    BIO_set_write_buffer_size(output, 2 * MAX_WRITE_BYTES);
    SSL_set_bio(tls = SSL_new(context), BIO_new_socket(link_socket, 0), BIO_push(output, BIO_new_socket(link_socket, 0)));
    CHECK((is_primary ? SSL_connect(tls) : SSL_accept(tls)) == 1);
}

int main(int argc, char **argv) {
    if (argc != 6) errx(2, "usage: claim_floor MOUNT_POINT PRIMARY_FILE SECONDARY_FILE CERTIFICATE KEY");
    int ends[2];
    connect_over_tcp(ends);
    pid_t child = fork();
    CHECK(child >= 0);
    link_socket = ends[child ? 0 : 1];
    close(ends[child ? 1 : 0]);
    const char *path = argv[child ? 2 : 3];
    CHECK((buffered_file = open(path, O_RDWR)) >= 0 && (direct_file = open(path, O_RDWR | O_DIRECT)) >= 0);
    posix_fadvise(buffered_file, 0, 0, POSIX_FADV_RANDOM); // The large folios of a read-ahead make small writes slow.
    start_tls(child != 0, argv[4], argv[5]);
    if (child) run_primary(argv[1], child);
    run_secondary();
}
