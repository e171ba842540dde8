/* relay LISTEN_PORT TARGET_PORT MICROSECONDS [BYTES_PER_SECOND]: forwards loopback connections, and delays each direction.
 *
 * It reads whatever arrives into an unbounded queue, so it has no window of its own.
 * With a rate, it reads each direction of each connection no faster, so the sender's buffer fills.
 * It exits when its standard input closes. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { CHUNK_BYTES = 256 << 10, SECOND_NS = 1000000000, BURST_NS = 10000000 };

/* The bytes of one read. An empty chunk is the end of the stream. */
struct chunk {
    struct chunk *next;
    int64_t due_ns;
    size_t size, sent;
    char bytes[CHUNK_BYTES];
};

struct direction {
    int from, to;
    /* When the bytes read so far have passed at the rate. */
    int64_t free_ns;
    struct chunk *first, *last;
    /* Sent chunks are reused, because fresh memory costs page faults. */
    struct chunk *spare;
};

static int64_t delay_ns, rate;

static void require(bool holds, const char *what) {
    if (!holds) {
        perror(what);
        exit(1);
    }
}

static int64_t now_ns() {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * SECOND_NS + now.tv_nsec;
}

/* Queues one read. Returns false at the end of the stream. */
static bool receive(struct direction *way) {
    struct chunk *chunk = way->spare;
    if (chunk) way->spare = chunk->next;
    else chunk = malloc(sizeof *chunk);
    require(chunk != nullptr, "malloc");
    ssize_t size = recv(way->from, chunk->bytes, CHUNK_BYTES, 0);
    chunk->next = nullptr;
    chunk->due_ns = now_ns() + delay_ns;
    chunk->size = size > 0 ? size : 0;
    chunk->sent = 0;
    if (rate) {
        if (way->free_ns < now_ns() - BURST_NS) way->free_ns = now_ns() - BURST_NS;
        way->free_ns += (int64_t)chunk->size * SECOND_NS / rate;
        struct timespec until = {way->free_ns / SECOND_NS, way->free_ns % SECOND_NS};
        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, nullptr);
    }
    if (way->first) way->last->next = chunk;
    else way->first = chunk;
    way->last = chunk;
    return size > 0;
}

/* Sends what is due without blocking. Returns false at the end of the stream or after an error. */
static bool deliver(struct direction *way) {
    for (struct chunk *chunk; (chunk = way->first) && chunk->due_ns <= now_ns();) {
        if (chunk->size == 0) return false;
        ssize_t sent = send(way->to, chunk->bytes + chunk->sent, chunk->size - chunk->sent,
                            MSG_DONTWAIT | MSG_NOSIGNAL);
        if (sent < 0) return errno == EAGAIN;
        chunk->sent += sent;
        if (chunk->sent < chunk->size) break;
        way->first = chunk->next;
        chunk->next = way->spare;
        way->spare = chunk;
    }
    return true;
}

static void free_chunks(struct chunk *chunk) {
    for (struct chunk *next; chunk; chunk = next) {
        next = chunk->next;
        free(chunk);
    }
}

static void *forward(void *argument) {
    struct direction *way = argument;
    for (bool is_open = true; deliver(way);) {
        int64_t wait_ns = way->first ? way->first->due_ns - now_ns() : 0;
        struct timespec wait = {wait_ns / SECOND_NS, wait_ns % SECOND_NS};
        struct pollfd ends[] = {
            {.fd = is_open ? way->from : -1, .events = POLLIN},
            {.fd = way->first && wait_ns <= 0 ? way->to : -1, .events = POLLOUT},
        };
        ppoll(ends, 2, wait_ns > 0 ? &wait : nullptr, nullptr);
        if (ends[0].revents) is_open = receive(way);
    }
    shutdown(way->to, SHUT_WR);
    close(way->from);
    close(way->to);
    free_chunks(way->first);
    free_chunks(way->spare);
    free(way);
    return nullptr;
}

static void start_direction(int from, int to) {
    struct direction *way = malloc(sizeof *way);
    require(way != nullptr, "malloc");
    *way = (struct direction){.from = dup(from), .to = dup(to)};
    require(way->from >= 0 && way->to >= 0, "dup");
    setsockopt(to, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    pthread_t thread;
    errno = pthread_create(&thread, nullptr, forward, way);
    require(errno == 0, "pthread_create");
    pthread_detach(thread);
}

static struct sockaddr_in loopback(const char *port) {
    return (struct sockaddr_in){
        .sin_family = AF_INET, .sin_port = htons(atoi(port)), .sin_addr = {htonl(INADDR_LOOPBACK)}};
}

int main(int count, char **arguments) {
    if (count != 4 && count != 5) {
        fputs("usage: relay LISTEN_PORT TARGET_PORT MICROSECONDS [BYTES_PER_SECOND]\n", stderr);
        return 2;
    }
    struct sockaddr_in own = loopback(arguments[1]), target = loopback(arguments[2]);
    delay_ns = atoll(arguments[3]) * 1000;
    rate = count == 5 ? atoll(arguments[4]) : 0;
    /* The default slack would add 50 microseconds to every delay. */
    prctl(PR_SET_TIMERSLACK, 1UL);
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    require(bind(listener, (struct sockaddr *)&own, sizeof own) == 0, "bind");
    require(listen(listener, SOMAXCONN) == 0, "listen");
    struct pollfd events[] = {{.fd = STDIN_FILENO, .events = POLLIN}, {.fd = listener, .events = POLLIN}};
    while (poll(events, 2, -1) > 0 && !events[0].revents) {
        int caller = accept(listener, nullptr, nullptr), node = socket(AF_INET, SOCK_STREAM, 0);
        require(caller >= 0 && node >= 0, "accept");
        if (connect(node, (struct sockaddr *)&target, sizeof target) == 0) {
            start_direction(caller, node);
            start_direction(node, caller);
        }
        close(caller);
        close(node);
    }
    return 0;
}
