// The least work of a replicated NBD write: floor SOCKET PRIMARY_FILE SECONDARY_FILE
//
// Two processes run the same loop. The primary forwards the client's bytes over TCP before it looks at them, so both write and flush
// at the same time. It replies when both are done. There are no reads, no TLS, no write tracking and no recovery.
#define _GNU_SOURCE
#include <endian.h>
#include <err.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sched.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#define CHECK(condition) do { if (!(condition)) err(1, "%s", #condition); } while (0)
#define PACKED __attribute__((packed))

enum { CMD_WRITE = 1, CMD_DISC = 2, CMD_FLUSH = 3, OPT_GO = 7, REP_ACK = 1, REP_INFO = 3, HAS_FLAGS = 1, SEND_FLUSH = 4 };
enum {
    MAX_DEPTH = 64,
    MAX_WRITE_BYTES = 1 << 20,
    DIRECT_BYTES = 128 << 10, // From this size on, a write bypasses the page cache and runs asynchronously.
    POLLS_BEFORE_SLEEP = 200, // Waking a process costs more than a small write.
};

struct PACKED request { uint32_t magic; uint16_t flags, type; uint64_t cookie, offset; uint32_t length; };
struct PACKED reply { uint32_t magic, error; uint64_t cookie; };

static int client, secondary = -1, buffered_file, direct_file, completions;
static aio_context_t aio;
static struct { uint64_t cookie; uint32_t length; int copies_left; } slots[MAX_DEPTH];
static _Alignas(4096) char payloads[MAX_DEPTH][MAX_WRITE_BYTES];
static struct reply replies[MAX_DEPTH];
static char input[64 << 10];
static size_t reply_count, input_start, input_end;

static void send_all(int fd, const void *data, size_t length) { CHECK(send(fd, data, length, MSG_NOSIGNAL) == (ssize_t)length); }

static void receive_all(int fd, void *data, size_t length) { CHECK(!length || recv(fd, data, length, MSG_WAITALL) == (ssize_t)length); }

// Returns 0 if the client has left.
static size_t receive_and_forward(char *data, size_t capacity) {
    ssize_t length = recv(client, data, capacity, 0);
    if (length <= 0) return 0;
    if (secondary >= 0) send_all(secondary, data, length);
    return length;
}

static void read_input(void *data, size_t length) {
    size_t done = input_end - input_start < length ? input_end - input_start : length;
    memcpy(data, input + input_start, done);
    input_start += done;
    for (size_t more; done < length; done += more) CHECK(more = receive_and_forward((char *)data + done, length - done));
}

static void finish_copy(int slot) {
    if (--slots[slot].copies_left == 0) replies[reply_count++] = (struct reply){ htobe32(0x67446698), 0, slots[slot].cookie };
}

// Returns false if the primary's client disconnects. The secondary keeps its connection.
static bool start_request(void) {
    struct request request;
    read_input(&request, sizeof request);
    uint32_t type = be16toh(request.type), length = be32toh(request.length);
    if (type == CMD_DISC) return secondary < 0;
    CHECK((type == CMD_WRITE || type == CMD_FLUSH) && length <= MAX_WRITE_BYTES && reply_count < MAX_DEPTH);

    int slot = 0;
    while (slots[slot].copies_left) CHECK(++slot < MAX_DEPTH);
    slots[slot].cookie = request.cookie;
    slots[slot].length = length;
    slots[slot].copies_left = secondary < 0 ? 1 : 2;
    read_input(payloads[slot], length);
    if (length >= DIRECT_BYTES) {
        struct iocb *write = &(struct iocb){
            .aio_data = slot, .aio_lio_opcode = IOCB_CMD_PWRITE, .aio_fildes = direct_file, .aio_buf = (uintptr_t)payloads[slot],
            .aio_nbytes = length, .aio_offset = be64toh(request.offset), .aio_flags = IOCB_FLAG_RESFD, .aio_resfd = completions,
        };
        CHECK(syscall(SYS_io_submit, aio, 1L, &write) == 1);
        return true;
    }

    if (type == CMD_FLUSH) CHECK(fdatasync(buffered_file) == 0);
    else CHECK(pwrite(buffered_file, payloads[slot], length, be64toh(request.offset)) == length);
    finish_copy(slot);
    return true;
}

static void finish_direct_writes(void) {
    eventfd_t count;
    struct io_event events[MAX_DEPTH];
    CHECK(eventfd_read(completions, &count) == 0);
    CHECK(syscall(SYS_io_getevents, aio, count, count, events, NULL) == (long)count);
    for (size_t i = 0; i < count; i++) {
        CHECK(events[i].res == slots[events[i].data].length);
        finish_copy(events[i].data);
    }
}

static void finish_remote_copies(void) {
    struct reply remote[MAX_DEPTH];
    ssize_t length = recv(secondary, remote, sizeof remote, 0);
    CHECK(length > 0);
    size_t count = (length + sizeof *remote - 1) / sizeof *remote;
    receive_all(secondary, (char *)remote + length, count * sizeof *remote - length);
    for (size_t i = 0; i < count; i++) {
        int slot = 0;
        while (!slots[slot].copies_left || slots[slot].cookie != remote[i].cookie) CHECK(++slot < MAX_DEPTH);
        finish_copy(slot);
    }
}

static void serve(void) {
    struct pollfd sources[] = { { completions, POLLIN, 0 }, { secondary, POLLIN, 0 }, { client, POLLIN, 0 } };
    for (;;) {
        for (int polls = 0; poll(sources, 3, polls < POLLS_BEFORE_SLEEP ? 0 : -1) <= 0; polls++) sched_yield();
        if (sources[0].revents) finish_direct_writes();
        if (sources[1].revents) finish_remote_copies();
        if (sources[2].revents && reply_count == 0) {
            input_start = 0;
            if (!(input_end = receive_and_forward(input, sizeof input))) return;
            while (input_start < input_end) if (!start_request()) return;
        }

        if (reply_count) send_all(client, replies, reply_count * sizeof *replies);
        reply_count = 0;
    }
}

static void reply_to_option(uint32_t option, uint32_t type, const void *data, uint32_t length) {
    struct PACKED { uint64_t magic; uint32_t option, type, length; } header =
        { htobe64(0x3e889045565a9), htobe32(option), htobe32(type), htobe32(length) };
    send_all(client, &header, sizeof header);
    if (length) send_all(client, data, length);
}

static void handshake(void) {
    const uint32_t unsupported = 0x80000001;
    uint32_t client_flags;
    send_all(client, "NBDMAGICIHAVEOPT\0\3", 18);
    receive_all(client, &client_flags, sizeof client_flags);
    for (;;) {
        struct PACKED { uint64_t magic; uint32_t option, length; } header;
        receive_all(client, &header, sizeof header);
        CHECK(be32toh(header.length) <= sizeof input);
        receive_all(client, input, be32toh(header.length));
        if (be32toh(header.option) == OPT_GO) break;
        reply_to_option(be32toh(header.option), unsupported, NULL, 0);
    }

    struct PACKED { uint16_t type; uint64_t size; uint16_t flags; } info =
        { 0, htobe64(lseek(buffered_file, 0, SEEK_END)), htobe16(HAS_FLAGS | SEND_FLUSH) };
    reply_to_option(OPT_GO, REP_INFO, &info, sizeof info);
    reply_to_option(OPT_GO, REP_ACK, NULL, 0);
}

static int listen_on(struct sockaddr *address, socklen_t length) {
    int listener = socket(address->sa_family, SOCK_STREAM, 0);
    CHECK(bind(listener, address, length) == 0 && listen(listener, 4) == 0 && getsockname(listener, address, &length) == 0);
    return listener;
}

static void connect_over_tcp(int ends[2]) {
    struct sockaddr_in address = { .sin_family = AF_INET, .sin_addr = { htonl(INADDR_LOOPBACK) } };
    int listener = listen_on((struct sockaddr *)&address, sizeof address), on = 1;
    CHECK(connect(ends[0] = socket(AF_INET, SOCK_STREAM, 0), (struct sockaddr *)&address, sizeof address) == 0);
    CHECK((ends[1] = accept(listener, NULL, NULL)) >= 0);
    close(listener);
    for (int i = 0; i < 2; i++) CHECK(setsockopt(ends[i], IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) == 0);
}

int main(int argc, char **argv) {
    struct sockaddr_un address = { .sun_family = AF_UNIX };
    if (argc != 4) errx(2, "usage: floor SOCKET PRIMARY_FILE SECONDARY_FILE");
    if (strlen(argv[1]) >= sizeof address.sun_path) errx(2, "the socket's path is too long: %s", argv[1]);
    int ends[2];
    connect_over_tcp(ends);
    pid_t child = fork();
    CHECK(child >= 0);
    close(ends[child ? 1 : 0]);
    const char *path = argv[child ? 2 : 3];
    CHECK((buffered_file = open(path, O_WRONLY)) >= 0 && (direct_file = open(path, O_WRONLY | O_DIRECT)) >= 0);
    CHECK((completions = eventfd(0, 0)) >= 0 && syscall(SYS_io_setup, MAX_DEPTH, &aio) == 0);
    if (!child) {
        client = ends[1];
        serve();
        return 0;
    }

    secondary = ends[0];
    strcpy(address.sun_path, argv[1]);
    int listener = listen_on((struct sockaddr *)&address, sizeof address);
    dprintf(STDOUT_FILENO, "%d\n", child);
    for (;;) {
        CHECK((client = accept(listener, NULL, NULL)) >= 0);
        handshake();
        serve();
        close(client);
    }
}
