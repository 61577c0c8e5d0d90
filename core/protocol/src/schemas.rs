//! Schemas of the messages that `kafka_protocol` decodes, in the notation of [`super::schema`], after Apache Kafka 4.4.

use super::apis::ApiKey;

/// The schema of a request body; `None` if `kafka_protocol` does not decode it.
#[must_use]
pub fn request(key: ApiKey) -> Option<&'static str> {
    lookup(REQUESTS, key)
}

/// The schema of a response body; `None` if `kafka_protocol` does not decode it.
#[must_use]
pub fn response(key: ApiKey) -> Option<&'static str> {
    lookup(RESPONSES, key)
}

fn lookup(schemas: &[(ApiKey, &'static str)], key: ApiKey) -> Option<&'static str> {
    schemas.iter().find(|(of, _)| *of == key).map(|(_, schema)| *schema)
}

const REQUESTS: &[(ApiKey, &str)] = &[
    (ApiKey::LIST_OFFSETS, "i b2+ [ s [ i i4+ l ] ] i10+"),
    (ApiKey::METADATA, "[ u10+ s ] b4+ b8-10 b8+"),
    (ApiKey::FIND_COORDINATOR, "s-3 b1+ (4+ s )"),
    (ApiKey::JOIN_GROUP, "s i i1+ s s5+ s [ s y ] s8+"),
    (ApiKey::HEARTBEAT, "s i s s3+"),
    (ApiKey::LEAVE_GROUP, "s s-2 [3+ s s s5+ ]"),
    (ApiKey::SYNC_GROUP, "s i s s3+ s5+ s5+ [ s y ]"),
    (ApiKey::DESCRIBE_GROUPS, "( s ) b3+"),
    (ApiKey::LIST_GROUPS, "(4+ s ) (5+ s )"),
    (ApiKey::API_VERSIONS, "s3+ s3+"),
    (ApiKey::CREATE_TOPICS, "[ s i h [ i ( i ) ] [ s s ] ] i b"),
    (ApiKey::DELETE_TOPICS, "[6+ s u ] (-5 s ) i"),
    (ApiKey::DELETE_RECORDS, "[ s [ i l ] ] i"),
    (ApiKey::INIT_PRODUCER_ID, "s i l3+ h3+"),
    (ApiKey::OFFSET_FOR_LEADER_EPOCH, "i3+ [ s [ i i i ] ]"),
    (ApiKey::DESCRIBE_ACLS, "b s b s s b b"),
    (ApiKey::CREATE_ACLS, "[ b s b s s b b ]"),
    (ApiKey::DELETE_ACLS, "[ b s b s s b b ]"),
    (ApiKey::DESCRIBE_CONFIGS, "[ b s ( s ) ] b b3+"),
    (ApiKey::ALTER_CONFIGS, "[ b s [ s s ] ] b"),
    (ApiKey::ALTER_REPLICA_LOG_DIRS, "[ s [ s ( i ) ] ]"),
    (ApiKey::DESCRIBE_LOG_DIRS, "[ s ( i ) ]"),
    (ApiKey::CREATE_PARTITIONS, "[ s i [ ( i ) ] ] i b"),
    (ApiKey::DELETE_GROUPS, "( s )"),
    (ApiKey::ELECT_LEADERS, "b1+ [ s ( i ) ] i"),
    (ApiKey::INCREMENTAL_ALTER_CONFIGS, "[ b s [ s b s ] ] b"),
    (ApiKey::ALTER_PARTITION_REASSIGNMENTS, "i b1+ [ s [ i ( i ) ] ]"),
    (ApiKey::LIST_PARTITION_REASSIGNMENTS, "i [ s ( i ) ]"),
    (ApiKey::OFFSET_DELETE, "s [ s [ i ] ]"),
    (ApiKey::DESCRIBE_QUORUM, "[ s [ i ] ]"),
    (ApiKey::ALTER_PARTITION, "i l [ u [ i i (-2 i ) [3+ i l ] b i ] ]"),
    (ApiKey::UPDATE_FEATURES, "i [ s h b-0 b1+ ] b1+"),
    (ApiKey::ENVELOPE, "y y y"),
    (ApiKey::DESCRIBE_CLUSTER, "b b1+ b2+"),
    (ApiKey::DESCRIBE_PRODUCERS, "[ s ( i ) ]"),
    (ApiKey::BROKER_REGISTRATION, "i s u [ s s h h ] [ s h h ] s b1+ (2+ u ) l3+"),
    (ApiKey::BROKER_HEARTBEAT, "i l l b b <1+ 0 ( u ) >"),
    (ApiKey::UNREGISTER_BROKER, "i"),
    (ApiKey::ALLOCATE_PRODUCER_IDS, "i l"),
    (ApiKey::CONSUMER_GROUP_HEARTBEAT, "s s i s s i ( s ) s1+ s [ u ( i ) ]"),
    (ApiKey::CONSUMER_GROUP_DESCRIBE, "( s ) b"),
    (ApiKey::GET_TELEMETRY_SUBSCRIPTIONS, "u"),
    (ApiKey::PUSH_TELEMETRY, "u i b b y"),
    (ApiKey::LIST_CONFIG_RESOURCES, "(1+ b )"),
    (ApiKey::DESCRIBE_TOPIC_PARTITIONS, "[ s ] i { s i }"),
    (ApiKey::ADD_RAFT_VOTER, "s i i u [ s s h ] b1+"),
    (ApiKey::REMOVE_RAFT_VOTER, "s i u"),
    (ApiKey::UNREGISTER_CONTROLLER, "i"),
];

const RESPONSES: &[(ApiKey, &str)] = &[
    (ApiKey::LIST_OFFSETS, "i2+ [ s [ i h l l i4+ ] ]"),
    (
        ApiKey::METADATA,
        "i3+ [ i s i s1+ ] s2+ i1+ [ h s u10+ b1+ [ h i i i7+ ( i ) ( i ) (5+ i ) ] i8+ ] i8-10 h13+",
    ),
    (ApiKey::FIND_COORDINATOR, "i1+ h-3 s1-3 i-3 s-3 i-3 [4+ s i s i h s ]"),
    (ApiKey::JOIN_GROUP, "i2+ h i s7+ s s b9+ s [ s s5+ y ]"),
    (ApiKey::HEARTBEAT, "i1+ h"),
    (ApiKey::LEAVE_GROUP, "i1+ h [3+ s s h ]"),
    (ApiKey::SYNC_GROUP, "i1+ h s5+ s5+ y"),
    (ApiKey::DESCRIBE_GROUPS, "i1+ [ h s6+ s s s s [ s s4+ s s y y ] i3+ ]"),
    (ApiKey::LIST_GROUPS, "i1+ h [ s s s4+ s5+ ]"),
    (ApiKey::API_VERSIONS, "h [ h h h ] i1+ < 0 [ s h h ] > < 1 l > < 2 [ s h h ] > < 3 b >"),
    (ApiKey::CREATE_TOPICS, "i [ s u7+ h s i5+ h5+ [5+ s s b b b ] < 0 h > ]"),
    (ApiKey::DELETE_TOPICS, "i [ s u6+ h s5+ ]"),
    (ApiKey::DELETE_RECORDS, "i [ s [ i l h ] ]"),
    (ApiKey::INIT_PRODUCER_ID, "i h l h"),
    (ApiKey::OFFSET_FOR_LEADER_EPOCH, "i [ s [ h i i l ] ]"),
    (ApiKey::DESCRIBE_ACLS, "i h s [ b s b [ s s b b ] ]"),
    (ApiKey::CREATE_ACLS, "i [ h s ]"),
    (ApiKey::DELETE_ACLS, "i [ h s [ h s b s b s s b b ] ]"),
    (ApiKey::DESCRIBE_CONFIGS, "i [ h s b s [ s s b b b [ s s b ] b3+ s3+ ] ]"),
    (ApiKey::ALTER_CONFIGS, "i [ h s b s ]"),
    (ApiKey::ALTER_REPLICA_LOG_DIRS, "i [ s [ i h ] ]"),
    (ApiKey::DESCRIBE_LOG_DIRS, "i h3+ [ h s [ s [ i l l b ] ] l4+ l4+ b5+ ]"),
    (ApiKey::CREATE_PARTITIONS, "i [ s h s ]"),
    (ApiKey::DELETE_GROUPS, "i [ s h s3+ ]"),
    (ApiKey::ELECT_LEADERS, "i h1+ [ s [ i h s ] ]"),
    (ApiKey::INCREMENTAL_ALTER_CONFIGS, "i [ h s b s ]"),
    (ApiKey::ALTER_PARTITION_REASSIGNMENTS, "i b1+ h s [ s [ i h s ] ]"),
    (ApiKey::LIST_PARTITION_REASSIGNMENTS, "i h s [ s [ i ( i ) ( i ) ( i ) ] ]"),
    (ApiKey::OFFSET_DELETE, "h i [ s [ i h ] ]"),
    (
        ApiKey::DESCRIBE_QUORUM,
        "h s2+ [ s [ i h s2+ i i l [ i u2+ l l1+ l1+ ] [ i u2+ l l1+ l1+ ] ] ] [2+ i [ s s h ] ]",
    ),
    (ApiKey::ALTER_PARTITION, "i h [ u [ i h i i ( i ) b i ] ]"),
    (ApiKey::UPDATE_FEATURES, "i h s [-1 s h s ]"),
    (ApiKey::ENVELOPE, "y h"),
    (ApiKey::DESCRIBE_CLUSTER, "i h s b1+ s i [ i s i s b2+ ] i"),
    (ApiKey::DESCRIBE_PRODUCERS, "i [ s [ i h s [ l i i l i l ] ] ]"),
    (ApiKey::BROKER_REGISTRATION, "i h l"),
    (ApiKey::BROKER_HEARTBEAT, "i h b b b"),
    (ApiKey::UNREGISTER_BROKER, "i h s"),
    (ApiKey::ALLOCATE_PRODUCER_IDS, "i h l i"),
    (ApiKey::CONSUMER_GROUP_HEARTBEAT, "i h s s i i { [ u ( i ) ] }"),
    (
        ApiKey::CONSUMER_GROUP_DESCRIBE,
        "i [ h s s s i i s [ s s s i s s ( s ) s : [ u s ( i ) ] ; : [ u s ( i ) ] ; b1+ ] i ]",
    ),
    (ApiKey::GET_TELEMETRY_SUBSCRIPTIONS, "i h u i ( b ) i i b ( s )"),
    (ApiKey::PUSH_TELEMETRY, "i h"),
    (ApiKey::LIST_CONFIG_RESOURCES, "i h [ s b1+ ]"),
    (ApiKey::DESCRIBE_TOPIC_PARTITIONS, "i [ h s u b [ h i i i ( i ) ( i ) ( i ) ( i ) ( i ) ] i ] { s i }"),
    (ApiKey::ADD_RAFT_VOTER, "i h s"),
    (ApiKey::REMOVE_RAFT_VOTER, "i h s"),
    (ApiKey::UNREGISTER_CONTROLLER, "i h s"),
];
