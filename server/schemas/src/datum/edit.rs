//! Restores what the JSON of an edited value has lost of its numbers: digits that jq has rounded, and the branches of unions.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
};

use super::Datum;

impl Datum {
    /// Returns true if all numbers are written as by a program that reads them as doubles.
    pub(crate) fn may_be_rounded(&mut self) -> bool {
        self.numbers().iter().all(|(_, number)| number.may_be_double())
    }

    /// Returns true if it has fractions, and all are written as doubles, as after Python, which rounds no integers.
    pub(crate) fn may_have_rounded_fractions(&mut self) -> bool {
        let mut fractions = self.numbers();
        fractions.retain(|(_, number)| number.is_fraction());
        !fractions.is_empty() && fractions.iter().all(|(_, number)| number.may_be_double())
    }

    pub(crate) fn has_decimal(&mut self) -> bool {
        self.numbers().iter().any(|(_, number)| matches!(number, Self::Decimal(_)))
    }

    /// Gives each number its digits back that is the rounded number of its field in `original`, in any item of a list.
    /// Returns whether one has changed.
    pub(crate) fn restore_digits(&mut self, original: &mut Self) -> Result<bool, String> {
        // Python rounds only fractions.
        let (rounds_integers, edited) = (self.may_be_rounded(), self.numbers());
        let is_affected = |number: &Self| rounds_integers || number.is_fraction();
        if edited.iter().any(|(_, number)| is_affected(number) && !number.may_be_double()) {
            return Ok(false);
        }
        let (mut by_field, mut inexact) = (HashMap::<_, BTreeMap<_, _>>::new(), HashMap::new());
        for (field, number) in original.numbers() {
            let (exact, rounded) = (number.normalized(false), number.normalized(is_affected(number)));
            inexact.extend((exact != rounded).then(|| (rounded.clone(), &*number)));
            by_field.entry((field, rounded)).or_default().insert(exact, &*number);
        }
        let mut is_changed = false;
        for (field, number) in edited {
            let Some((digits, exact)) = inexact.get_key_value(&number.normalized(false)) else { continue };
            let in_field = by_field.get(&(field, digits.clone())).filter(|own| own.len() == 1);
            let Some(own) = in_field.and_then(|own| own.values().next()) else {
                return Err(format!(
                    "{number} may be {exact} after rounding: edit with jq 1.7, or remove the base64 to write the JSON as it is"
                ));
            };
            is_changed |= own.normalized(false) != *digits;
            number.clone_from(own);
        }
        Ok(is_changed)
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
            // An edited number keeps its branch. An int or a float may outgrow it.
            (Self::Int(_), Self::Int(_), _) | (Self::Float(_), Self::Float(_), _) => {
                if let Some([(branch, _)]) =
                    exact.as_object().filter(|_| exact.get("int").or(exact.get("float")).is_none())
                {
                    *self = Self::Object(vec![(branch.clone(), self.clone())]);
                }
            }
            _ => {}
        }
    }

    fn is_fraction(&self) -> bool {
        self.to_string().contains(['.', 'e', 'E'])
    }

    fn may_be_double(&self) -> bool {
        let is_padded = matches!(self, Self::Decimal(text) if text.contains('.') && text.ends_with("00") && !text.contains('e'));
        !is_padded && self.normalized(true) == self.normalized(false)
    }

    /// Returns each number with a hash of the names of its enclosing fields.
    fn numbers(&mut self) -> Vec<(u64, &mut Self)> {
        let (mut pending, mut numbers) = (vec![(0, self)], Vec::new());
        while let Some((field, datum)) = pending.pop() {
            let inner = |name: &str| BuildHasherDefault::<DefaultHasher>::new().hash_one((field, name));
            match datum {
                Self::List(items) => pending.extend(items.iter_mut().map(|item| (field, item))),
                Self::Object(fields) => {
                    pending.extend(fields.iter_mut().map(|(name, value)| (inner(name), value)))
                }
                _ => numbers.extend(datum.is_number().then_some((field, datum))),
            }
        }
        numbers
    }

    /// Returns JSON, in which equal numbers have one notation if it `normalizes` them.
    fn text(&self, normalizes: bool) -> String {
        let mut copy = self.clone();
        for (_, number) in copy.numbers().into_iter().filter(|_| normalizes) {
            *number = Self::Decimal(number.normalized(false));
        }
        copy.to_string()
    }
}

/// Returns the earlier index of each item: that of an equal one, and for the edited ones those that are left, unless items were removed.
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
    let mut left = left.into_keys().filter(|_| items.len() >= before.len());
    origins.into_iter().map(|origin| origin.or_else(|| left.next())).collect()
}
