//! Conversions of numbers that lose no digit.

use std::{borrow::Cow, io::Write, str::FromStr};

use num_bigint::{BigInt, Sign};

use super::{Datum, Mismatch};

/// PostgreSQL's largest precision. The time of a conversion between binary and decimal grows with the square.
const DIGITS_MAX: usize = 1000;
/// The bytes of the two's complement of `DIGITS_MAX` digits.
const UNSCALED_BYTES_MAX: usize = 416;

/// The number `unscaled × 10^-scale`.
pub(crate) struct Exact {
    pub(crate) unscaled: BigInt,
    pub(crate) scale: i64,
}

impl Exact {
    /// Reads a number, or a string that contains one.
    pub(crate) fn of(datum: &Datum) -> Option<Self> {
        let text = datum.digits()?;
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((&text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let unsigned = whole.strip_prefix('-').unwrap_or(whole);
        let is_valid = unsigned.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
        if !is_valid || unsigned.is_empty() || unsigned.len() + fraction.len() > DIGITS_MAX + 1 {
            return None;
        }
        let scale = i64::try_from(fraction.len()).ok()? - i64::from(exponent.parse::<i32>().ok()?);
        Some(Self { unscaled: format!("{whole}{fraction}").parse().ok()?, scale })
    }

    /// Returns the unscaled number at another scale, unless that would drop digits or add too many.
    pub(crate) fn rescale(&self, scale: i64) -> Option<BigInt> {
        let shift = scale.checked_sub(self.scale)?;
        let digits =
            u32::try_from(shift.unsigned_abs()).ok().filter(|digits| *digits as usize <= DIGITS_MAX)?;
        let factor = BigInt::from(10).pow(digits);
        if shift >= 0 {
            return Some(&self.unscaled * factor);
        }
        ((&self.unscaled % &factor).sign() == Sign::NoSign).then(|| &self.unscaled / factor)
    }
}

impl Datum {
    /// Converts the text of a JSON number that is not a 64-bit integer.
    pub(super) fn number(text: &str) -> Self {
        let mut buffer = [0; 32];
        match text.parse::<f64>() {
            Ok(float) if print(&mut buffer, float) == Some(text) => Self::Float(float),
            _ => Self::Decimal(text.to_owned()),
        }
    }

    /// Keeps the shortest digits of a 32-bit number: 0.1 and not 0.10000000149011612.
    pub(crate) fn single(number: f32) -> Self {
        let widened = print(&mut [0; 32], number).and_then(|text| text.parse().ok());
        Self::Float(widened.unwrap_or(f64::from(number)))
    }

    /// Converts a big-endian two's complement and its scale, as Java's `BigDecimal` has them.
    pub(crate) fn decimal(unscaled: &[u8], scale: i64) -> Result<Self, Mismatch> {
        if unscaled.len() > UNSCALED_BYTES_MAX {
            return Err(Mismatch::new(format!("the decimal exceeds the limit of {DIGITS_MAX} digits")));
        }
        let is_negative = unscaled.first().is_some_and(|byte| *byte >= 0x80);
        let mut text = if unscaled.len() <= 8 {
            let number =
                unscaled.iter().fold(-i64::from(is_negative), |sum, byte| sum << 8 | i64::from(*byte));
            number.unsigned_abs().to_string()
        } else {
            BigInt::from_signed_bytes_be(unscaled).magnitude().to_string()
        };
        match usize::try_from(scale) {
            Ok(0) => {}
            Ok(places) if places < text.len() => text.insert(text.len() - places, '.'),
            Ok(places) if places <= DIGITS_MAX => text = format!("0.{text:0>places$}"),
            _ => text = format!("{text}e{}", -i128::from(scale)),
        }
        if is_negative {
            text.insert(0, '-');
        }
        Ok(Self::Decimal(text))
    }

    /// Returns an integer in the range of `T`. It may be written as `1.0`, `1e3` or `"1"`.
    pub(crate) fn to_integer<T: TryFrom<i128>>(&self) -> Option<T> {
        let integer = match self {
            Self::Int(number) => i128::from(*number),
            Self::Uint(number) => i128::from(*number),
            _ => i128::try_from(Exact::of(self)?.rescale(0)?).ok()?,
        };
        T::try_from(integer).ok()
    }

    /// Returns the nearest `f32` or `f64`. A finite number beyond its range is refused.
    pub(crate) fn to_float<T: FromStr + Into<f64> + Copy>(&self) -> Option<T> {
        let text = self.digits()?;
        let is_named = matches!(&*text, "NaN" | "Infinity" | "-Infinity")
            || matches!(self, Self::Float(number) if !number.is_finite());
        text.parse::<T>().ok().filter(|number| is_named || (*number).into().is_finite())
    }

    /// Returns true if it is written as a number of JSON.
    pub(crate) fn is_number(&self) -> bool {
        matches!(self, Self::Int(_) | Self::Uint(_) | Self::Decimal(_))
            || matches!(self, Self::Float(number) if number.is_finite())
    }

    /// Returns a text that is equal for equal numbers. It `rounds` to a double as jq and JavaScript do.
    pub(crate) fn normalized(&self, rounds: bool) -> String {
        let (exact, mut buffer) = (self.to_string(), [0; 32]);
        let rounded = exact.parse::<f64>().ok().filter(|_| rounds);
        // `format!` breaks a tie in the last digit otherwise than they do.
        normalize(rounded.and_then(|number| print(&mut buffer, number)).unwrap_or(&exact))
    }

    fn digits(&self) -> Option<Cow<'_, str>> {
        match self {
            Self::Int(number) => Some(number.to_string().into()),
            Self::Uint(number) => Some(number.to_string().into()),
            Self::Float(number) => Some(format!("{number:?}").into()),
            Self::Decimal(text) | Self::Text(text) => Some(text.into()),
            _ => None,
        }
    }
}

/// Writes a float as `Display` of `Datum` does, without an allocation.
fn print(buffer: &mut [u8; 32], number: impl serde::Serialize) -> Option<&str> {
    let mut rest = buffer.as_mut_slice();
    serde_json::to_writer(Write::by_ref(&mut rest), &number).ok()?;
    let unused = rest.len();
    str::from_utf8(buffer.get(..buffer.len() - unused)?).ok()
}

/// Returns the significant digits with an exponent: `125e-1` for `12.50`.
fn normalize(number: &str) -> String {
    let (sign, number) = number.strip_prefix('-').map_or(("", number), |number| ("-", number));
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    let significant = digits.trim_end_matches('0');
    let exponent =
        i128::from(exponent.parse::<i64>().unwrap_or(0)) + whole.len() as i128 - significant.len() as i128;
    match significant.trim_start_matches('0') {
        "" => "0".to_owned(),
        significant => format!("{sign}{significant}e{exponent}"),
    }
}
