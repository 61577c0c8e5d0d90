//! Restores the numbers that an edit has not touched. Their JSON lacks the branch of their union, and jq rounds it.

use std::collections::HashMap;

use super::Datum;

/// The numbers of a value in their order, by the path of their field and their digits. A path has no indexes, which an edit of a
/// list would shift.
struct Originals<'a> {
    numbers: HashMap<String, Occurrences<'a>>,
    may_be_rounded: bool,
}

#[derive(Default)]
struct Occurrences<'a> {
    /// As shown, and in the exact form.
    numbers: Vec<(&'a Datum, &'a Datum)>,
    restored: usize,
}

impl Datum {
    /// `self` is an edit of `shown`. `exact` differs from that only in the notation of its numbers.
    pub(crate) fn restore_numbers(
        &mut self,
        shown: &Self,
        exact: &Self,
        may_be_rounded: bool,
    ) -> Result<(), String> {
        let may_be_rounded = may_be_rounded && self.fits_doubles();
        let mut originals = Originals { numbers: HashMap::new(), may_be_rounded };
        originals.collect("", shown, exact);
        originals.restore("", self);
        let ambiguous = originals.numbers.values().find_map(|Occurrences { numbers, restored }| {
            let (first, _) = numbers.first().filter(|_| ![0, numbers.len()].contains(restored))?;
            numbers
                .iter()
                .any(|(other, _)| other.normalized(false) != first.normalized(false))
                .then_some(first)
        });
        ambiguous.map_or(Ok(()), |number| {
            Err(format!("{number} and another number may have been rounded to one: remove the base64 to write the JSON as it is"))
        })
    }

    fn fits_doubles(&self) -> bool {
        match self {
            Self::List(items) => items.iter().all(Self::fits_doubles),
            Self::Object(fields) => fields.iter().all(|(_, value)| value.fits_doubles()),
            other => !other.is_number() || other.normalized(true) == other.normalized(false),
        }
    }
}

impl<'a> Originals<'a> {
    fn key(&self, path: &str, number: &Datum) -> String {
        format!("{path}={}", number.normalized(self.may_be_rounded))
    }

    fn collect(&mut self, path: &str, shown: &'a Datum, exact: &'a Datum) {
        match (shown, exact) {
            (Datum::List(shown), Datum::List(exact)) => {
                shown.iter().zip(exact).for_each(|(shown, exact)| self.collect(path, shown, exact));
            }
            (Datum::Object(shown), Datum::Object(exact)) => {
                for ((name, shown), (_, exact)) in
                    shown.iter().zip(exact).filter(|(one, other)| one.0 == other.0)
                {
                    self.collect(&format!("{path}{name:?}"), shown, exact);
                }
            }
            _ if shown.is_number() => {
                self.numbers.entry(self.key(path, shown)).or_default().numbers.push((shown, exact))
            }
            _ => {}
        }
    }

    fn restore(&mut self, path: &str, edited: &mut Datum) {
        match edited {
            Datum::List(items) => items.iter_mut().for_each(|item| self.restore(path, item)),
            Datum::Object(fields) => {
                fields.iter_mut().for_each(|(name, value)| self.restore(&format!("{path}{name:?}"), value));
            }
            _ if edited.is_number() => {
                let Some(found) = self.numbers.get_mut(&self.key(path, edited)) else { return };
                if let Some((_, exact)) = found.numbers.get(found.restored).or(found.numbers.last()) {
                    edited.clone_from(exact);
                }
                found.restored += 1;
            }
            _ => {}
        }
    }
}
