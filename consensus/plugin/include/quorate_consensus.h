/*
 * The binary interface between the broker (the host) and a consensus backend in a shared library, version 1.0.
 *
 * What a backend guarantees is defined by the documentation of the port, consensus/port/src/lib.rs of the broker's
 * sources; the entry points below name their part of it. docs/writing-a-backend.md is the tutorial.
 *
 * CALLS
 *  1. Every entry point returns at once. What takes time is completed later, by host->complete(ctx, token, reply), from
 *     any thread, also before the call returns. `create` and `status` complete before they return. Each token is
 *     completed exactly once; a token is never 0.
 *  2. Calls for one node never overlap, but come from different threads. Calls for different nodes of one library, and
 *     `create`, run concurrently. The host never calls the library from within one of its own functions, so that these
 *     may be called with a lock held. An entry point that has not returned after 10 s is logged, and the node counts as
 *     cut off until it returns.
 *  3. The library has its own threads; the host lends none. The process belongs to the host: its signal handlers,
 *     working directory, locale, umask, resource limits and environment are not changed.
 *  4. next_leader, next_committed and read_snapshot are long polls: one request, one reply, no queue in between.
 *  5. Nothing unwinds across the boundary, in either direction. A caught exception is answered with QC_PANIC.
 *  6. The order is `create`, `start`, anything but these two, `shutdown`, `destroy`. `destroy` may follow at any time
 *     after `create`, without a `shutdown`: that is a crash, and must be as safe as one. After `shutdown` only `status`
 *     and `destroy` are called.
 *  7. `shutdown` is completed after every other token. After `destroy` has returned, the library calls no function of
 *     the host for that node.
 *  8. The library is never unloaded.
 *
 * MEMORY
 *  Pointers refer to memory that is borrowed until the call returns that they were passed to; what is needed longer is
 *  copied. Neither side frees what the other one allocated. Structs are aligned to 8 bytes. Numbers are in the machine's
 *  byte order. Texts are UTF-8 without a terminating zero.
 *
 * VERSIONS
 *  A host refuses a library of another major version, and names both versions. A minor version only appends: fields to
 *  the end of a struct, entry points to the end of qc_plugin, functions to the end of qc_host, constants, keys of JSON
 *  objects. So libraries run on older and on newer hosts of the same major version:
 *   - An appended field means what the version before did if it is zero or NULL.
 *   - The library's qc_abi has the sizes of the structs that it was compiled with. The host reads the fields that are
 *     missing there as zero or NULL, and finds the elements of an array by their size.
 *   - Every struct that the host passes is followed by zeros up to QC_HOST_BYTES. So a library reads a field, or a
 *     function of qc_host, that an older host does not have as zero or NULL, and may copy whole structs.
 *   - A constant of minor version N is passed only to a side whose minor version is at least N. A library that cannot
 *     work with an older host refuses in `create`, with QC_CONFIG.
 *   - Unknown JSON keys and unknown bits of `capabilities` are ignored. Reserved fields are set to zero and not read.
 *
 * The host logs the first violation of each rule, also where it can go on. `quorate conformance --plugin` fails the case
 * in which one happens.
 */
#ifndef QUORATE_CONSENSUS_H
#define QUORATE_CONSENSUS_H

#include <stddef.h>
#include <stdint.h>

#if UINTPTR_MAX != UINT64_MAX
#error "the plugin interface is defined for 64-bit machines"
#endif

#ifdef __cplusplus
extern "C" {
#define QC_ASSERT_SIZE(type, size) static_assert(sizeof(type) == (size), #type " has another size in the host")
#else
#define QC_ASSERT_SIZE(type, size) _Static_assert(sizeof(type) == (size), #type " has another size in the host")
#endif

#define QC_ABI_MAJOR 1
#define QC_ABI_MINOR 0

/* The largest chunk of a snapshot. */
#define QC_CHUNK_BYTES (1u << 20)

/* What a struct that the host passes occupies in memory, with the zeros behind its fields. */
#define QC_HOST_BYTES 256

/* The version, and the sizes of the structs that the library passes: what it was compiled with. Set it to QC_ABI. */
typedef struct qc_abi {
    uint16_t major; /* the table begins with these two in every version */
    uint16_t minor;
    uint32_t plugin;
    uint32_t reply;
    uint32_t entry;
    uint32_t snapshot_meta;
    uint32_t reserved[3];
} qc_abi;
QC_ASSERT_SIZE(qc_abi, 32);

#define QC_ABI \
    {QC_ABI_MAJOR, QC_ABI_MINOR, sizeof(qc_plugin), sizeof(qc_reply), sizeof(qc_entry), sizeof(qc_snapshot_meta), {0}}

/* Borrowed bytes. ptr may be NULL where len is 0. */
typedef struct qc_bytes {
    const uint8_t *ptr;
    size_t len;
} qc_bytes;
QC_ASSERT_SIZE(qc_bytes, 16);

/* What a backend supports, as bits of qc_plugin.capabilities. The broker refuses what needs an undeclared capability,
 * and the conformance suite skips its cases. */
#define QC_CAN_FOUNDERS (1ull << 0)   /* a fresh cluster is bootstrapped by all its voters, which wait for each other */
#define QC_CAN_VOTES (1ull << 1)      /* the nodes vote: a leader needs a majority of them */
#define QC_CAN_HAND_OVER (1ull << 2)  /* a leader that shuts down or resigns transfers its leadership */
#define QC_CAN_PRE_VOTE (1ull << 3)   /* a node that was cut off does not disturb a healthy leader when it returns */
#define QC_CAN_FOLDER (1ull << 4)     /* a node keeps files in its folder */
#define QC_CAN_EXTERNAL (1ull << 5)   /* there is a quorum outside of the nodes */
#define QC_CAN_MEMBERSHIP (1ull << 6) /* voters can be added and removed at run time */

/* The outcome of a call. Any other than QC_OK may carry a sentence for the operator in qc_reply.data. */
typedef enum qc_status {
    QC_OK = 0,
    QC_NOT_LEADER = 1,   /* not committed and never will be; see qc_reply.node */
    QC_TOO_LARGE = 2,    /* not committed: the entry is empty or above max_entry_bytes */
    QC_BUSY = 3,         /* not committed: a queue is full; worth a retry */
    QC_UNKNOWN = 4,      /* committed or not; if it is, the entry arrives through next_committed */
    QC_STOPPED = 5,      /* not done: the backend has stopped */
    QC_UNSUPPORTED = 6,  /* this backend cannot do that */
    QC_UNAVAILABLE = 7,  /* no quorum, or no space: worth a retry later */
    QC_CONFIG = 8,       /* create, start: the configuration must be changed */
    QC_STORAGE = 9,      /* the disk failed, or its contents are damaged */
    QC_FOREIGN = 10,     /* start: the folder or the log has another history; compact: the snapshot has */
    QC_IN_PROGRESS = 11, /* change_membership: another change is in progress */
    QC_SNAPSHOT = 12,    /* the chunks of a snapshot cannot be read, or contradict its qc_snapshot_meta */
    QC_PANIC = 13        /* an exception was caught; the host ends the backend */
} qc_status;

/* One entry of the log. data is empty for the backend's own entries: the one that opens an epoch, a change of voters. */
typedef struct qc_entry {
    uint64_t index; /* dense, from 1 */
    uint64_t epoch; /* never decreases along the log */
    qc_bytes data;
} qc_entry;
QC_ASSERT_SIZE(qc_entry, 32);

/* A snapshot replaces all entries up to and including the one at index. */
typedef struct qc_snapshot_meta {
    uint64_t index;
    uint64_t epoch; /* of that entry */
    uint64_t bytes; /* of all chunks together */
    uint8_t chain[16]; /* the history at that entry, see qc_resume */
} qc_snapshot_meta;
QC_ASSERT_SIZE(qc_snapshot_meta, 40);

/* The host's position in the log when it starts the backend. */
typedef struct qc_resume {
    uint32_t has_log_id; /* 0: a fresh node, which learns the log's id from `status` */
    uint32_t reserved;
    uint8_t log_id[16]; /* the log that the host's state came from */
    uint64_t applied;   /* durable at the host: entries up to here are never requested again */
    /* The history at `applied`: chain(0) is the log's id, and chain(n) is the first 16 bytes of SHA-256 of
     * chain(n - 1), the entry's epoch as 8 bytes big-endian, and the entry's data; host->chain computes it. Meaningless
     * where `applied` is 0. A backend whose log differs answers QC_FOREIGN, or becomes fatal (see `status`) where it can
     * see its log only later. */
    uint8_t chain[16];
} qc_resume;
QC_ASSERT_SIZE(qc_resume, 48);

/* qc_reply.kind of next_leader, and of a propose that is answered with QC_NOT_LEADER. */
#define QC_LEADER_UNKNOWN 0u /* there is none, or this node is cut off from it */
#define QC_LEADER_OTHER 1u   /* qc_reply.node */
#define QC_LEADER_ME 2u      /* this node, in the epoch that the entry at qc_reply.index opened */

/* qc_reply.kind of next_committed. */
#define QC_COMMITTED_ENTRIES 0u
#define QC_COMMITTED_SNAPSHOT 1u

/* The reply to one call. Initialise it to zero, then set status and what the call is documented to answer. */
typedef struct qc_reply {
    int32_t status; /* a qc_status */
    uint32_t kind;
    uint64_t index;
    uint64_t epoch;
    uint64_t seq;
    uint64_t snapshot; /* the id of a snapshot that is read or written in chunks; not 0 */
    int32_t node;      /* the leader, where kind is QC_LEADER_OTHER */
    uint32_t reserved;
    const qc_entry *entries;
    size_t entries_len;
    const qc_snapshot_meta *meta;
    qc_bytes data;
} qc_reply;
QC_ASSERT_SIZE(qc_reply, 88);

/* The host. The struct and its functions stay valid forever; every function may be called from any thread, does not
 * block and does not unwind. ctx is what `create` was given. */
typedef struct qc_host {
    uint16_t abi_major;
    uint16_t abi_minor;
    uint32_t reserved;
    void (*complete)(void *ctx, uint64_t token, const qc_reply *reply);
    /* level: 1 error, 2 warning, 3 information, 4 and above debugging. */
    void (*log)(void *ctx, uint32_t level, qc_bytes target, qc_bytes message);
    /* Copies a value of the node's configuration, with a terminating zero and cut to `room` bytes, and returns its whole
     * length, or -1 if it is missing or null. path is a JSON pointer (RFC 6901) into what `create` was given, ending in
     * zero: "/folder", "/options/lease.ms", "/peers/2". A string arrives as its text, anything else as JSON. Not
     * after `shutdown` was answered or `destroy` was called. */
    int64_t (*config)(void *ctx, const char *path, char *value, size_t room);
    /* Replaces chain(n - 1) by chain(n), the history after an entry of `epoch` with `data`; see qc_resume. */
    void (*chain)(uint8_t chain[16], uint64_t epoch, qc_bytes data);
} qc_host;
QC_ASSERT_SIZE(qc_host, 40);

/* A node, defined by the library and opaque to the host. */
typedef struct qc_node qc_node;

/* The change that change_membership makes. */
#define QC_VOTER_ADD 0u
#define QC_VOTER_REMOVE 1u

/* The library. All entry points of version 1.0 are required. */
typedef struct qc_plugin {
    qc_abi abi; /* QC_ABI */
    uint64_t capabilities;
    uint64_t max_entry_bytes; /* the largest entry that propose takes: 64 KiB to 16 MiB */
    qc_bytes name;            /* 1 to 64 of a-z, 0-9 and '-'; recorded in a node's folders as plugin:NAME */
    qc_bytes version;         /* 1 to 64 printable ASCII characters */

    /* Creates a node. Parses the configuration and nothing more: no disk, no network, no thread, no waiting.
     * config: a JSON object
     *   {"node":1,"directory_id":"…uuid…","folder":"/absolute","listener":"127.0.0.1:7001",
     *    "peers":{"1":"127.0.0.1:7001",…},"options":{…the backend's own, text to text…}}
     *   folder need not exist; nothing else uses it. listener is the address at which the node's peers reach it, or null
     *   if none is configured. peers are the voters, this node among them. host->config reads single values.
     * Completes, before it returns, with QC_OK and *out set, or with QC_CONFIG and a sentence that names the key. */
    void (*create)(qc_bytes config, const qc_host *host, void *ctx, uint64_t token, qc_node **out);

    /* Ends the node, started or not, shut down or not: joins its threads, closes its files, frees it. */
    void (*destroy)(qc_node *node);

    /* Recovers local state and starts the engine. Waits for no peer, no quorum, no leader: with every peer dead it still
     * answers QC_OK. Once in the life of a node. QC_CONFIG, QC_STORAGE, QC_FOREIGN. */
    void (*start)(qc_node *node, uint64_t token, const qc_resume *resume);

    /* The newest leader event with a seq above `seen` (0 at first), as soon as there is one: seq, epoch, kind, and node
     * or index. seq and epoch never decrease; an epoch has one leader in the whole cluster. QC_STOPPED at the end. */
    void (*next_leader)(qc_node *node, uint64_t token, uint64_t seen);

    /* Committed entries after `after`, as soon as there is one: QC_COMMITTED_ENTRIES with up to 65,536 entries, without
     * gaps, and no more data than max_bytes (a single entry may be larger). Or QC_COMMITTED_SNAPSHOT with meta and the
     * snapshot's id, where the log begins later. Entries are durable on a quorum. Several readers may poll concurrently,
     * each at its own position. QC_STOPPED at the end. */
    void (*next_committed)(qc_node *node, uint64_t token, uint64_t after, uint32_t max_bytes);

    /* The chunk at `offset` of a snapshot that next_committed named: data, 1 to QC_CHUNK_BYTES, or nothing at its end.
     * The host reads the chunks in order. QC_SNAPSHOT. */
    void (*read_snapshot)(qc_node *node, uint64_t token, uint64_t snapshot, uint64_t offset);

    /* The host reads no more of it. Not answered; a caught exception is answered with the token 0 and QC_PANIC. */
    void (*drop_snapshot)(qc_node *node, uint64_t snapshot);

    /* Commits the entry if and only if this node leads `epoch` when it commits, then answers its index. Concurrent
     * proposals commit in the order of the calls. Never repeats an entry unless it is provably the same.
     * QC_NOT_LEADER (with kind QC_LEADER_OTHER and node, if the leader is known), QC_TOO_LARGE, QC_BUSY, QC_UNKNOWN,
     * QC_STOPPED. */
    void (*propose)(qc_node *node, uint64_t token, uint64_t epoch, qc_bytes entry);

    /* An index at or above every entry whose propose was answered, on any node, before this call. Contacts a quorum;
     * trusts no lease and no clock. QC_UNAVAILABLE. */
    void (*read_barrier)(qc_node *node, uint64_t token);

    /* A snapshot for the backend to keep, so that it may delete entries up to its index (keeping a tail for slow
     * readers). Begin answers the snapshot's id, or 0 if it keeps one as new already: then nothing follows. Chunks follow
     * one by one, each after the reply to the one before. Finish with keep 1 is answered when the snapshot is durable;
     * with keep 0 it discards the snapshot. QC_UNAVAILABLE, QC_FOREIGN, QC_SNAPSHOT, QC_STORAGE. */
    void (*compact_begin)(qc_node *node, uint64_t token, const qc_snapshot_meta *meta);
    void (*compact_chunk)(qc_node *node, uint64_t token, uint64_t snapshot, qc_bytes chunk);
    void (*compact_finish)(qc_node *node, uint64_t token, uint64_t snapshot, uint32_t keep);

    /* Adds (QC_VOTER_ADD, with its endpoint host:port) or removes one voter; the leader only, idempotent.
     * QC_UNSUPPORTED (also for any other change), QC_NOT_LEADER, QC_IN_PROGRESS, QC_UNAVAILABLE, QC_CONFIG where no
     * retry helps. */
    void (*change_membership)(qc_node *node, uint64_t token, uint32_t change, int32_t voter, qc_bytes endpoint);

    /* Gives up the leadership of `epoch` if it is held, and does not campaign again for a while. Idempotent. */
    void (*resign)(qc_node *node, uint64_t token, uint64_t epoch);

    /* The node's state, at once: data is a JSON object. Required are
     *   "epoch":0,"committed":0,"first":1              the newest epoch, the last committed and the first kept index
     * Optional are, with the value that stands for a missing key,
     *   "log_id":null                                  32 hex digits; required once the cluster is bootstrapped
     *   "snapshot":0                                   the last index in the newest snapshot
     *   "quorum_contact_age_ms":null                   since a quorum last answered
     *   "voters":{"1":"host:port",…}                   the configured peers
     *   "learners":{}                                  nodes that receive the log to become voters
     *   "change":null                                  the change of voters in progress, as text
     *   "peers":[]                                     the other voters, or the members of an external quorum:
     *     {"endpoint":"…","node":null,"contact_age_ms":null,"matched":null,"problem":"why it does not take part"}
     *   "bootstrap":null                               while a fresh cluster waits: {"joined":[1],"missing":[a peer,…]}
     *   "max_entry_bytes":1048576                      that of qc_plugin
     *   "store":null                                   {"used_bytes":0,"quota_bytes":0,"warning_percent":0}
     *   "fatal":null                                   why the node has failed for good
     * A node that has failed reports it in "fatal" and answers every token with QC_STOPPED; the process then ends. A
     * node that answers QC_STOPPED without a `shutdown` and without "fatal" has failed as well, for an unknown reason. */
    void (*status)(qc_node *node, uint64_t token);

    /* Gives up leadership if it is held, stops, flushes, answers every outstanding token, and this one last. */
    void (*shutdown)(qc_node *node, uint64_t token);
} qc_plugin;
QC_ASSERT_SIZE(qc_plugin, 208);

/* The symbol that the host looks up, in every version. Returns the same table each time, valid forever. */
#if defined(__GNUC__)
__attribute__((visibility("default")))
#endif
const qc_plugin *quorate_consensus_plugin(void);

#ifdef __cplusplus
}
#endif
#endif
