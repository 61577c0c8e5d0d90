//! The logical types on `bytes` and `fixed`.

use num_bigint::Sign;
use uuid::Uuid;

use super::binary::{Input, Output};
use crate::datum::{Datum, Exact, Mismatch};

const DURATION_FIELDS: [&str; 3] = ["months", "days", "milliseconds"];
/// A decimal is padded to the size of its `fixed`, which only the schema limits.
const FIXED_DECIMAL_BYTES_MAX: usize = 416;

#[derive(Clone, Copy)]
pub(super) enum Meaning {
    Plain,
    Decimal { precision: usize, scale: i64 },
    BigDecimal,
    Uuid,
    Duration,
}

impl Meaning {
    pub(super) fn decode(self, bytes: &[u8]) -> Result<Datum, Mismatch> {
        match self {
            Self::Plain => Ok(Datum::base64(bytes)),
            Self::Decimal { scale, .. } => Datum::decimal(bytes, scale),
            Self::BigDecimal => {
                let mut input = Input(bytes);
                let decimal = Datum::decimal(input.bytes()?, input.long()?)?;
                input.end().map(|()| decimal)
            }
            Self::Uuid => Uuid::from_slice(bytes)
                .map(|uuid| Datum::Text(uuid.to_string()))
                .map_err(|error| Mismatch::new(error.to_string())),
            Self::Duration => {
                let parts =
                    bytes.as_chunks().0.iter().map(|part| Datum::Int(u32::from_le_bytes(*part).into()));
                Ok(Datum::Object(DURATION_FIELDS.into_iter().map(Into::into).zip(parts).collect()))
            }
        }
    }

    /// `size` is that of a `fixed`. The caller checks the length of the result against it.
    pub(super) fn encode(self, datum: &Datum, size: Option<usize>) -> Result<Vec<u8>, Mismatch> {
        let bytes = match self {
            Self::Plain => datum.to_bytes(),
            Self::Decimal { precision, scale } => Exact::of(datum).and_then(|exact| {
                let unscaled = exact.rescale(scale)?;
                let mut bytes = unscaled.to_signed_bytes_le();
                let size = size.unwrap_or_default().min(FIXED_DECIMAL_BYTES_MAX).max(bytes.len());
                bytes.resize(size, if unscaled.sign() == Sign::Minus { 0xff } else { 0 });
                bytes.reverse();
                (unscaled.magnitude().to_string().len() <= precision).then_some(bytes)
            }),
            Self::BigDecimal => Exact::of(datum).map(|exact| {
                let mut output = Output::default();
                output.bytes(&exact.unscaled.to_signed_bytes_be());
                output.long(exact.scale);
                output.0
            }),
            Self::Uuid => datum
                .as_str()
                .and_then(|text| Uuid::try_parse(text).ok())
                .map(|uuid| uuid.as_bytes().to_vec()),
            Self::Duration => duration(datum),
        };
        bytes.ok_or_else(|| Mismatch::expected(&self.describe(), datum))
    }

    fn describe(self) -> String {
        match self {
            Self::Plain => "bytes in base64".to_owned(),
            Self::Decimal { precision, scale } => {
                format!("a decimal of precision {precision} and scale {scale}")
            }
            Self::BigDecimal => "a decimal".to_owned(),
            Self::Uuid => "a UUID".to_owned(),
            Self::Duration => "a duration with the integers months, days and milliseconds".to_owned(),
        }
    }
}

fn duration(datum: &Datum) -> Option<Vec<u8>> {
    let is_known = datum.as_object()?.iter().all(|(name, _)| DURATION_FIELDS.contains(&&**name));
    let part = |name| datum.get(name).map_or(Some(0), Datum::to_integer::<u32>).map(u32::to_le_bytes);
    let parts: Option<Vec<_>> = DURATION_FIELDS.into_iter().map(part).collect();
    parts.filter(|_| is_known).map(|parts| parts.concat())
}
