/* The thread of a node: makes all transactions and completes the queued calls. */
#include "engine.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define MS 1000000ull
#define POLL_INTERVAL_MAX (20 * MS) /* of a follower; shorter with a short lease */
#define BATCH_ENTRIES_MAX 120       /* in one transaction */
#define REPLY_ENTRIES_MAX 1024      /* in one reply */

void calls_append(call_list *list, call *call) {
    call->next = NULL;
    if (list->first == NULL) list->last = &list->first;
    *list->last = call;
    list->last = &call->next;
}

static call *take_first(call_list *list) {
    call *first = list->first;
    if (first != NULL) list->first = first->next;
    return first;
}

static void report_state(qc_node *node) {
    const log_file *log = &node->store.log;
    pthread_mutex_lock(&node->lock);
    node->reported.is_open = log->fd >= 0;
    memcpy(node->reported.log_id, log->id, 16);
    node->reported.epoch = node->event.epoch;
    node->reported.committed = log_last(log);
    node->reported.first = log_first(log);
    node->reported.transaction_at = monotonic();
    pthread_mutex_unlock(&node->lock);
}

/* Completes all pending and later calls with QC_STOPPED. */
static void stop(qc_node *node, const char *fatal) {
    pthread_mutex_lock(&node->lock);
    node->stopped = 1;
    if (fatal != NULL) strncpy(node->reported.fatal, fatal, sizeof node->reported.fatal - 1);
    pthread_mutex_unlock(&node->lock);
    for (call *poll; (poll = take_first(&node->polls)) != NULL; free(poll)) complete_status(node, poll->token, QC_STOPPED, "");
}

static void announce(qc_node *node, uint64_t epoch, uint32_t kind, int32_t who, uint64_t index) {
    event *last = &node->event;
    if (last->seq > 0 && last->epoch == epoch && last->kind == kind && last->node == who && last->index == index) return;
    if (epoch < last->epoch) return;
    *last = (event){.seq = last->seq + 1, .epoch = epoch, .index = index, .kind = kind, .node = who};
}

/* Begins a transaction. Returns 0 if another process holds the lock for half of the lease. */
static int lock_store(qc_node *node) {
    uint64_t deadline = monotonic() + node->config.lease_ns / 2;
    for (;;) {
        int locked = store_lock(&node->store);
        if (locked != 0 || monotonic() >= deadline) return locked;
        nanosleep(&(struct timespec){.tv_nsec = MS}, NULL);
    }
}

static int renew(qc_node *node, uint64_t now) {
    announce(node, node->own_record.epoch, QC_LEADER_ME, 0, node->opened_at);
    return store_extend_lease(&node->store, &node->own_record, now + node->config.lease_ns);
}

static int campaign(qc_node *node, uint64_t now) {
    if (store_campaign(&node->store, node->config.node, &node->own_record, &node->opened_at)) return -1;
    node->is_leader = 1;
    node->campaign_at = 0;
    return renew(node, now);
}

/* Updates the leader, and campaigns if there is none. Needs the lock. */
static int update_leader(qc_node *node) {
    leader_record found;
    int is_lease_valid;
    uint64_t now = monotonic();
    if (store_read_leader(&node->store, &found, &is_lease_valid)) return -1;
    node->is_leader = node->is_leader && memcmp(found.token, node->own_record.token, 16) == 0;
    if (node->is_leader) return renew(node, now);
    if (is_lease_valid && found.node != node->config.node) {
        node->campaign_at = 0;
        announce(node, found.epoch, QC_LEADER_OTHER, found.node, 0);
        return 0;
    }
    if (found.epoch > 0) announce(node, found.epoch, QC_LEADER_UNKNOWN, 0, 0);
    /* The first transaction after the end of the lease wins the election. */
    return !is_lease_valid && now >= node->campaign_at ? campaign(node, now) : 0;
}

static void poll_leader(qc_node *node) {
    /* An idle leader does not take the lock. If it were paused with it, no other node could replace it. */
    int is_idle_leader = node->is_leader && store_is_unchanged(&node->store, &node->own_record);
    int locked = is_idle_leader ? 0 : lock_store(node);
    if (is_idle_leader) {
        if (renew(node, monotonic())) return stop(node, node->store.problem);
        report_state(node);
    } else if (locked == 0) {
        /* Another process was paused during a transaction: the leader is unknown. */
        announce(node, node->event.epoch, QC_LEADER_UNKNOWN, 0, 0);
    } else if (locked < 0) {
        return stop(node, node->store.problem);
    } else {
        int failed = update_leader(node);
        store_unlock(&node->store);
        if (failed) return stop(node, node->store.problem);
        report_state(node);
    }
    uint64_t interval = POLL_INTERVAL_MAX < node->config.lease_ns / 30 ? POLL_INTERVAL_MAX : node->config.lease_ns / 30;
    node->poll_at = monotonic() + (node->is_leader ? node->config.lease_ns / 4 : interval);
}

static void start(qc_node *node, const call *call) {
    int status = store_open(&node->store, node->config.store, &call->resume);
    if (status == QC_OK) {
        report_state(node);
        complete_status(node, call->token, QC_OK, "");
        return poll_leader(node);
    }
    stop(node, node->store.problem);
    complete_status(node, call->token, status, node->store.problem);
}

static void reject_not_leader(qc_node *node, uint64_t token) {
    qc_reply reply = {.status = QC_NOT_LEADER};
    if (node->event.kind == QC_LEADER_OTHER) {
        reply.kind = QC_LEADER_OTHER;
        reply.node = node->event.node;
    }
    complete(node, token, &reply);
}

/* Commits the proposals of a batch in one transaction, and rejects those of other epochs. */
static void propose(qc_node *node, call_list *batch) {
    qc_bytes entries[BATCH_ENTRIES_MAX];
    uint64_t tokens[BATCH_ENTRIES_MAX], before = 0;
    size_t count = 0;
    leader_record found = {0};
    int is_lease_valid, locked = lock_store(node), failed = locked < 0;
    if (locked > 0) {
        failed = store_read_leader(&node->store, &found, &is_lease_valid);
        int is_leader = !failed && node->is_leader && memcmp(found.token, node->own_record.token, 16) == 0;
        for (call *call = batch->first; call != NULL && !failed; call = call->next) {
            if (!is_leader || call->a != node->own_record.epoch) {
                reject_not_leader(node, call->token);
            } else {
                tokens[count] = call->token;
                entries[count++] = (qc_bytes){call->bytes, call->length};
            }
        }
        before = log_last(&node->store.log);
        if (!failed && count > 0) failed = log_append(&node->store, node->own_record.epoch, entries, count);
        store_unlock(&node->store);
    }
    int full = failed && locked > 0 && node->store.out_of_space;
    if (locked == 0 || (failed && count == 0)) {
        for (call *call = batch->first; call != NULL; call = call->next) {
            complete_status(node, call->token, failed ? QC_UNKNOWN : QC_BUSY, "");
        }
    }
    for (size_t i = 0; i < count; i++) {
        qc_reply reply = {.status = !failed ? QC_OK : full ? QC_BUSY : QC_UNKNOWN, .index = before + 1 + i};
        complete(node, tokens[i], &reply);
    }
    if (failed && !full) return stop(node, node->store.problem);
    if (locked > 0) report_state(node);
}

static void barrier(qc_node *node, uint64_t token) {
    int locked = lock_store(node);
    if (locked == 0) return complete_status(node, token, QC_UNAVAILABLE, "another node holds the lock");
    if (locked < 0) {
        complete_status(node, token, QC_UNAVAILABLE, node->store.problem);
        return stop(node, node->store.problem);
    }
    store_unlock(&node->store);
    qc_reply reply = {.status = QC_OK, .index = log_last(&node->store.log)};
    complete(node, token, &reply);
    report_state(node);
}

static void resign(qc_node *node, uint64_t epoch, int any_epoch) {
    leader_record found;
    int is_lease_valid;
    if (!node->is_leader || !(any_epoch || epoch == node->own_record.epoch)) return;
    int locked = lock_store(node), failed = locked < 0;
    if (locked > 0) {
        failed = store_read_leader(&node->store, &found, &is_lease_valid);
        if (!failed && memcmp(found.token, node->own_record.token, 16) == 0) failed = store_extend_lease(&node->store, &node->own_record, 0);
        store_unlock(&node->store);
    }
    node->is_leader = 0;
    node->campaign_at = monotonic() + node->config.lease_ns;
    announce(node, node->own_record.epoch, QC_LEADER_UNKNOWN, 0, 0);
    node->poll_at = 0;
    if (failed) stop(node, node->store.problem);
}

static snapshot **find_snapshot(snapshot **list, uint64_t id) {
    while (*list != NULL && (*list)->id != id) list = &(*list)->next;
    return list;
}

static snapshot *add_snapshot(qc_node *node, snapshot **list, const snapshot *opened) {
    snapshot *added = malloc(sizeof *added);
    if (added == NULL) return NULL;
    *added = *opened;
    added->id = ++node->last_id;
    added->next = *list;
    *list = added;
    return added;
}

static void remove_snapshot(snapshot **at) {
    snapshot *removed = *at;
    if (removed == NULL) return;
    *at = removed->next;
    snapshot_discard(removed);
    free(removed);
}

static void compact_begin(qc_node *node, const call *call) {
    snapshot temporary = {.fd = -1};
    qc_reply reply = {.status = QC_OK};
    if (snapshot_begin(&node->store, &temporary, &call->meta)) {
        return complete_status(node, call->token, node->store.out_of_space ? QC_UNAVAILABLE : QC_STORAGE, node->store.problem);
    }
    snapshot *added = add_snapshot(node, &node->writing, &temporary);
    if (added == NULL) {
        snapshot_discard(&temporary);
        return complete_status(node, call->token, QC_UNAVAILABLE, "no memory");
    }
    reply.snapshot = added->id;
    complete(node, call->token, &reply);
}

static void compact_chunk(qc_node *node, const call *call) {
    snapshot *writing = *find_snapshot(&node->writing, call->a);
    if (writing == NULL) return complete_status(node, call->token, QC_SNAPSHOT, "there is no open snapshot with this id");
    if (call->length > writing->meta.bytes - writing->done) {
        return complete_status(node, call->token, QC_SNAPSHOT, "the chunks exceed the length in the meta");
    }
    int failed = snapshot_push(&node->store, writing, call->bytes, call->length);
    complete_status(node, call->token, failed ? QC_STORAGE : QC_OK, failed ? node->store.problem : "");
}

static void compact_finish(qc_node *node, const call *call) {
    snapshot **at = find_snapshot(&node->writing, call->a);
    if (*at == NULL) return complete_status(node, call->token, QC_SNAPSHOT, "there is no open snapshot with this id");
    int32_t status = QC_OK;
    const char *why = "";
    if (call->b != 0 && (*at)->done != (*at)->meta.bytes) {
        status = QC_SNAPSHOT;
        why = "the chunks do not reach the length in the meta";
    } else if (call->b != 0) {
        int locked = lock_store(node);
        status = locked > 0 ? snapshot_publish(&node->store, *at, node->config.tail) : locked == 0 ? QC_UNAVAILABLE : QC_STORAGE;
        why = locked == 0 ? "another node holds the lock" : node->store.problem;
        if (locked > 0) store_unlock(&node->store);
    }
    remove_snapshot(at);
    complete_status(node, call->token, status, why);
    if (status == QC_STORAGE) return stop(node, node->store.problem);
    report_state(node);
}

static void read_snapshot(qc_node *node, const call *call) {
    snapshot *reading = *find_snapshot(&node->reading, call->a);
    if (reading == NULL || reading->done != call->b) {
        return complete_status(node, call->token, QC_SNAPSHOT, "not the next chunk of an open snapshot");
    }
    uint8_t *chunk = malloc(QC_CHUNK_BYTES);
    size_t length = 0;
    if (chunk == NULL || snapshot_read(&node->store, reading, chunk, &length)) {
        complete_status(node, call->token, QC_SNAPSHOT, chunk == NULL ? "no memory" : node->store.problem);
    } else {
        qc_reply reply = {.status = QC_OK, .data = {chunk, length}};
        complete(node, call->token, &reply);
    }
    free(chunk);
}

/* Completes a call of next_committed with the current snapshot. Returns 0 if there is none yet. */
static int serve_snapshot(qc_node *node, uint64_t token) {
    snapshot newest;
    int found = snapshot_current(&node->store, &newest);
    if (found == 0) return 0;
    snapshot *added = found > 0 ? add_snapshot(node, &node->reading, &newest) : NULL;
    if (added == NULL) {
        complete_status(node, token, QC_STOPPED, "");
        stop(node, found < 0 ? node->store.problem : "no memory");
        return 1;
    }
    qc_reply reply = {.status = QC_OK, .kind = QC_COMMITTED_SNAPSHOT};
    reply.snapshot = added->id;
    reply.meta = &added->meta;
    complete(node, token, &reply);
    return 1;
}

static int serve_committed(qc_node *node, const call *poll) {
    const log_file *log = &node->store.log;
    qc_entry entries[REPLY_ENTRIES_MAX];
    size_t count = 0, bytes = 0, at = 0;
    uint64_t next = poll->a + 1;
    if (next < log_first(log)) return serve_snapshot(node, poll->token);
    for (const log_position *found; count < REPLY_ENTRIES_MAX && (found = log_find(log, next + count)) != NULL; count++) {
        if (count > 0 && bytes + found->length > poll->b) break;
        bytes += found->length;
    }
    if (count == 0) return 0;
    uint8_t *data = malloc(bytes + 1);
    int failed = data == NULL;
    for (size_t i = 0; i < count && !failed; i++) {
        const log_position *found = log_find(log, next + i);
        failed = log_read(log, found, data + at);
        entries[i] = (qc_entry){.index = next + i, .epoch = found->epoch, .data = {data + at, found->length}};
        at += found->length;
    }
    qc_reply reply = {.status = failed ? QC_STOPPED : QC_OK};
    reply.entries = failed ? NULL : entries;
    reply.entries_len = failed ? 0 : count;
    complete(node, poll->token, &reply);
    free(data);
    if (failed) stop(node, "the log cannot be read");
    return 1;
}

static int serve_leader(qc_node *node, const call *poll) {
    const event *last = &node->event;
    if (last->seq <= poll->a) return 0;
    qc_reply reply = {.status = QC_OK, .seq = last->seq, .epoch = last->epoch, .index = last->index};
    reply.kind = last->kind;
    reply.node = last->node;
    complete(node, poll->token, &reply);
    return 1;
}

static void serve_polls(qc_node *node) {
    call_list waiting = node->polls;
    node->polls.first = NULL;
    for (call *poll; (poll = take_first(&waiting)) != NULL;) {
        if (node->stopped) {
            complete_status(node, poll->token, QC_STOPPED, "");
        } else if (!(poll->kind == CALL_NEXT_LEADER ? serve_leader(node, poll) : serve_committed(node, poll))) {
            calls_append(&node->polls, poll);
            continue;
        }
        free(poll);
    }
}

/* Handles a call. Returns 0 if the call stays pending. */
static int handle_call(qc_node *node, call *call) {
    if (node->stopped && call->kind != CALL_SHUTDOWN && call->kind != CALL_DROP_SNAPSHOT) {
        complete_status(node, call->token, QC_STOPPED, "the backend has stopped");
        return 1;
    }
    switch (call->kind) {
    case CALL_START: start(node, call); break;
    case CALL_NEXT_LEADER:
    case CALL_NEXT_COMMITTED: calls_append(&node->polls, call); return 0;
    case CALL_READ_SNAPSHOT: read_snapshot(node, call); break;
    case CALL_DROP_SNAPSHOT: remove_snapshot(find_snapshot(&node->reading, call->a)); break;
    case CALL_READ_BARRIER: barrier(node, call->token); break;
    case CALL_COMPACT_BEGIN: compact_begin(node, call); break;
    case CALL_COMPACT_CHUNK: compact_chunk(node, call); break;
    case CALL_COMPACT_FINISH: compact_finish(node, call); break;
    case CALL_RESIGN:
        resign(node, call->a, 0);
        complete_status(node, call->token, QC_OK, "");
        break;
    case CALL_SHUTDOWN:
        resign(node, 0, 1);
        stop(node, NULL);
        complete_status(node, call->token, QC_OK, "");
        break;
    case CALL_PROPOSE: break; /* see handle_calls */
    }
    return 1;
}

static void handle_calls(qc_node *node, call_list *queue) {
    for (call *call; (call = take_first(queue)) != NULL;) {
        if (call->kind != CALL_PROPOSE || node->stopped) {
            if (handle_call(node, call)) free(call);
            continue;
        }
        call_list batch = {0};
        calls_append(&batch, call);
        for (int count = 1; count < BATCH_ENTRIES_MAX && queue->first != NULL && queue->first->kind == CALL_PROPOSE; count++) {
            calls_append(&batch, take_first(queue));
        }
        propose(node, &batch);
        while ((call = take_first(&batch)) != NULL) free(call);
    }
}

/* Waits for calls or the next poll. Returns 0 after `destroy` was called. */
static int wait_for_work(qc_node *node, call_list *queue) {
    pthread_mutex_lock(&node->lock);
    while (!node->quit && node->queue.first == NULL && (node->stopped || monotonic() < node->poll_at)) {
        if (node->stopped) {
            pthread_cond_wait(&node->changed, &node->lock);
        } else {
            struct timespec until = {.tv_sec = (time_t)(node->poll_at / 1000000000u), .tv_nsec = (long)(node->poll_at % 1000000000u)};
            pthread_cond_timedwait(&node->changed, &node->lock, &until);
        }
    }
    *queue = node->queue;
    node->queue.first = NULL;
    node->proposals = 0;
    int is_running = !node->quit;
    pthread_mutex_unlock(&node->lock);
    return is_running;
}

void *engine_run(void *argument) {
    qc_node *node = argument;
    call_list queue;
    while (wait_for_work(node, &queue)) {
        handle_calls(node, &queue);
        if (!node->stopped && monotonic() >= node->poll_at) poll_leader(node);
        serve_polls(node);
    }
    for (call *call; (call = take_first(&queue)) != NULL;) free(call);
    for (call *poll; (poll = take_first(&node->polls)) != NULL;) free(poll);
    while (node->reading != NULL) remove_snapshot(&node->reading);
    while (node->writing != NULL) remove_snapshot(&node->writing);
    return NULL;
}
