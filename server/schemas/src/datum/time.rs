//! Dates and times as ISO 8601.

use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, NaiveTime, Timelike};

const SECONDS_PER_DAY: i64 = 86_400;
const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// Each has the number of its digits in a fraction of a second.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TimeUnit {
    Seconds = 0,
    Millis = 3,
    Micros = 6,
    Nanos = 9,
}

impl TimeUnit {
    fn per_second(self) -> i64 {
        10_i64.pow(self as u32)
    }

    /// Returns the largest unit that can express `nanos`, and their number in it.
    pub(crate) fn of_nanos(nanos: i64) -> (Self, i64) {
        let fits = |unit: &Self| nanos % (NANOS_PER_SECOND / unit.per_second()) == 0;
        let unit = [Self::Seconds, Self::Millis, Self::Micros].into_iter().find(fits).unwrap_or(Self::Nanos);
        (unit, nanos / (NANOS_PER_SECOND / unit.per_second()))
    }

    /// Appends the point and the digits of a fraction of a second, which is given in this unit.
    pub(crate) fn push_fraction(self, text: &mut String, fraction: i64) {
        if !matches!(self, Self::Seconds) {
            text.push('.');
            push_digits(text, fraction, self as u32);
        }
    }
}

/// The meaning of a number of days or of time units.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Temporal {
    Date,
    Time(TimeUnit),
    Timestamp(TimeUnit),
    LocalTimestamp(TimeUnit),
}

impl Temporal {
    /// All texts of one type have the same length, so that they sort by time. Returns `None` outside of the years 0 to
    /// 9999, and for a time outside of a day.
    pub(crate) fn format(self, number: i64) -> Option<String> {
        let per_second = self.unit().per_second();
        self.format_parts(number.div_euclid(per_second), number.rem_euclid(per_second))
    }

    /// Takes the whole days or seconds, and the fraction in the unit of the type.
    pub(crate) fn format_parts(self, whole: i64, fraction: i64) -> Option<String> {
        let mut text = String::with_capacity(30);
        match self {
            Self::Date => push_date(&mut text, whole)?,
            Self::Time(_) if !(0..SECONDS_PER_DAY).contains(&whole) => return None,
            Self::Time(_) => push_time(&mut text, whole),
            Self::Timestamp(_) | Self::LocalTimestamp(_) => {
                push_date(&mut text, whole.div_euclid(SECONDS_PER_DAY))?;
                text.push('T');
                push_time(&mut text, whole.rem_euclid(SECONDS_PER_DAY));
            }
        }
        self.unit().push_fraction(&mut text, fraction);
        if matches!(self, Self::Timestamp(_)) {
            text.push('Z');
        }
        Some(text)
    }

    /// Returns `None` also for a text that is more precise than the unit.
    pub(crate) fn parse(self, text: &str) -> Option<i64> {
        let parts = |time: NaiveDateTime| (time.and_utc().timestamp(), time.nanosecond());
        let (whole, nanos) = match self {
            Self::Date => (text.parse::<NaiveDate>().ok()?.to_epoch_days().into(), 0),
            Self::Time(_) => {
                let time = text.parse::<NaiveTime>().ok()?;
                (time.num_seconds_from_midnight().into(), time.nanosecond())
            }
            Self::Timestamp(_) => parts(DateTime::parse_from_rfc3339(text).ok()?.naive_utc()),
            Self::LocalTimestamp(_) => parts(text.replacen(' ', "T", 1).parse().ok()?),
        };
        // chrono would read 24-01-02 as a date in the year 24.
        let has_whole_year = matches!(self, Self::Time(_)) || text.find('-') == Some(4);
        let (per_second, nanos) = (self.unit().per_second(), i64::from(nanos));
        let nanos_per_unit = NANOS_PER_SECOND / per_second;
        let number = i128::from(whole) * i128::from(per_second) + i128::from(nanos / nanos_per_unit);
        i64::try_from(number).ok().filter(|_| has_whole_year && nanos % nanos_per_unit == 0)
    }

    /// Describes the accepted text for an error.
    pub(crate) fn describe(self) -> String {
        let (noun, number) = match self {
            Self::Date => ("date", 20_000),
            Self::Time(_) => ("time", 45_000),
            Self::Timestamp(_) => ("timestamp", 1_728_045_000),
            Self::LocalTimestamp(_) => ("local timestamp", 1_728_045_000),
        };
        format!("a {noun} such as \"{}\"", self.format_parts(number, 0).unwrap_or_default())
    }

    fn unit(self) -> TimeUnit {
        match self {
            Self::Date => TimeUnit::Seconds,
            Self::Time(unit) | Self::Timestamp(unit) | Self::LocalTimestamp(unit) => unit,
        }
    }
}

fn push_date(text: &mut String, days: i64) -> Option<()> {
    let date =
        NaiveDate::from_epoch_days(days.try_into().ok()?).filter(|date| (0..=9999).contains(&date.year()))?;
    push_digits(text, date.year().into(), 4);
    for part in [date.month(), date.day()] {
        text.push('-');
        push_digits(text, part.into(), 2);
    }
    Some(())
}

fn push_time(text: &mut String, seconds: i64) {
    push_digits(text, seconds / 3600, 2);
    for part in [seconds / 60 % 60, seconds % 60] {
        text.push(':');
        push_digits(text, part, 2);
    }
}

fn push_digits(text: &mut String, number: i64, digits: u32) {
    for place in (0..digits).rev() {
        text.push(char::from(b'0' + (number / 10_i64.pow(place)).rem_euclid(10) as u8));
    }
}
