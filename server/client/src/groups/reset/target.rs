//! The new offset of one partition.

use crate::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Earliest,
    Latest,
    Offset(i64),
    /// The first record with this timestamp or a later one, in ms since the Unix epoch.
    Time(i64),
    /// Added to the committed offset.
    Shift(i64),
}

/// A new committed offset.
pub struct Reset {
    /// `None` if the group has never committed an offset.
    pub from: Option<i64>,
    pub to: i64,
    /// The reason why `to` is not the requested offset.
    pub note: String,
    log: Log,
}

/// The offsets of a partition that its new offset depends on.
#[derive(Clone, Copy)]
pub(super) struct Log {
    pub(super) start: i64,
    pub(super) end: i64,
    /// The offset for [`Target::Time`]; -1 if all records are older.
    pub(super) at_time: i64,
}

impl Reset {
    /// An offset outside of the log is replaced by the nearest one in it.
    pub(super) fn new(target: Target, from: Option<i64>, log: Log) -> Result<Self, Error> {
        let mut note = String::new();
        let wanted = match target {
            Target::Earliest => log.start,
            Target::Latest => log.end,
            Target::Offset(offset) => offset,
            Target::Time(_) if log.at_time < 0 => {
                "all records are older".clone_into(&mut note);
                log.end
            }
            Target::Time(_) => log.at_time,
            Target::Shift(difference) => from
                .ok_or("--shift-by needs a committed offset, and the group has never committed one")?
                .saturating_add(difference),
        };
        let to = wanted.clamp(log.start, log.end.max(log.start));
        if wanted < to {
            note = format!("{wanted} is below the log start offset");
        } else if wanted > to {
            note = format!("{wanted} is beyond the log end offset");
        }
        Ok(Self { from, to, note, log })
    }

    /// The lag after the reset.
    pub fn lag(&self) -> i64 {
        self.log.end.saturating_sub(self.to).max(0)
    }

    /// Returns the reset to exactly `offset`, if the log contains it.
    pub(super) fn with_offset(&self, offset: i64) -> Option<Self> {
        Self::new(Target::Offset(offset), self.from, self.log).ok().filter(|reset| reset.to == offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: Log = Log { start: 10, end: 20, at_time: 14 };

    fn to(target: Target, from: Option<i64>) -> (i64, String) {
        let reset = Reset::new(target, from, LOG).unwrap();
        assert_eq!(reset.from, from);
        (reset.to, reset.note)
    }

    #[test]
    fn each_target_has_its_offset() {
        let none = String::new();
        assert_eq!(to(Target::Earliest, None), (10, none.clone()));
        assert_eq!(to(Target::Latest, Some(12)), (20, none.clone()));
        assert_eq!(to(Target::Offset(13), None), (13, none.clone()));
        assert_eq!(to(Target::Time(1), None), (14, none.clone()));
        assert_eq!(to(Target::Shift(-2), Some(12)), (10, none));
        let after_all = Reset::new(Target::Time(1), None, Log { at_time: -1, ..LOG });
        assert_eq!(after_all.unwrap().to, 20);
        assert!(Reset::new(Target::Shift(1), None, LOG).is_err());
    }

    #[test]
    fn offsets_outside_of_the_log_are_replaced_and_named() {
        let below = to(Target::Shift(-5), Some(12));
        assert_eq!(below, (10, "7 is below the log start offset".to_owned()));
        let beyond = to(Target::Offset(500), None);
        assert_eq!(beyond, (20, "500 is beyond the log end offset".to_owned()));
    }
}
