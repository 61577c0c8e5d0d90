//! Converts JSON to Avro's binary encoding.

use std::{
    cmp::Reverse,
    mem, ptr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use uuid::Uuid;

use super::{
    binary::Output,
    logical::Meaning,
    types::{Field, Node, Record, TYPE_MEMBER, Type, TypeId, Types},
};
use crate::datum::{Budget, Datum, Mismatch, Temporal};

/// The cost of a branch that does not fit, as bytes of the budget. Nested unions could otherwise take exponential time.
const FAILED_BRANCH_BYTES: usize = 256;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Notation {
    /// The JSON of `decode`. A union's value may also be wrapped, to select the branch.
    Natural,
    /// The natural notation of a value that had another schema. Its numbers had branches, so one that fits several needs a wrapper.
    Exported,
    /// The JSON encoding of the specification: unions are wrapped, and bytes are the characters U+0000 to U+00FF.
    Standard,
    /// The standard notation without the wrappers.
    Default,
}

/// The earlier values of an input without a given notation.
#[derive(Default)]
pub(crate) struct Precedents {
    /// One was standard, so the natural reading is no longer the ordinary one.
    has_standard: AtomicBool,
    /// One was taken as natural, and has other bytes as a standard one.
    has_ambiguous: AtomicBool,
}

/// The notations differ in the strings of bytes and decimals. Without a given one, the value must show which it has.
pub(super) fn encode(
    types: &Types,
    node: &Node,
    datum: &Datum,
    notation: Option<Notation>,
    precedents: &Precedents,
) -> Result<Vec<u8>, Mismatch> {
    let run = |notation| {
        let mut encoder = Encoder::new(types, notation, datum);
        encoder.value(node, datum)?;
        encoder.unknown_branch.map_or(Ok((encoder.output.0, encoder.evidence)), Err)
    };
    let natural = run(notation.unwrap_or(Notation::Natural));
    let Precedents { has_standard, has_ambiguous } = precedents;
    let evidence = natural.as_ref().ok().map(|(_, evidence)| evidence);
    let is_ordinary = !has_standard.load(Relaxed)
        && evidence
            .is_some_and(|natural| !(natural.wraps_optional || (natural.wraps && natural.has_decimal)));
    // The standard reading of an ordinary value can only set `has_ambiguous`.
    let is_decided = notation.is_some()
        || evidence.is_some_and(|natural| {
            !natural.has_bytes || (is_ordinary && (natural.is_natural || has_ambiguous.load(Relaxed)))
        });
    let standard = (!is_decided).then(|| run(Notation::Standard).ok()).flatten();
    let Some((standard_payload, standard)) = standard.filter(|(_, standard)| !standard.is_natural) else {
        return Ok(natural?.0);
    };
    match natural {
        Ok((payload, _)) if is_ordinary => {
            has_ambiguous.fetch_or(standard.is_ambiguous, Relaxed);
            Ok(payload)
        }
        _ if standard.is_ambiguous => Err(Mismatch::new(
            "a string of bytes or of a decimal has two readings: pass --avro-json for Avro's own JSON encoding, or write bytes in \
             base64 and optional values without {\"TYPE\": …}",
        )),
        Ok((payload, _)) => Ok(payload),
        Err(error) if has_ambiguous.load(Relaxed) => Err(Mismatch::new(format!(
            "{error}; if this is Avro's own JSON encoding, earlier lines were misread: write all again with --avro-json"
        ))),
        Err(_) if standard.has_binary || (standard.wraps_optional && !standard.has_decimal) => {
            has_standard.store(true, Relaxed);
            Ok(standard_payload)
        }
        Err(error) => Err(Mismatch::new(format!("{error}; for Avro's own JSON encoding, pass --avro-json"))),
    }
}

/// Returns whether a value of the branch `own` is encoded as that branch without a wrapper.
pub(super) fn selects(
    types: &Types,
    (branches, own): (&[TypeId], &Node),
    datum: &Datum,
    budget: &mut Budget,
) -> Result<bool, Mismatch> {
    let mut encoder = Encoder::new(types, Notation::Natural, &Datum::Null);
    let attempts = encoder.attempts(branches, datum);
    let mut earlier =
        attempts.iter().take_while(|(_, node, value)| !(ptr::eq(*node, own) && ptr::eq(*value, datum)));
    mem::swap(&mut encoder.budget, budget);
    let is_selected = earlier.all(|(_, node, value)| encoder.value(node, value).is_err());
    *budget = encoder.budget;
    budget.spend(branches.len() + own.name.len()).map(|()| is_selected)
}

struct Encoder<'a> {
    types: &'a Types,
    notation: Notation,
    output: Output,
    budget: Budget,
    evidence: Evidence,
    /// See [`Notation::Exported`]. As an immediate error, it would select another branch of an enclosing union.
    unknown_branch: Option<Mismatch>,
}

/// The signs of its notation that a value has shown.
#[derive(Default)]
struct Evidence {
    /// The value has a wrapper where there is no choice, as only the standard notation needs it.
    wraps_optional: bool,
    wraps: bool,
    /// The value has bytes or a decimal as a string.
    has_bytes: bool,
    /// A string of bytes has a control character other than white space, so it is no mistyped number or base64.
    has_binary: bool,
    has_decimal: bool,
    /// A string has other bytes in the natural notation.
    is_ambiguous: bool,
    /// A union lacks its wrapper, a string has not the size of its `fixed`, or a decimal is a string such as "1.00", which its bytes
    /// are not by chance.
    is_natural: bool,
}

impl<'a> Encoder<'a> {
    fn new(types: &'a Types, notation: Notation, datum: &Datum) -> Self {
        let (output, budget) = (Output::default(), Budget::for_encoding(datum));
        Self { types, notation, output, budget, evidence: Evidence::default(), unknown_branch: None }
    }

    fn value(&mut self, node: &Node, datum: &Datum) -> Result<(), Mismatch> {
        match &node.kind {
            Type::Union(branches) => self.union(branches, datum),
            Type::Record(_) | Type::Array(_) | Type::Map(_) => {
                self.budget.enter()?;
                let result = self.container(node, datum);
                self.budget.leave();
                result
            }
            _ => self.scalar(node, datum),
        }
    }

    fn container(&mut self, node: &Node, datum: &Datum) -> Result<(), Mismatch> {
        let types = self.types;
        let count = match (&node.kind, datum) {
            (Type::Record(record), Datum::Object(given)) => return self.record(&node.name, record, given),
            (Type::Array(id), Datum::List(items)) => {
                self.output.size(items.len());
                for (index, item) in items.iter().enumerate() {
                    self.value(types.get(*id), item).map_err(|error| error.in_item(index))?;
                }
                items.len()
            }
            (Type::Map(id), Datum::Object(entries)) => {
                self.output.size(entries.len());
                for (key, value) in entries {
                    self.budget.spend(key.len())?;
                    self.output.bytes(key.as_bytes());
                    self.value(types.get(*id), value).map_err(|error| error.in_field(key))?;
                }
                entries.len()
            }
            (Type::Array(_), _) => return Err(Mismatch::expected("a list", datum)),
            _ => return Err(Mismatch::expected("an object", datum)),
        };
        if count > 0 {
            self.output.size(0);
        }
        Ok(())
    }

    fn record(&mut self, name: &str, record: &Record, given: &[(Arc<str>, Datum)]) -> Result<(), Mismatch> {
        self.budget.spend(record.fields.len() + given.len())?;
        let mut values = vec![None; record.fields.len()];
        for (key, value) in given {
            if **key == *TYPE_MEMBER && value.as_str() == Some(name) {
                continue;
            }
            let names = record.fields.iter().map(|field| &*field.name);
            let slot = record.positions.get(&**key).and_then(|position| values.get_mut(*position));
            let slot = slot.ok_or_else(|| Mismatch::unknown_field(key, name, names))?;
            if slot.replace(value).is_some() {
                return Err(Mismatch::new("it has two values").in_field(key));
            }
        }
        for (field, value) in record.fields.iter().zip(values) {
            let result = match value {
                Some(value) => self.value(self.types.get(field.id), value),
                None => self.absent(field),
            };
            result.map_err(|error| error.in_field(&field.name))?;
        }
        Ok(())
    }

    /// Writes the default, or else null if the type allows it.
    fn absent(&mut self, field: &Field) -> Result<(), Mismatch> {
        let notation = mem::replace(&mut self.notation, Notation::Default);
        let result = self.value(self.types.get(field.id), field.default.as_ref().unwrap_or(&Datum::Null));
        self.notation = notation;
        result.map_err(|error| match field.default {
            _ if self.budget.is_exhausted() => error,
            Some(_) => Mismatch::new("it is missing, and its default does not fit its type"),
            None => Mismatch::new("it is missing, and has no default"),
        })
    }

    fn union(&mut self, branches: &[TypeId], datum: &Datum) -> Result<(), Mismatch> {
        self.budget.spend(branches.len())?;
        let attempts = self.attempts(branches, datum);
        let (start, was_natural) = (self.output.0.len(), self.evidence.is_natural);
        if self.notation == Notation::Exported && datum.is_number() && self.unknown_branch.is_none() {
            self.unknown_branch = self.rival_branches(&attempts, datum);
        }
        let (mut errors, had_unknown_branch) = (Vec::new(), self.unknown_branch.is_some());
        for (index, node, value) in attempts {
            self.output.size(index);
            match self.value(node, value) {
                Ok(()) => {
                    let choices =
                        branches.iter().filter(|id| !matches!(self.types.get(**id).kind, Type::Null));
                    self.evidence.wraps |= !ptr::eq(value, datum);
                    self.evidence.wraps_optional |= !ptr::eq(value, datum) && choices.count() == 1;
                    self.evidence.is_natural |= self.notation == Notation::Natural
                        && !matches!(datum, Datum::Null | Datum::Object(_));
                    return Ok(());
                }
                Err(error) => errors.push(error),
            }
            self.output.0.truncate(start);
            self.evidence.is_natural = was_natural;
            self.unknown_branch.take_if(|_| !had_unknown_branch);
            self.budget.spend(FAILED_BRANCH_BYTES)?;
        }
        // The branch that failed deepest in the value is most likely the intended one.
        Err(errors.into_iter().min_by_key(|error| Reverse(error.depth())).unwrap_or_else(|| {
            Mismatch::expected_one_of(branches.iter().map(|id| &*self.types.get(*id).name), datum)
        }))
    }

    /// Returns an error if several branches fit a number.
    fn rival_branches(&self, attempts: &[(usize, &Node, &Datum)], number: &Datum) -> Option<Mismatch> {
        let mut fitting = attempts.iter().map(|(_, node, _)| node).filter(|node| {
            // A time is exported as text.
            !matches!(node.kind, Type::Int(Some(_)) | Type::Long(Some(_)))
                && Self::new(self.types, self.notation, number).scalar(node, number).is_ok()
        });
        let (one, other) = fitting.next().zip(fitting.next())?;
        Some(Mismatch::new(format!(
            "{number} fits the branches {} and {1} of its union: name one, as in {{\"{1}\":{number}}}",
            one.name, other.name
        )))
    }

    /// Returns the branches to try with their indexes and values: a branch that a wrapper names, then by preference.
    fn attempts<'d>(&self, branches: &[TypeId], datum: &'d Datum) -> Vec<(usize, &'a Node, &'d Datum)> {
        let types = self.types;
        let nodes = || branches.iter().map(|id| types.get(*id)).enumerate();
        let mut attempts = Vec::new();
        if let (Some([(key, value)]), false) = (datum.as_object(), self.notation == Notation::Default) {
            let by_short_name = || nodes().find(|(_, node)| node.name.rsplit('.').next() == Some(&**key));
            let named = nodes().find(|(_, node)| node.name == *key).or_else(by_short_name);
            attempts.extend(named.map(|(index, node)| (index, node, value)));
        }
        if self.notation != Notation::Standard || *datum == Datum::Null {
            let ranked = nodes().filter_map(|(index, node)| Some((rank(&node.kind, datum)?, index, node)));
            let mut ranked: Vec<_> = ranked.collect();
            let named = datum.get(TYPE_MEMBER).and_then(Datum::as_str);
            if let Some(only) = ranked.iter().find(|(.., node)| Some(&*node.name) == named) {
                ranked = vec![*only];
            }
            // A default belongs to the first branch that it fits.
            if self.notation != Notation::Default {
                ranked.sort_by_key(|(rank, ..)| *rank);
            }
            attempts.extend(ranked.into_iter().map(|(_, index, node)| (index, node, datum)));
        }
        attempts
    }

    fn scalar(&mut self, node: &Node, datum: &Datum) -> Result<(), Mismatch> {
        self.budget.spend(datum.text_bytes())?;
        let expected = |what| Mismatch::expected(what, datum);
        // Of all strings only the names of the numbers that JSON lacks are floats.
        let float = matches!(datum.as_str(), None | Some("NaN" | "Infinity" | "-Infinity")).then_some(datum);
        match (&node.kind, datum) {
            (Type::Null, Datum::Null) => {}
            (Type::Boolean, Datum::Bool(value)) => self.output.0.push(u8::from(*value)),
            (Type::Boolean, _) => return Err(expected("true or false")),
            (Type::Int(temporal), _) => self.integer::<i32>(datum, *temporal, "an int")?,
            (Type::Long(temporal), _) => self.integer::<i64>(datum, *temporal, "a long")?,
            (Type::Float, _) => {
                let number = float.and_then(Datum::to_float::<f32>).ok_or_else(|| expected("a float"))?;
                self.output.0.extend(number.to_le_bytes());
            }
            (Type::Double, _) => {
                let number = float.and_then(Datum::to_float::<f64>).ok_or_else(|| expected("a double"))?;
                self.output.0.extend(number.to_le_bytes());
            }
            (Type::String, Datum::Text(text)) => self.output.bytes(text.as_bytes()),
            (Type::String, _) => return Err(expected("a string")),
            (Type::Uuid, Datum::Text(text))
                if self.notation == Notation::Default || Uuid::try_parse(text).is_ok() =>
            {
                self.output.bytes(text.as_bytes());
            }
            (Type::Uuid, _) => return Err(expected("a UUID")),
            (Type::Enum(symbols), _) => {
                let position = datum.as_str().and_then(|symbol| symbols.positions.get(symbol));
                let names = symbols.symbols.iter().map(String::as_str);
                self.output.size(*position.ok_or_else(|| Mismatch::expected_one_of(names, datum))?);
            }
            (Type::Bytes(meaning), _) => {
                let bytes = self.bytes(*meaning, None, datum)?;
                self.output.bytes(&bytes);
            }
            (Type::Fixed(size, meaning), _) => {
                let bytes = self.bytes(*meaning, Some(*size), datum)?;
                if bytes.len() != *size {
                    let reason = format!("{} has {size} bytes, not {}", node.name, bytes.len());
                    return Err(Mismatch::new(reason));
                }
                self.output.0.extend(bytes);
            }
            _ => return Err(expected(&node.name)),
        }
        Ok(())
    }

    fn integer<T: TryFrom<i64>>(
        &mut self,
        datum: &Datum,
        temporal: Option<Temporal>,
        name: &str,
    ) -> Result<(), Mismatch> {
        let number = match datum.as_str() {
            Some(_) if self.notation == Notation::Standard => None,
            Some(text) => temporal.and_then(|temporal| temporal.parse(text)),
            None => datum.to_integer(),
        };
        let Some(number) = number.filter(|number| T::try_from(*number).is_ok()) else {
            return Err(Mismatch::expected(&temporal.map_or(name.to_owned(), Temporal::describe), datum));
        };
        self.output.long(number);
        Ok(())
    }

    fn bytes(&mut self, meaning: Meaning, size: Option<usize>, datum: &Datum) -> Result<Vec<u8>, Mismatch> {
        let raw = datum
            .as_str()
            .and_then(|text| text.chars().map(|c| u8::try_from(c).ok()).collect::<Option<Vec<_>>>());
        let is_decimal = matches!(meaning, Meaning::Decimal { .. } | Meaning::BigDecimal);
        let is_fraction = is_decimal && raw.as_ref().is_some_and(|raw| raw.len() > 3 && raw.contains(&b'.'));
        if raw.is_some() && self.notation != Notation::Default {
            self.evidence.has_bytes = true;
            self.evidence.has_decimal |= is_decimal;
        }
        match (self.notation, raw) {
            (Notation::Default, Some(raw)) => Ok(raw),
            (Notation::Standard, Some(raw)) => {
                self.evidence.has_binary |=
                    raw.iter().any(|byte| char::from(*byte).is_control() && !b"\t\n\r".contains(byte));
                let fits = |natural: &Vec<u8>| size.is_none_or(|size| size == natural.len());
                let natural = meaning.encode(datum, size).ok().filter(fits);
                self.evidence.is_ambiguous |= natural.as_ref().is_some_and(|natural| *natural != raw);
                self.evidence.is_natural |= is_fraction && natural.is_some();
                // Checks the precision of a decimal.
                meaning.encode(&meaning.decode(&raw)?, size).map(|_| raw)
            }
            (Notation::Standard, _) => Err(Mismatch::expected("a string of bytes", datum)),
            (Notation::Natural, Some(raw)) => {
                self.evidence.is_natural |= is_fraction || size.is_some_and(|size| size != raw.len());
                meaning.encode(datum, size)
            }
            _ => meaning.encode(datum, size),
        }
    }
}

/// Orders the branches that may fit a value without a wrapper. The lowest loses least; equal ones keep their order.
fn rank(kind: &Type, datum: &Datum) -> Option<u8> {
    let is_number = matches!(datum, Datum::Int(_) | Datum::Uint(_) | Datum::Float(_) | Datum::Decimal(_));
    Some(match (kind, datum) {
        (Type::Null, Datum::Null) | (Type::Boolean, Datum::Bool(_)) | (Type::Array(_), Datum::List(_)) => 0,
        (Type::Record(record), Datum::Object(given)) => {
            let is_known = given.iter().all(|(name, _)| record.positions.contains_key(&**name));
            if is_known { u8::from(record.fields.len() != given.len()) } else { 3 }
        }
        (Type::Fixed(_, Meaning::Duration), Datum::Object(_)) => 1,
        (Type::Map(_), Datum::Object(_)) => 2,
        (
            Type::String
            | Type::Uuid
            | Type::Enum(_)
            | Type::Fixed(_, Meaning::Uuid)
            | Type::Int(Some(_))
            | Type::Long(Some(_)),
            Datum::Text(_),
        ) => 0,
        (Type::Bytes(Meaning::Plain) | Type::Fixed(_, Meaning::Plain), Datum::Text(_)) => 1,
        (Type::Bytes(_) | Type::Fixed(..) | Type::Double, Datum::Text(_)) => 2,
        (Type::Float, Datum::Text(_)) => 3,
        _ if !is_number => return None,
        (Type::Int(None) | Type::Long(None), Datum::Int(_)) => 0,
        (
            Type::Bytes(Meaning::Decimal { .. } | Meaning::BigDecimal)
            | Type::Fixed(_, Meaning::Decimal { .. }),
            _,
        ) => 1,
        (Type::Double, _) => 2,
        (Type::Float, _) => 3,
        (Type::Int(_) | Type::Long(_), _) => 4,
        _ => return None,
    })
}
