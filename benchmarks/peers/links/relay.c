/* Delays TCP streams on loopback, for benchmarks/peer_links.py.
 *
 *     relay FD:PORT:DELAY_US ...
 *
 * Each argument is a link: an inherited listening socket, the port on 127.0.0.1 to which its connections lead, and the
 * delay in each direction. The bytes and the end of a stream arrive in order, one delay after they were sent.
 *
 * The delay counts from the kernel's time of arrival, so a late read adds nothing. Only a late write does, and the
 * relay measures that. When its input closes, it prints one line of JSON and exits.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum {
    MAX_LINKS = 256,
    MAX_STREAMS = 512,
    READ_BYTES = 1 << 16,
    WINDOW_BYTES = 1 << 24, /* A stream is not read while it holds so much, like a full TCP window. */
    LATENESS_STEP_US = 10,
    LATENESS_STEPS = 10000,
};

typedef struct {
    int listener, port;
    int64_t delay_us, bytes;
} Link;

/* The bytes of one read. An empty chunk is the end of its stream. */
typedef struct Chunk {
    struct Chunk *next;
    int64_t due_us;
    size_t size, written;
    char data[];
} Chunk;

/* One direction of a connection. The streams 2n and 2n + 1 belong together, and each writes to the other's socket. */
typedef struct {
    Link *link;
    int socket;
    Chunk *first, *last;
    size_t held_bytes;
    bool has_ended, is_blocked;
} Stream;

static Link links[MAX_LINKS];
static Stream streams[MAX_STREAMS];
static int link_count, stream_count;
static int64_t lateness_counts[LATENESS_STEPS], chunk_count;

static void fail(const char *action) {
    perror(action);
    exit(1);
}

static int64_t microseconds(struct timespec time) { return time.tv_sec * INT64_C(1000000) + time.tv_nsec / 1000; }

static int64_t clock_us(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return microseconds(time);
}

static void add_stream(Link *link, int socket) {
    int on = 1;
    if (setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) ||
        setsockopt(socket, SOL_SOCKET, SO_TIMESTAMPNS, &on, sizeof on) || fcntl(socket, F_SETFL, O_NONBLOCK))
        fail("relay: socket options");
    streams[stream_count++] = (Stream){.link = link, .socket = socket};
}

/* If nobody listens at the link's port, the caller's connection is closed. */
static void accept_connection(Link *link) {
    int caller = accept(link->listener, nullptr, nullptr);
    if (caller < 0) fail("relay: accept");
    int callee = socket(AF_INET, SOCK_STREAM, 0);
    if (callee < 0) fail("relay: socket");
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(link->port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    if (stream_count == MAX_STREAMS || connect(callee, (struct sockaddr *)&address, sizeof address)) {
        close(caller);
        close(callee);
        return;
    }
    add_stream(link, caller);
    add_stream(link, callee);
}

/* Return how long ago the last byte of a message arrived, or 0 if the kernel has not stamped it. */
static int64_t age_us(struct msghdr *message) {
    struct cmsghdr *header = CMSG_FIRSTHDR(message);
    if (!header || header->cmsg_type != SCM_TIMESTAMPNS) return 0;
    struct timespec arrival;
    memcpy(&arrival, CMSG_DATA(header), sizeof arrival);
    int64_t age = clock_us(CLOCK_REALTIME) - microseconds(arrival);
    return age > 0 ? age : 0;
}

static void read_chunk(Stream *stream) {
    static char data[READ_BYTES];
    alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(struct timespec))];
    struct iovec buffer = {data, sizeof data};
    struct msghdr message = {
        .msg_iov = &buffer, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof control};
    ssize_t result = recvmsg(stream->socket, &message, 0);
    if (result < 0 && errno == EAGAIN) return;
    size_t size = result > 0 ? (size_t)result : 0; /* A reset is passed on as the end. */
    int64_t remaining_us = stream->link->delay_us - (size ? age_us(&message) : 0);
    Chunk *chunk = malloc(sizeof *chunk + size);
    if (!chunk) fail("relay: malloc");
    *chunk = (Chunk){.due_us = clock_us(CLOCK_MONOTONIC) + remaining_us, .size = size};
    memcpy(chunk->data, data, size);
    *(stream->first ? &stream->last->next : &stream->first) = chunk;
    stream->last = chunk;
    stream->held_bytes += size;
    stream->has_ended = size == 0;
}

static void record_lateness(int64_t late_us) {
    int64_t step = late_us / LATENESS_STEP_US;
    lateness_counts[step < LATENESS_STEPS ? step : LATENESS_STEPS - 1]++;
    chunk_count++;
}

/* Bytes for a receiver that has gone are dropped. The opposite stream reports its end to the sender. */
static void write_due_chunks(Stream *stream, int receiver) {
    stream->is_blocked = false;
    while (stream->first && stream->first->due_us <= clock_us(CLOCK_MONOTONIC)) {
        Chunk *chunk = stream->first;
        if (chunk->size == 0) {
            shutdown(receiver, SHUT_WR);
        } else {
            ssize_t sent = send(receiver, chunk->data + chunk->written, chunk->size - chunk->written, MSG_NOSIGNAL);
            if (sent > 0) {
                chunk->written += (size_t)sent;
                stream->link->bytes += sent;
            }
            stream->is_blocked = sent < 0 ? errno == EAGAIN : chunk->written < chunk->size;
            if (stream->is_blocked) return;
            record_lateness(clock_us(CLOCK_MONOTONIC) - chunk->due_us);
        }
        stream->first = chunk->next;
        stream->held_bytes -= chunk->size;
        free(chunk);
    }
}

static void close_finished_connections(void) {
    for (int index = stream_count - 2; index >= 0; index -= 2) {
        Stream *pair = &streams[index];
        if (!pair[0].has_ended || pair[0].first || !pair[1].has_ended || pair[1].first) continue;
        close(pair[0].socket);
        close(pair[1].socket);
        stream_count -= 2;
        memmove(pair, &streams[stream_count], 2 * sizeof *pair);
    }
}

/* Wait for a socket or the next due chunk, and serve them. Return false once the input has closed. */
static bool serve(void) {
    static struct pollfd polls[1 + MAX_LINKS + MAX_STREAMS];
    struct pollfd *link_polls = polls + 1, *stream_polls = link_polls + link_count;
    int64_t next_us = INT64_MAX;
    polls[0] = (struct pollfd){.fd = STDIN_FILENO, .events = POLLIN};
    for (int index = 0; index < link_count; index++)
        link_polls[index] = (struct pollfd){.fd = links[index].listener, .events = POLLIN};
    for (int index = 0; index < stream_count; index++) {
        Stream *stream = &streams[index];
        bool may_read = !stream->has_ended && stream->held_bytes < WINDOW_BYTES;
        short events = (may_read ? POLLIN : 0) | (streams[index ^ 1].is_blocked ? POLLOUT : 0);
        stream_polls[index] = (struct pollfd){.fd = events ? stream->socket : -1, .events = events};
        if (stream->first && !stream->is_blocked && stream->first->due_us < next_us) next_us = stream->first->due_us;
    }
    int64_t now_us = clock_us(CLOCK_MONOTONIC), wait_us = next_us > now_us ? next_us - now_us : 0;
    struct timespec timeout = {.tv_sec = wait_us / 1000000, .tv_nsec = wait_us % 1000000 * 1000};
    if (ppoll(polls, 1 + link_count + stream_count, next_us == INT64_MAX ? nullptr : &timeout, nullptr) < 0)
        fail("relay: ppoll");
    for (int index = 0; index < stream_count; index++) {
        if (stream_polls[index].events & POLLIN && stream_polls[index].revents) read_chunk(&streams[index]);
        write_due_chunks(&streams[index], streams[index ^ 1].socket);
    }
    close_finished_connections();
    for (int index = 0; index < link_count; index++)
        if (link_polls[index].revents) accept_connection(&links[index]);
    return !polls[0].revents;
}

/* Return the lateness that a share of the chunks did not exceed, rounded up to a step. */
static double lateness_ms(double share) {
    int step = 0;
    for (int64_t seen = 0; seen < share * chunk_count; step++) seen += lateness_counts[step];
    return step * LATENESS_STEP_US / 1000.0;
}

int main(int argc, char **argv) {
    for (; link_count < argc - 1; link_count++) {
        Link link = {0};
        int delay_us;
        if (link_count == MAX_LINKS ||
            sscanf(argv[1 + link_count], "%d:%d:%d", &link.listener, &link.port, &delay_us) != 3) {
            fprintf(stderr, "usage: relay FD:PORT:DELAY_US ... (at most %d links)\n", MAX_LINKS);
            return 2;
        }
        link.delay_us = delay_us;
        links[link_count] = link;
    }
    prctl(PR_SET_TIMERSLACK, 1); /* By default a timer may be 50 us late. */
    while (serve()) {}
    printf("{\"cpu_s\": %.6f, \"chunks\": %lld, \"late_p50_ms\": %.2f, \"late_p99_ms\": %.2f, \"bytes\": [",
           clock_us(CLOCK_PROCESS_CPUTIME_ID) / 1e6, (long long)chunk_count, lateness_ms(0.5), lateness_ms(0.99));
    for (int index = 0; index < link_count; index++) printf("%s%lld", index ? ", " : "", (long long)links[index].bytes);
    puts("]}");
    return 0;
}
