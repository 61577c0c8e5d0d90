//! The functions of filters beyond CEL's own: arithmetic on mixed numbers, and the limit of memory.

use std::cell::Cell;

use cel::{
    DeclarationError, Env, ExecutionError,
    common::{
        ast::operators::{ADD, DIVIDE, MULTIPLY, SUBSTRACT},
        types::{
            CelBool, CelBytes, CelDouble, CelInt, CelList, CelMap, CelNull, CelString, CelUInt, DYN_TYPE,
            STRING_TYPE,
        },
        value::{CowVal, Val},
    },
};
use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime};

/// The functions that an expression may call. Each result is at most as large as the arguments.
pub(super) const PUBLIC: [&str; 18] = [
    "size",
    "contains",
    "startsWith",
    "endsWith",
    MATCHES,
    "lowerAscii",
    "upperAscii",
    "trim",
    "substring",
    TIMESTAMP,
    "int",
    "uint",
    "double",
    "string",
    "bytes",
    "bool",
    "type",
    "dyn",
];
pub(super) const MATCHES: &str = "matches";
const TIMESTAMP: &str = "timestamp";
/// Returns its argument, and counts its size.
pub(super) const COPY: &str = "@copy";
/// Tests a field of a map. As in the other cases, null counts as absent.
pub(super) const HAS: &str = "@has";
pub(super) const ARITHMETIC: [&str; 4] = [ADD, SUBSTRACT, MULTIPLY, DIVIDE];

/// The strings, lists and maps that one evaluation may build.
pub(super) const COPIED_BYTES_MAX: usize = 16 << 20;
/// An element with its box.
const VALUE_BYTES: usize = 64;

thread_local! {
    /// CEL passes no state to functions, and an evaluation stays on its thread.
    static COPIED_BYTES: Cell<usize> = const { Cell::new(0) };
}

type Outcome<'b, 'v> = Result<CowVal<'b, 'v>, ExecutionError>;

pub(super) fn reset_copied_bytes() {
    COPIED_BYTES.set(0);
}

pub(super) fn has_copied_too_much() -> bool {
    COPIED_BYTES.get() > COPIED_BYTES_MAX
}

/// The name of the function that replaces an operator of [`ARITHMETIC`].
pub(super) fn arithmetic_name(operator: &str) -> String {
    format!("@{operator}")
}

pub(super) fn environment() -> Result<Env, DeclarationError> {
    let mut env = Env::stdlib();
    env.add_extension(cel::extensions::strings)?;
    env.add_overload(COPY, COPY, vec![DYN_TYPE], copy)?;
    env.add_overload(HAS, HAS, vec![DYN_TYPE, STRING_TYPE], has)?;
    env.add_overload(TIMESTAMP, TIMESTAMP, vec![STRING_TYPE], timestamp)?;
    for operator in ARITHMETIC {
        let name = arithmetic_name(operator);
        env.add_overload_with(&name, &name, vec![DYN_TYPE, DYN_TYPE], move |arguments| {
            calculate(operator, &arguments)
        })?;
    }
    Ok(env)
}

fn copy<'b, 'v>(mut arguments: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let value = arguments.pop().ok_or(ExecutionError::MissingArgumentOrTarget)?;
    count_copy(value.as_ref())?;
    Ok(value)
}

fn count_copy(value: &dyn Val) -> Result<(), ExecutionError> {
    if !has_copied_too_much() {
        COPIED_BYTES.set(COPIED_BYTES.get() + size(value));
    }
    if has_copied_too_much() { Err(ExecutionError::function_error(COPY, "too much memory")) } else { Ok(()) }
}

fn size(value: &dyn Val) -> usize {
    let content = if let Some(text) = value.downcast_ref::<CelString<'_>>() {
        text.inner().len()
    } else if let Some(bytes) = value.downcast_ref::<CelBytes<'_>>() {
        bytes.inner().len()
    } else if let Some(list) = value.downcast_ref::<CelList<'_>>() {
        list.inner().iter().map(|item| size(item.as_ref())).sum()
    } else if let Some(map) = value.downcast_ref::<CelMap<'_>>() {
        map.inner().iter().map(|(key, value)| size(key.inner()) + size(value.as_ref())).sum()
    } else {
        0
    };
    VALUE_BYTES + content
}

fn has<'b, 'v>(arguments: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let [map, name] = arguments.as_slice() else { return Err(ExecutionError::MissingArgumentOrTarget) };
    let field = map.as_indexer().and_then(|map| map.get(name.as_ref()).ok());
    Ok(CowVal::owned(CelBool::from(field.is_some_and(|field| field.downcast_ref::<CelNull>().is_none()))))
}

/// Converts ISO 8601 to ms since the Unix epoch, the unit of the variable `timestamp`. A time without a zone is in UTC.
fn timestamp<'b, 'v>(arguments: Vec<CowVal<'b, 'v>>) -> Outcome<'b, 'v> {
    let text = text(&arguments, 0).unwrap_or_default();
    let time = DateTime::parse_from_rfc3339(text)
        .map(|time| time.naive_utc())
        .or_else(|_| text.parse::<NaiveDateTime>());
    let time = time.or_else(|_| text.parse::<NaiveDate>().map(|date| date.and_time(NaiveTime::MIN)));
    let time = time.map_err(|_| {
        ExecutionError::function_error(TIMESTAMP, "expected a time such as 2026-01-31T12:00:00Z")
    })?;
    Ok(CowVal::owned(CelInt::from(time.and_utc().timestamp_millis())))
}

/// CEL does not mix integers and doubles, but in JSON one field may be `10` and `10.5`.
fn calculate<'b, 'v>(operator: &str, arguments: &[CowVal<'b, 'v>]) -> Outcome<'b, 'v> {
    let [left, right] = arguments else { return Err(ExecutionError::MissingArgumentOrTarget) };
    let doubles =
        match (left.get_type() == right.get_type(), as_double(left.as_ref()), as_double(right.as_ref())) {
            (true, None, _) => {
                count_copy(left.as_ref()).and_then(|()| count_copy(right.as_ref())).map(|()| None)?
            }
            (true, ..) => None,
            (false, Some(left), Some(right)) => Some((left, right)),
            (false, ..) => return Err(wrong_types(operator, arguments)),
        };
    let (left, right): (&(dyn Val + 'v), &(dyn Val + 'v)) = match &doubles {
        Some((left, right)) => (left, right),
        None => (left.as_ref(), right.as_ref()),
    };
    let result = match operator {
        ADD => left.as_adder().map(|left| left.add(right)),
        SUBSTRACT => left.as_subtractor().map(|left| left.sub(right)),
        MULTIPLY => left.as_multiplier().map(|left| left.mul(right)),
        _ => left.as_divider().map(|left| left.div(right)),
    };
    Ok(CowVal::Owned(result.ok_or_else(|| wrong_types(operator, arguments))??.into_owned()))
}

fn as_double(value: &dyn Val) -> Option<CelDouble> {
    let int = || value.downcast_ref::<CelInt>().map(|number| *number.inner() as f64);
    let uint = || value.downcast_ref::<CelUInt>().map(|number| *number.inner() as f64);
    value.downcast_ref::<CelDouble>().copied().or_else(|| int().or_else(uint).map(CelDouble::from))
}

pub(super) fn text<'a>(arguments: &'a [CowVal<'_, '_>], index: usize) -> Option<&'a str> {
    Some(arguments.get(index)?.downcast_ref::<CelString<'_>>()?.inner())
}

pub(super) fn wrong_types(function: &str, arguments: &[CowVal<'_, '_>]) -> ExecutionError {
    let types = arguments.iter().map(|value| value.get_type().name().to_owned());
    ExecutionError::no_such_overload(function, types.collect())
}
