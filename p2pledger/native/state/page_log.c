/* See page_log.h. The newest bytes wait in `tail`, so that files are written in large pieces. */

#ifndef _GNU_SOURCE
#define _GNU_SOURCE /* pread, preadv2, mkstemp, read-write locks */
#endif

#include "state/page_log.h"

#include "internal.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

enum { MAX_SEGMENTS = 2048, MAX_SEGMENT_BYTES = 2000 << 20, MAX_PAGE_BYTES = 1 << 26, TAIL_BYTES = 1 << 18 };
enum { PATH_BYTES = 4096, NAME_BYTES = 32 };

struct segment {
    int file;
    uint32_t size; /* without the tail */
    _Atomic int64_t pins;
};

struct p2l_log {
    pthread_rwlock_t lock; /* held by readers, and by the writer for each change that they could see */
    uint32_t first, end;
    int is_temporary, is_closed;
    struct p2l_page_buffer tail;
    char directory[PATH_BYTES - NAME_BYTES];
    struct segment segments[MAX_SEGMENTS]; /* a ring */
};

uint8_t *p2l_page_buffer_reserve(struct p2l_page_buffer *buffer, size_t size)
{
    if (buffer->data == nullptr || buffer->size + size > buffer->capacity) {
        size_t capacity = 2 * buffer->size + size + 2048;
        uint8_t *data = realloc(buffer->data, capacity);
        if (data == nullptr)
            return nullptr;
        buffer->data = data;
        buffer->capacity = capacity;
    }
    return buffer->data + buffer->size;
}

static struct segment *segment_at(struct p2l_log *log, uint32_t number)
{
    return &log->segments[number % MAX_SEGMENTS];
}

static const char *segment_path(const struct p2l_log *log, uint32_t number, char path[PATH_BYTES])
{
    snprintf(path, PATH_BYTES, "%s/%010u.pages", log->directory, (unsigned)number);
    return path;
}

static int segment_add(struct p2l_log *log, int flags)
{
    char path[PATH_BYTES];
    struct stat status;
    int file;
    if (log->end - log->first == MAX_SEGMENTS)
        return EMFILE;
    if (log->is_temporary) {
        snprintf(path, PATH_BYTES, "%s/p2pledger-XXXXXX", log->directory);
        if ((file = mkstemp(path)) >= 0) {
            unlink(path);
            fcntl(file, F_SETFD, FD_CLOEXEC);
        }
    } else {
        file = open(segment_path(log, log->end, path), O_RDWR | O_CLOEXEC | flags, 0600);
        if (file < 0 && flags == 0)
            file = open(path, O_RDONLY | O_CLOEXEC); /* enough to verify a read-only copy */
    }
    if (file < 0)
        return errno;
    if (fstat(file, &status) != 0) {
        close(file);
        return EIO;
    }
    pthread_rwlock_wrlock(&log->lock);
    segment_at(log, log->end)->file = file;
    segment_at(log, log->end)->size = (uint32_t)status.st_size;
    log->end++;
    pthread_rwlock_unlock(&log->lock);
    return 0;
}

int p2l_log_open(const char *directory, uint32_t first, uint32_t end, int is_temporary, struct p2l_log **opened)
{
    struct p2l_log *log;
    int error = 0;
    if (strlen(directory) >= sizeof log->directory)
        return ENAMETOOLONG;
    if ((log = calloc(1, sizeof *log)) == nullptr)
        return ENOMEM;
    pthread_rwlock_init(&log->lock, nullptr);
    strcpy(log->directory, directory);
    log->first = log->end = first;
    log->is_temporary = is_temporary;
    while (error == 0 && log->end < end)
        error = segment_add(log, 0);
    if (error != 0)
        p2l_log_free(log);
    else
        *opened = log;
    return error;
}

void p2l_log_close(struct p2l_log *log)
{
    pthread_rwlock_wrlock(&log->lock);
    for (uint32_t number = log->first; number < log->end && !log->is_closed; number++)
        close(segment_at(log, number)->file);
    log->is_closed = 1;
    pthread_rwlock_unlock(&log->lock);
}

void p2l_log_free(struct p2l_log *log)
{
    p2l_log_close(log);
    pthread_rwlock_destroy(&log->lock);
    free(log->tail.data);
    free(log);
}

static int file_transfer(int file, uint8_t *data, size_t size, uint32_t offset, int is_write)
{
    for (size_t done = 0; done < size;) {
        ssize_t count = is_write ? pwrite(file, data + done, size - done, (off_t)(offset + done))
                                 : pread(file, data + done, size - done, (off_t)(offset + done));
        if (count > 0)
            done += (size_t)count;
        else if (count == 0 || errno != EINTR)
            return count == 0 ? EBADMSG : errno;
    }
    return 0;
}

/* Any error recurs in the read that waits. */
static int file_read_if_cached(int file, uint8_t *data, size_t size, uint32_t offset)
{
#ifdef RWF_NOWAIT
    const ssize_t count = preadv2(file, &(struct iovec){data, size}, 1, (off_t)offset, RWF_NOWAIT);
    if (count == (ssize_t)size)
        return 0;
    if (count >= 0 || errno == EAGAIN)
        posix_fadvise(file, (off_t)offset, (off_t)size, POSIX_FADV_WILLNEED);
    return EAGAIN;
#else
    return file_transfer(file, data, size, offset, 0);
#endif
}

static int page_read(struct p2l_log *log, struct p2l_location at, int may_wait, struct p2l_page_buffer *page)
{
    const struct segment *segment = segment_at(log, at.segment);
    const int is_in_tail = at.segment == log->end - 1 && at.offset >= segment->size;
    char path[PATH_BYTES];
    int file, error;

    if (at.segment < log->first || at.segment >= log->end || at.size == 0 || at.size > MAX_PAGE_BYTES ||
        (uint64_t)at.offset + at.size > segment->size + (is_in_tail ? log->tail.size : 0))
        return EBADMSG;
    page->size = 0;
    if (p2l_page_buffer_reserve(page, at.size) == nullptr)
        return ENOMEM;
    page->size = at.size;
    if (is_in_tail) {
        memcpy(page->data, log->tail.data + (at.offset - segment->size), at.size);
        return 0;
    }
    file = log->is_closed ? open(segment_path(log, at.segment, path), O_RDONLY | O_CLOEXEC) : segment->file;
    if (file < 0)
        return errno;
    error = may_wait ? file_transfer(file, page->data, at.size, at.offset, 0)
                     : file_read_if_cached(file, page->data, at.size, at.offset);
    if (log->is_closed)
        close(file);
    return error;
}

int p2l_log_read(struct p2l_log *log, const struct p2l_location *location, int may_wait, struct p2l_page_buffer *page)
{
    int error;
    pthread_rwlock_rdlock(&log->lock);
    error = page_read(log, *location, may_wait, page);
    pthread_rwlock_unlock(&log->lock);
    return error;
}

int p2l_log_flush(struct p2l_log *log)
{
    struct segment *last = segment_at(log, log->end - 1);
    int error = log->is_closed ? EBADF : file_transfer(last->file, log->tail.data, log->tail.size, last->size, 1);
    if (error == 0) {
        pthread_rwlock_wrlock(&log->lock);
        last->size += (uint32_t)log->tail.size;
        log->tail.size = 0;
        pthread_rwlock_unlock(&log->lock);
    }
    return error;
}

int p2l_log_append(struct p2l_log *log, const struct p2l_page_buffer *page, uint64_t segment_bytes,
                   struct p2l_location *location)
{
    const uint64_t size = segment_at(log, log->end - 1)->size + log->tail.size;
    /* If a long pin has kept many segments, the further ones grow larger, to save file descriptors. */
    const int is_full = log->first == log->end || size >= MAX_SEGMENT_BYTES ||
                        size >> (log->end - log->first) / 64 >= segment_bytes;
    int error = is_full || log->tail.size >= TAIL_BYTES ? p2l_log_flush(log) : 0;
    uint8_t *room;

    if (error == 0 && is_full)
        error = segment_add(log, O_CREAT | O_EXCL);
    if (error != 0)
        return error;
    P2L_ASSERT(page->size > 0);
    P2L_ASSERT(log->first < log->end && log->end - log->first <= MAX_SEGMENTS);
    P2L_ASSERT(!is_full || log->tail.size == 0);
    *location = (struct p2l_location){log->end - 1, is_full ? 0 : (uint32_t)size, (uint32_t)page->size, log->end - 1};
    pthread_rwlock_wrlock(&log->lock);
    if ((room = p2l_page_buffer_reserve(&log->tail, page->size)) != nullptr) {
        memcpy(room, page->data, page->size);
        log->tail.size += page->size;
    }
    pthread_rwlock_unlock(&log->lock);
    return room == nullptr ? ENOMEM : 0;
}

void p2l_log_pin(struct p2l_log *log, uint32_t segment)
{
    atomic_fetch_add(&segment_at(log, segment)->pins, 1);
}

void p2l_log_unpin(struct p2l_log *log, uint32_t segment)
{
    P2L_ASSERT(segment_at(log, segment)->pins > 0);
    atomic_fetch_sub(&segment_at(log, segment)->pins, 1);
}

void p2l_log_relocate(struct p2l_log *log, struct p2l_location *location, struct p2l_location moved)
{
    pthread_rwlock_wrlock(&log->lock);
    P2L_ASSERT(moved.oldest <= moved.segment && moved.segment == log->end - 1);
    p2l_log_pin(log, moved.oldest);
    p2l_log_unpin(log, location->oldest);
    *location = moved;
    pthread_rwlock_unlock(&log->lock);
}

void p2l_log_delete_unpinned(struct p2l_log *log)
{
    char path[PATH_BYTES];
    while (!log->is_closed && log->end - log->first > 1 && atomic_load(&segment_at(log, log->first)->pins) == 0) {
        const uint32_t number = log->first;
        pthread_rwlock_wrlock(&log->lock);
        log->first++;
        pthread_rwlock_unlock(&log->lock);
        if (!log->is_temporary)
            unlink(segment_path(log, number, path)); /* after a failure, the next start deletes it */
        close(segment_at(log, number)->file);
    }
}

uint32_t p2l_log_first(const struct p2l_log *log)
{
    return log->first;
}

uint32_t p2l_log_end(const struct p2l_log *log)
{
    return log->end;
}

uint64_t p2l_log_size_from(const struct p2l_log *log, uint32_t segment)
{
    uint64_t size = log->tail.size;
    for (uint32_t number = segment > log->first ? segment : log->first; number < log->end; number++)
        size += log->segments[number % MAX_SEGMENTS].size;
    return size;
}
