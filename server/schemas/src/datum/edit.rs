//! Restores what the JSON of an edited value has lost of its numbers: digits that jq has rounded, and the branches of unions.

use std::collections::{BTreeMap, HashMap, VecDeque};

use super::Datum;

impl Datum {
    /// Returns true if all numbers are written as by a program that reads them as doubles.
    pub(crate) fn may_be_rounded(&mut self) -> bool {
        let mut numbers = Vec::new();
        self.collect_numbers(&mut numbers);
        numbers.iter().all(|number| {
            let is_padded = matches!(number, Self::Decimal(text) if text.contains('.') && text.ends_with("00") && !text.contains('e'));
            !is_padded && number.normalized(true) == number.normalized(false)
        })
    }

    /// Gives each number that is one of `original` after rounding its digits back, wherever the edit has moved it.
    pub(crate) fn restore_digits(&mut self, mut original: Self) -> Result<(), String> {
        let (mut originals, mut edited, mut by_double) =
            (Vec::new(), Vec::new(), HashMap::<_, BTreeMap<_, _>>::new());
        original.collect_numbers(&mut originals);
        self.collect_numbers(&mut edited);
        for number in originals {
            by_double.entry(number.normalized(true)).or_default().insert(number.normalized(false), &*number);
        }
        for number in edited {
            let digits = number.normalized(false);
            match Vec::from_iter(by_double.get(&digits).into_iter().flatten()).as_slice() {
                [(exact, only)] if **exact != digits => number.clone_from(only),
                [(_, one), (_, other), ..] => {
                    return Err(format!(
                        "{one} and {other} may have been rounded to one number: edit with jq 1.7, or remove the base64 to write the \
                         JSON as it is"
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// `self` is an edit of `shown`. Each number gets the form that it has in `exact`, which names its type. With `is_reformatted`,
    /// `1` for `1.0` is no edit.
    pub(crate) fn restore_types(&mut self, shown: &Self, exact: &Self, is_reformatted: bool) {
        match (&mut *self, shown, exact) {
            (Self::Object(fields), Self::Object(shown), Self::Object(exact)) => {
                let both = shown.iter().zip(exact).filter(|(one, other)| one.0 == other.0);
                let before: HashMap<_, _> =
                    both.map(|((name, shown), (_, exact))| (name, (shown, exact))).collect();
                for (name, value) in fields {
                    before
                        .get(name)
                        .inspect(|(shown, exact)| value.restore_types(shown, exact, is_reformatted));
                }
            }
            (Self::List(items), Self::List(shown), Self::List(exact)) => {
                for (origin, item) in origins(items, shown).into_iter().zip(items) {
                    let before = origin.and_then(|index| shown.get(index).zip(exact.get(index)));
                    before.inspect(|(shown, exact)| item.restore_types(shown, exact, is_reformatted));
                }
            }
            (edited, ..) if !edited.is_number() || !shown.is_number() => {}
            (edited, ..) if edited.text(is_reformatted) == shown.text(is_reformatted) => {
                edited.clone_from(exact)
            }
            // An edited number keeps its branch. An int may outgrow it.
            (Self::Int(_), Self::Int(_), _) | (Self::Float(_), Self::Float(_), _) => {
                if let Some([(branch, _)]) = exact.as_object().filter(|_| exact.get("int").is_none()) {
                    *self = Self::Object(vec![(branch.clone(), self.clone())]);
                }
            }
            _ => {}
        }
    }

    fn collect_numbers<'a>(&'a mut self, numbers: &mut Vec<&'a mut Self>) {
        match self {
            Self::List(items) => items.iter_mut().for_each(|item| item.collect_numbers(numbers)),
            Self::Object(fields) => fields.iter_mut().for_each(|(_, value)| value.collect_numbers(numbers)),
            _ => numbers.extend(self.is_number().then_some(self)),
        }
    }

    /// Returns JSON, in which equal numbers have one notation if it `normalizes` them.
    fn text(&self, normalizes: bool) -> String {
        let (mut copy, mut numbers) = (self.clone(), Vec::new());
        copy.collect_numbers(&mut numbers);
        numbers
            .into_iter()
            .filter(|_| normalizes)
            .for_each(|number| *number = Self::Decimal(number.normalized(false)));
        copy.to_string()
    }
}

/// Returns the earlier index of each item: that of an equal one, and for the edited ones those that are left, if they are as many.
fn origins(items: &[Datum], before: &[Datum]) -> Vec<Option<usize>> {
    let (mut origins, mut left) = (vec![None; items.len()], BTreeMap::from_iter(before.iter().enumerate()));
    for ((index, item), origin) in
        items.iter().enumerate().zip(&mut origins).filter(|_| items.len() == before.len())
    {
        let stays = left.get(&index).is_some_and(|earlier| earlier.text(true) == item.text(true));
        *origin = stays.then_some(index).inspect(|index| _ = left.remove(index));
    }
    for normalizes in [false, true] {
        let mut indexes = HashMap::<_, VecDeque<_>>::new();
        left.iter()
            .for_each(|(index, item)| indexes.entry(item.text(normalizes)).or_default().push_back(*index));
        for (item, origin) in items.iter().zip(&mut origins).filter(|(_, origin)| origin.is_none()) {
            *origin = indexes
                .get_mut(&item.text(normalizes))
                .and_then(VecDeque::pop_front)
                .inspect(|index| _ = left.remove(index));
        }
    }
    let mut left = left.into_keys().filter(|_| items.len() == before.len());
    origins.into_iter().map(|origin| origin.or_else(|| left.next())).collect()
}
