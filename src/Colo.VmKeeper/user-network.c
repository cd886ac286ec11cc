/* SPDX-License-Identifier: Apache-2.0 OR GPL-2.0-or-later
 *
 * A preloaded library that keeps a guest on QEMU's user network away from the host's loopback. QEMU has no option for that. The switch of
 * libslirp would drop the answers of forwarded UDP ports, and would still pass a packet that the guest addresses to 127.0.0.1.
 *
 * libslirp connects and sends for the guest only within slirp_input. So the check sees the translated address, and QEMU's own connections
 * are not affected. The declarations are those of Linux, so that the build needs no headers of the C library.
 */
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { AF_INET = 2, AF_INET6 = 10, ENETUNREACH = 101, DNS_PORT = 53, DESTINATION_OFFSET = 30 };

struct address {
    uint16_t family;
    uint8_t port[2];
    uint8_t ip[4];
};

/* The start of SlirpConfig. */
struct config {
    uint32_t version;
    int restricted;
};

void *dlsym(void *handle, const char *name);
int *__errno_location(void);

/* The function that this library hides. The handle is RTLD_NEXT. */
#define NEXT(name) __extension__({ static __typeof__(name) *next; next ? next : (next = dlsym((void *)-1, #name)); })

/* The guest's frame that this thread is processing. */
static __thread enum { NO_FRAME, FOR_RESOLVER, FOR_OTHERS } frame;

/* For each port of the loopback, the socket that has last received a datagram from it, plus one. */
static int receivers[1 << 16];

static int port_of(const struct address *address)
{
    return address->port[0] << 8 | address->port[1];
}

/* Linux treats 0.0.0.0 as the loopback. */
static bool is_loopback(const struct address *address)
{
    return address->family == AF_INET && (address->ip[0] == 127 || address->ip[0] == 0);
}

/* The host's resolver may be on the loopback. */
static bool is_forbidden(const struct address *to)
{
    return frame != NO_FRAME && to && (to->family == AF_INET6 || is_loopback(to)) && !(frame == FOR_RESOLVER && port_of(to) == DNS_PORT);
}

static int reject(void)
{
    *__errno_location() = ENETUNREACH;
    return -1;
}

/* The keeper passes restrict=on. So if this library is not in effect, the guest has no outgoing network. */
void *slirp_new(struct config *config, const void *callbacks, void *opaque)
{
    config->restricted = 0;
    return NEXT(slirp_new)(config, callbacks, opaque);
}

void slirp_input(void *slirp, const uint8_t *bytes, int length)
{
    const uint8_t *ip = bytes + DESTINATION_OFFSET;
    int outer = frame;
    frame = length >= DESTINATION_OFFSET + 4 && ip[0] == 10 && ip[1] == 0 && ip[2] == 2 && ip[3] == 3 ? FOR_RESOLVER : FOR_OTHERS;
    NEXT(slirp_input)(slirp, bytes, length);
    frame = outer;
}

int connect(int socket, const struct address *to, unsigned size)
{
    return is_forbidden(to) ? reject() : NEXT(connect)(socket, to, size);
}

/* A forwarded UDP port may answer its clients. */
ptrdiff_t sendto(int socket, const void *bytes, size_t length, int flags, const struct address *to, unsigned size)
{
    return is_forbidden(to) && receivers[port_of(to)] != socket + 1 ? reject() : NEXT(sendto)(socket, bytes, length, flags, to, size);
}

ptrdiff_t recvfrom(int socket, void *bytes, size_t length, int flags, struct address *from, unsigned *size)
{
    ptrdiff_t received = NEXT(recvfrom)(socket, bytes, length, flags, from, size);
    if (received >= 0 && from && *size >= sizeof *from && is_loopback(from) && port_of(from) != DNS_PORT) {
        receivers[port_of(from)] = socket + 1;
    }

    return received;
}
