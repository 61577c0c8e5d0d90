use proptest::{collection::vec, prelude::*};

use super::*;

const TOPICS: [&str; 3] = ["__consumer_offsets", "__transaction_state", "__share_group_state"];

fn describe_both(topic: &str, key: &[u8], value: Option<&[u8]>) -> [String; 2] {
    let mut decoder = Schemas::default().decoder(topic, &Format::Auto, &Format::Auto).unwrap();
    let record = NewRecord { key: Some(key.into()), value: value.map(Vec::from), ..NewRecord::default() };
    at_once(decode(&mut decoder, &record, |record| [describe(&record.key), describe(&record.value)]))
}

fn unhex(text: &str) -> Vec<u8> {
    crate::plain::encode(&Format::Hex, text.as_bytes()).unwrap()
}

#[test]
fn the_records_of_each_coordinator_are_decoded() {
    for (topic, key, value, expected) in [
        (
            TOPICS[0],
            "0001 000167 000174 00000002",
            "0004 0000000000000009 00000001 01 00000000000003e8 02 0010 00000000000000000000000000000001 904e00",
            r#"{"type":"offset_commit","group":"g","topic":"t","partition":2}
            {"offset":9,"leader_epoch":1,"metadata":"","commit_timestamp":1000,"topic_id":"AAAAAAAAAAAAAAAAAAAAAQ","imported":true}"#,
        ),
        (
            TOPICS[0],
            "0002 000167",
            "0000 0008636f6e73756d6572 00000003 ffff ffff 00000001 00016d 0000 0000 0000000a \
            0000000d 0000 00000001 000174 ffffffff 00000001 ff",
            r#"{"type":"group_metadata","group":"g"}
            {"protocol_type":"consumer","generation":3,"protocol":null,"leader":null,"members":[{"member_id":"m","client_id":"",
            "client_host":"","session_timeout":10,"subscription":{"topics":["t"],"user_data":null},"assignment":"/w=="}]}"#,
        ),
        (
            TOPICS[1],
            "0000 000178",
            "0001 0000000000000005 0002 0000ea60 01 02 0274 02 00000000 00 0000000000000002 0000000000000001 01 02020002",
            r#"{"type":"transaction","transactional_id":"x"}
            {"producer_id":5,"producer_epoch":2,"transaction_timeout_ms":60000,"transaction_status":"Ongoing",
            "transaction_partitions":[{"topic":"t","partition_ids":[0]}],"transaction_last_update_timestamp_ms":2,
            "transaction_start_timestamp_ms":1,"client_transaction_version":2}"#,
        ),
        (
            TOPICS[2],
            "0001 000167 00000000000000000000000000000001 00000000",
            "0000 00000001 00000002 0000000000000003 02 0000000000000003 0000000000000004 02 0001 00 00",
            r#"{"type":"share_update","group":"g","topic_id":"AAAAAAAAAAAAAAAAAAAAAQ","partition":0}
            {"snapshot_epoch":1,"leader_epoch":2,"start_offset":3,
            "state_batches":[{"first_offset":3,"last_offset":4,"delivery_state":"Acknowledged","delivery_count":1}]}"#,
        ),
    ] {
        let described = describe_both(topic, &unhex(key), Some(&unhex(value))).concat();
        assert_eq!(described.replace("internal ", ""), expected.replace([' ', '\n'], ""));
        assert_eq!(describe_both(topic, &unhex(key), None)[1], "null");
    }
}

#[test]
fn an_unknown_record_stays_bytes_with_the_reason() {
    assert_eq!(describe_both(TOPICS[0], b"\0\x63", Some(b"\0")), ["bytes ! unknown record type 99"; 2]);
    let [_, value] = describe_both(TOPICS[1], b"\0\0\0\0", Some(b"\0\x09"));
    assert_eq!(value, "bytes ! unknown version 9 of transaction");
}

proptest! {
    #![proptest_config(seeded(1000))]

    #[test]
    fn any_value_is_decoded_or_has_a_problem(topic in 0..3_usize, kind in 0..24_u8, rest in vec(0..3_u8, 0..80)) {
        let [_, value] = describe_both(TOPICS[topic], &[0, kind], Some(&[&[0, 0][..], &rest].concat()));
        prop_assert!(value.starts_with("internal {") || value.starts_with("bytes ! "), "{value}");
    }
}
