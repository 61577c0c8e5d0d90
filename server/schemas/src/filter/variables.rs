//! Converts the parts of a record that an expression uses to CEL's values, each at its first use.

use std::{
    collections::HashMap,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use cel::{
    Deadline, Interrupt as _,
    common::{
        types::{
            CelBool, CelBytes, CelDouble, CelInt, CelList, CelMap, CelMapKey, CelNull, CelString, CelUInt,
        },
        value::{CowVal, Val},
    },
    context::VariableResolver,
};

use crate::{Datum, DecodedRecord, Field, Part};

/// The names of the variables that replace paths have this prefix and an index. An expression cannot spell them.
pub(super) const PATH_PREFIX: char = '@';

/// A variable with the fields and indexes that follow it, such as `value.items[0].price`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Path {
    pub(super) root: Root,
    pub(super) steps: Vec<Step>,
    /// The path is the argument of `has`.
    pub(super) is_test: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Root {
    Field(Part),
    Headers,
    Partition,
    Offset,
    Timestamp,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Step {
    Name(String),
    Index(usize),
}

impl Path {
    pub(super) fn name(&self) -> String {
        let root =
            Root::NAMED.iter().filter(|(_, root)| *root == self.root).map(|(name, _)| (*name).to_owned());
        let steps = self.steps.iter().map(|step| match step {
            Step::Name(name) => format!(".{name}"),
            Step::Index(index) => format!("[{index}]"),
        });
        root.chain(steps).collect()
    }
}

impl Root {
    pub(super) const NAMED: [(&str, Self); 6] = [
        ("key", Self::Field(Part::Key)),
        ("value", Self::Field(Part::Value)),
        ("headers", Self::Headers),
        ("partition", Self::Partition),
        ("offset", Self::Offset),
        ("timestamp", Self::Timestamp),
    ];
}

type Boxed<'a> = Box<dyn Val + 'a>;

pub(super) struct Variables<'a> {
    record: &'a DecodedRecord<'a>,
    paths: &'a [Path],
    /// The texts of the expression are the same in the usual code pages.
    is_ascii: bool,
    /// `None` for a path that the record lacks.
    values: Vec<OnceLock<Option<Boxed<'a>>>>,
    /// The use of a variable fails after it, because CEL checks it only in loops.
    deadline: Option<Deadline>,
    has_timed_out: AtomicBool,
}

impl<'a> Variables<'a> {
    pub(super) fn new(record: &'a DecodedRecord<'a>, paths: &'a [Path], is_ascii: bool) -> Self {
        let values = paths.iter().map(|_| OnceLock::new()).collect();
        Self { record, paths, is_ascii, values, deadline: None, has_timed_out: AtomicBool::new(false) }
    }

    pub(super) fn set_deadline(&mut self, deadline: Deadline) {
        self.deadline = Some(deadline);
        self.has_timed_out = AtomicBool::new(false);
    }

    pub(super) fn has_timed_out(&self) -> bool {
        self.has_timed_out.load(Ordering::Relaxed)
    }

    /// The reason why a key or value that the expression has used is not decoded.
    pub(super) fn problem(&self) -> Option<String> {
        let mut used = self.paths.iter().zip(&self.values).filter(|(_, value)| value.get().is_some());
        used.find_map(|(path, _)| self.problem_of(path))
    }

    fn problem_of(&self, path: &Path) -> Option<String> {
        let Root::Field(part) = path.root else { return None };
        let field = self.record.field(part);
        let needs_content = !path.steps.is_empty() || (!self.is_ascii && field.datum().is_none());
        let problem =
            field.problem().map(str::to_owned).or_else(|| needs_content.then(|| field.opacity())?);
        Some(format!("the {} is not decoded: {}", part.name(), problem?))
    }

    /// Marks each path that the expression has used as present or absent. One record that has it is enough.
    pub(super) fn note_presence(&self, presence: &mut Vec<Option<bool>>) {
        presence.resize(self.paths.len(), None);
        for (noted, value) in presence.iter_mut().zip(&self.values) {
            *noted = value.get().map(Option::is_some).max(*noted);
        }
    }

    fn convert(&self, path: &Path) -> Option<Boxed<'a>> {
        let record = self.record;
        let number = |number: i64| path.steps.is_empty().then(|| Box::new(CelInt::from(number)) as Boxed<'a>);
        let value = match (path.root, path.steps.as_slice()) {
            (Root::Field(part), steps) => select(record.field(part), steps, path.is_test),
            (Root::Headers, []) => {
                let named = record
                    .headers
                    .filter_map(|header| Some((str::from_utf8(header.name).ok()?, header.value)));
                Some(map(named.map(|(name, value)| (name, header_value(value)))))
            }
            (Root::Headers, [Step::Name(name)]) => record.header(name).map(header_value),
            (Root::Headers, _) => None,
            (Root::Partition, _) => number(record.partition.into()),
            (Root::Offset, _) => number(record.offset),
            (Root::Timestamp, _) => number(record.timestamp),
        };
        if path.is_test && (value.is_some() || self.problem_of(path).is_none()) {
            let is_present = value.is_some_and(|value| value.downcast_ref::<CelNull>().is_none());
            return Some(Box::new(CelBool::from(is_present)));
        }
        value
    }
}

impl VariableResolver for Variables<'_> {
    fn resolve<'b>(&'b self, name: &str) -> Option<CowVal<'b, 'b>> {
        let index: usize = name.strip_prefix(PATH_PREFIX)?.parse().ok()?;
        let (path, value) = (self.paths.get(index)?, self.values.get(index)?);
        if self.deadline.is_some_and(|deadline| deadline.is_interrupted()) {
            self.has_timed_out.store(true, Ordering::Relaxed);
            return None;
        }
        let value: &'b (dyn Val + 'b) = value.get_or_init(|| self.convert(path)).as_deref()?;
        Some(CowVal::Borrowed(value))
    }
}

fn select<'a>(field: &'a Field<'a>, steps: &[Step], is_test: bool) -> Option<Boxed<'a>> {
    let Some(root) = field.datum() else {
        let bytes =
            field.bytes().map_or(Box::new(CelNull) as Boxed<'a>, |bytes| Box::new(CelBytes::from(bytes)));
        return steps.is_empty().then_some(bytes);
    };
    let selected = steps.iter().try_fold(root, |datum, step| match (datum, step) {
        (_, Step::Name(name)) => unwrapped(field, datum).get(name).or_else(|| datum.get(name)),
        (Datum::List(items), Step::Index(index)) => items.get(*index),
        _ => None,
    })?;
    Some(convert(field, if is_test && *selected != Datum::Null { &Datum::Bool(true) } else { selected }))
}

fn unwrapped<'a>(field: &Field<'_>, datum: &'a Datum) -> &'a Datum {
    field.content().message.as_ref().map_or(datum, |message| message.unwrapped(datum))
}

fn convert<'a>(field: &Field<'_>, datum: &'a Datum) -> Boxed<'a> {
    let convert = |inner| convert(field, inner);
    match unwrapped(field, datum) {
        Datum::Null => Box::new(CelNull),
        Datum::Bool(value) => Box::new(CelBool::from(*value)),
        Datum::Int(number) => Box::new(CelInt::from(*number)),
        Datum::Uint(number) => Box::new(CelUInt::from(*number)),
        Datum::Float(number) => Box::new(CelDouble::from(*number)),
        Datum::Decimal(text) => match text.parse::<i64>() {
            Ok(number) => Box::new(CelInt::from(number)),
            Err(_) => Box::new(CelDouble::from(text.parse().unwrap_or(f64::NAN))),
        },
        Datum::Text(text) => Box::new(CelString::from(text.as_str())),
        Datum::List(items) => Box::new(CelList::from(items.iter().map(convert).collect::<Vec<_>>())),
        Datum::Object(fields) => map(fields.iter().map(|(name, value)| (&**name, convert(value)))),
    }
}

fn map<'a>(entries: impl Iterator<Item = (&'a str, Boxed<'a>)>) -> Boxed<'a> {
    let entries: HashMap<_, _> = entries.map(|(name, value)| (CelMapKey::from(name), value)).collect();
    Box::new(CelMap::from(entries))
}

fn header_value(value: Option<&[u8]>) -> Boxed<'_> {
    match value.map(|bytes| (bytes, str::from_utf8(bytes))) {
        None => Box::new(CelNull),
        Some((_, Ok(text))) => Box::new(CelString::from(text)),
        Some((bytes, Err(_))) => Box::new(CelBytes::from(bytes)),
    }
}
