//! Compares the schemas with the codec of `kafka_protocol`: the codec decodes messages that are generated from a
//! schema, and the check accepts messages that the codec encodes.

use bytes::BufMut as _;
use quorate_consensus::runtime::Rng;

use super::{super::primitives::Writer as _, *};
use crate::schema::{Kind, Layout};

/// Generates a message from a schema.
struct Maker<'a> {
    rng: &'a Rng,
    version: i16,
    flexible: bool,
    out: BytesMut,
}

impl Maker<'_> {
    fn structure(&mut self, layout: Layout) {
        let (version, mut tagged) = (self.version, Vec::new());
        for field in layout.iter().filter(|field| field.versions.contains(&version)) {
            let start = self.out.len();
            // The own codecs leave the throttle time to `throttle_time::raise`.
            if field.is_throttle_time {
                self.out.put_i32(0);
            } else {
                self.value(field.kind);
            }
            tagged.extend(field.tag.map(|tag| (tag, self.out.split_off(start))));
        }
        if self.flexible {
            self.out.unsigned_varint(u32::try_from(tagged.len()).unwrap());
            for (tag, bytes) in tagged {
                self.out.tag(tag, &bytes);
            }
        }
    }

    fn value(&mut self, kind: Kind) {
        let below = |limit| usize::try_from(self.rng.below(limit)).unwrap();
        match kind {
            // Mostly a boolean, which is encoded as 0 or 1.
            Kind::Fixed(1) => self.out.bool(below(2) == 1),
            Kind::Fixed(bytes) => self.out.extend((0..bytes).map(|_| u8::try_from(below(256)).unwrap())),
            Kind::String => self.out.nullable_string(self.flexible, Some(&"é".repeat(below(100)))),
            Kind::Bytes => self.out.nullable_bytes(self.flexible, Some(&vec![7; below(200)])),
            Kind::Array(element) => {
                let count = below(4);
                self.out.count(self.flexible, Some(count));
                (0..count).for_each(|_| self.value(*element));
            }
            Kind::Struct(layout) => self.structure(layout),
            Kind::NullableStruct(_) if below(2) == 0 => self.out.put_i8(-1),
            Kind::NullableStruct(layout) => {
                self.out.put_i8(1);
                self.structure(layout);
            }
        }
    }
}

fn made(schema: Layout, version: i16, flexible: bool, rng: &Rng) -> Bytes {
    let mut maker = Maker { rng, version, flexible, out: BytesMut::new() };
    maker.structure(schema);
    maker.out.freeze()
}

/// Tests both directions for one kind of message in every version that the broker and the codec support.
fn prove<M: Decodable + Encodable + kafka_protocol::protocol::Message>(key: i16, schema: Option<Layout>) {
    let key = ApiKey(key);
    let api = schemas::find(key).unwrap();
    let schema = schema.unwrap_or_else(|| panic!("{key} has no schema"));
    let rng = Rng::seeded(u64::from(key.0.unsigned_abs()));
    let newest = api.max.min(M::VERSIONS.max);
    for version in api.min..=newest {
        let flexible = api.is_flexible(version);
        for _ in 0..100 {
            let bytes = made(schema, version, flexible, &rng);
            assert_eq!(schema::check(schema, &bytes, version, flexible), Ok(()), "{key} v{version}");
            let value: M =
                decode(bytes.clone(), version).unwrap_or_else(|e| panic!("{key} v{version}: {e} {bytes:?}"));
            let mut again = BytesMut::new();
            encode(&mut again, &value, key, version).unwrap();
            assert_eq!(schema::check(schema, &again, version, flexible), Ok(()), "{key} v{version} encoded");
            mangled::<M>(schema, &bytes, version, flexible, &rng);
        }
    }
}

/// Damaged messages that pass the check may fail in the codec, but must not panic.
fn mangled<M: Decodable>(schema: Layout, bytes: &Bytes, version: i16, flexible: bool, rng: &Rng) {
    for _ in 0..10 {
        let bytes = damaged(bytes, rng);
        if schema::check(schema, &bytes, version, flexible).is_ok() {
            let _ = decode::<M>(bytes, version);
        }
    }
}

fn damaged(bytes: &Bytes, rng: &Rng) -> Bytes {
    let mut bytes = bytes.to_vec();
    let at = usize::try_from(rng.below(bytes.len() as u64)).unwrap();
    if let Some(byte) = bytes.get_mut(at) {
        *byte = u8::try_from(rng.below(256)).unwrap();
    }
    if rng.below(4) == 0 {
        bytes.truncate(at);
    }
    bytes.into()
}

/// Calls `test` with random messages in every version of an API, each intact and damaged.
pub(crate) fn for_each_sample(key: ApiKey, layout: Layout, test: impl Fn(&Bytes, &Bytes, i16)) {
    let (api, rng) = (schemas::find(key).unwrap(), Rng::seeded(1));
    for version in (api.min..=api.max).flat_map(|version| [version; 300]) {
        let bytes = made(layout, version, api.is_flexible(version), &rng);
        test(&bytes, &damaged(&bytes, &rng), version);
    }
}

/// `schemas!` calls this for each of its entries.
pub(crate) fn prove_both<R: Request>() {
    prove::<R>(R::KEY, schemas::request(ApiKey(R::KEY)));
    prove::<R::Response>(R::KEY, schemas::response(ApiKey(R::KEY)));
}

#[test]
fn every_api_without_its_own_codec_has_schemas() {
    let own = [
        ApiKey::PRODUCE,
        ApiKey::FETCH,
        ApiKey::OFFSET_COMMIT,
        ApiKey::OFFSET_FETCH,
        ApiKey::HELLO,
        ApiKey::OBSERVE,
    ];
    for api in schemas::ALL.iter().filter(|api| !own.contains(&api.key)) {
        assert!(schemas::request(api.key).is_some() && schemas::response(api.key).is_some(), "{}", api.key);
    }
}

#[test]
fn a_decoded_name_is_a_slice_of_the_frame() {
    let request = MetadataRequest::default().with_topics(Some(vec![
        metadata_request::MetadataRequestTopic::default().with_name(Some(topic_name("a topic"))),
    ]));
    let mut buffer = BytesMut::new();
    encode(&mut buffer, &request, ApiKey::METADATA, 12).unwrap();
    let frame = buffer.freeze();
    let read: MetadataRequest = decode_request(frame.clone(), 12).unwrap();
    let name = read.topics.unwrap()[0].name.clone().unwrap();
    let range = frame.as_ptr_range();
    assert!(range.contains(&name.as_str().as_ptr()));
}
