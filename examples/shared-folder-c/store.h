/*
 * The shared folder.
 *
 * Each transaction holds a lock on the file `lock`. The file `leader` has the current leader with its random token, `lease`
 * the time until which no other node campaigns, `log` the entries, and `snapshot` the state that replaces removed entries.
 * The formats are those of ../shared-folder-rust, so that nodes of both can share a folder.
 *
 * Functions return 0, or -1 with the reason in `problem` of the store.
 */
#ifndef STORE_H
#define STORE_H

#include "quorate_consensus.h"

#include <limits.h>

#define ENTRY_BYTES_MAX (1u << 20)

/* The position of an entry in the file, and the chain of all entries up to it. */
typedef struct log_position {
    uint64_t offset;
    uint32_t length;
    uint64_t epoch;
    uint8_t chain[16];
} log_position;

/* The log, as far as this process has read it. This part is synced. */
typedef struct log_file {
    int fd;
    uint64_t inode;
    uint8_t id[16];
    uint64_t before_index, before_epoch; /* the entry before the first one of the file */
    uint8_t before_chain[16];
    log_position *positions;
    size_t count, capacity;
    uint64_t end; /* the offset of the next record */
} log_file;

typedef struct leader_record {
    uint64_t epoch;
    int32_t node;
    uint8_t token[16];
} leader_record;

typedef struct store {
    const qc_host *host;
    char folder[PATH_MAX];
    int lock_fd, lease_fd;
    uint8_t boot[16];
    log_file log;
    int out_of_space; /* the last failure was a full disk, and no record was written */
    char problem[256];
} store;

int store_fail(store *store, const char *what);
int store_path(const store *store, const char *name, char path[PATH_MAX]);
int store_sync_folder(store *store);
int store_replace(store *store, const char *name, const uint8_t *content, size_t length);

/* Opens the folder and creates missing files. Returns QC_OK, QC_STORAGE or QC_FOREIGN. */
int store_open(store *store, const char *folder, const qc_resume *resume);
void store_close(store *store);

/* Begins a transaction and reads the new entries. Returns 1, or 0 if another process holds the lock. */
int store_lock(store *store);
void store_unlock(store *store);

int store_read_leader(store *store, leader_record *found, int *is_lease_valid);
int store_campaign(store *store, int32_t node, leader_record *won, uint64_t *opened_at); /* needs the lock */
/* True if no other node was elected since, and none has compacted the log. */
int store_is_unchanged(store *store, const leader_record *leader);
/* At worst, a write without the lock causes one more election. */
int store_extend_lease(store *store, const leader_record *leader, uint64_t until);

uint64_t monotonic(void); /* in nanoseconds; all processes of the machine share the clock */
int random_bytes(void *bytes, size_t length);

/* log.c */
int log_open(store *store); /* returns 1, or 0 if the file does not exist */
int log_create(store *store, const uint8_t id[16], uint64_t index, uint64_t epoch, const uint8_t chain[16],
               const uint8_t *records, size_t length);
int log_refresh(store *store);
int log_append(store *store, uint64_t epoch, const qc_bytes *entries, size_t count);
int log_remove_prefix(store *store, uint64_t index);
uint64_t log_first(const log_file *log);
uint64_t log_last(const log_file *log);
uint64_t log_last_epoch(const log_file *log);
const log_position *log_find(const log_file *log, uint64_t index);
/* The epoch and chain of an entry, or of the one before the first. Returns 0 for any other index. */
int log_point(const log_file *log, uint64_t index, uint64_t *epoch, uint8_t chain[16]);
int log_read(const log_file *log, const log_position *at, uint8_t *data);
void log_close(log_file *log);

/* snapshot.c: a snapshot that is written or read. */
typedef struct snapshot {
    uint64_t id;
    int fd;
    qc_snapshot_meta meta;
    uint64_t done; /* bytes written or read */
    uint32_t crc;
    char path[PATH_MAX]; /* the temporary file, while it is written */
    struct snapshot *next;
} snapshot;

int snapshot_begin(store *store, snapshot *writing, const qc_snapshot_meta *meta);
int snapshot_push(store *store, snapshot *writing, const uint8_t *chunk, size_t length);
/* Replaces the current snapshot and removes its entries from the log. Needs the lock. Returns a qc_status. */
int snapshot_publish(store *store, snapshot *writing, uint64_t tail);
void snapshot_discard(snapshot *writing);
int snapshot_current(store *store, snapshot *reading); /* returns 1, or 0 if there is none */
/* Reads the next chunk into a buffer of QC_CHUNK_BYTES. */
int snapshot_read(store *store, snapshot *reading, uint8_t *chunk, size_t *length);

#endif
