//! Converts Avro's binary encoding to JSON.

use std::sync::Arc;

use super::{
    binary::Input,
    encode::selects,
    types::{Node, Record, TYPE_MEMBER, Type, TypeId, Types},
};
use crate::datum::{Budget, Datum, Mismatch, Temporal};

/// `wraps_numbers` also names the branches of numbers, whose value another branch could have too.
pub(super) fn decode(
    types: &Types,
    node: &Node,
    payload: &[u8],
    wraps_numbers: bool,
) -> Result<Datum, Mismatch> {
    let mut decoder =
        Decoder { types, input: Input(payload), budget: Budget::for_payload(payload.len()), wraps_numbers };
    let datum = decoder.value(&node.kind)?;
    decoder.input.end().map(|()| datum)
}

struct Decoder<'a> {
    types: &'a Types,
    input: Input<'a>,
    budget: Budget,
    wraps_numbers: bool,
}

impl Decoder<'_> {
    fn value(&mut self, kind: &Type) -> Result<Datum, Mismatch> {
        match kind {
            Type::Record(record) => self.record(record),
            Type::Union(branches) => self.union(branches),
            Type::Array(items) => self.array(*items),
            Type::Map(values) => self.map(*values),
            _ => {
                let datum = self.scalar(kind)?;
                self.budget.spend(datum.text_bytes()).map(|()| datum)
            }
        }
    }

    /// Names the branch if the value alone would be encoded as another one.
    fn union(&mut self, branches: &[TypeId]) -> Result<Datum, Mismatch> {
        let types = self.types;
        let own = types.get(*self.select(branches, "union")?);
        let mut datum = self.value(&own.kind)?;
        let mut others = branches
            .iter()
            .map(|id| types.get(*id))
            .filter(|node| !std::ptr::eq(*node, own) && !matches!(node.kind, Type::Null))
            .peekable();
        // An object with one member may look like a wrapper.
        if others.peek().is_none() && !matches!(datum.as_object(), Some([_])) {
            return Ok(datum);
        }
        if let (Type::Record(record), Datum::Object(fields)) = (&own.kind, &mut datum)
            && others.any(|node| matches!(&node.kind, Type::Record(other) if other.shape == record.shape))
        {
            fields.insert(0, (TYPE_MEMBER.into(), Datum::Text(own.name.to_string())));
        }
        let is_selected = match &datum {
            Datum::Null | Datum::Bool(_) | Datum::List(_) => true,
            number if number.is_number() => !self.wraps_numbers,
            Datum::Float(_) => {
                let name = Datum::Text(datum.to_string().replace('"', ""));
                selects(types, (branches, own), &name, &mut self.budget)?
            }
            _ => selects(types, (branches, own), &datum, &mut self.budget)?,
        };
        Ok(if is_selected { datum } else { Datum::Object(vec![(Arc::clone(&own.name), datum)]) })
    }

    fn scalar(&mut self, kind: &Type) -> Result<Datum, Mismatch> {
        Ok(match kind {
            Type::Boolean => match self.input.array()? {
                [byte @ (0 | 1)] => Datum::Bool(byte == 1),
                [byte] => return Err(Mismatch::new(format!("{byte} is not a boolean"))),
            },
            Type::Int(temporal) => match self.input.long()? {
                number if i32::try_from(number).is_ok() => integer(number, *temporal),
                number => return Err(Mismatch::new(format!("{number} is not an int"))),
            },
            Type::Long(temporal) => integer(self.input.long()?, *temporal),
            Type::Float => Datum::single(f32::from_le_bytes(self.input.array()?)),
            Type::Double => Datum::Float(f64::from_le_bytes(self.input.array()?)),
            Type::String | Type::Uuid => Datum::Text(self.input.string()?.to_owned()),
            Type::Bytes(meaning) => meaning.decode(self.input.bytes()?)?,
            Type::Fixed(size, meaning) => meaning.decode(self.input.fixed(*size)?)?,
            Type::Enum(symbols) => Datum::Text(self.select(&symbols.symbols, "enum")?.clone()),
            Type::Null | Type::Record(_) | Type::Union(_) | Type::Array(_) | Type::Map(_) => Datum::Null,
        })
    }

    fn select<'t, T>(&mut self, choices: &'t [T], owner: &str) -> Result<&'t T, Mismatch> {
        let index = self.input.long()?;
        let choice = usize::try_from(index).ok().and_then(|index| choices.get(index));
        choice.ok_or_else(|| Mismatch::new(format!("the {owner} has no index {index}")))
    }

    fn record(&mut self, record: &Record) -> Result<Datum, Mismatch> {
        self.budget.enter()?;
        let mut fields = Vec::with_capacity(record.fields.len());
        for field in &record.fields {
            self.budget.spend(field.name.len())?;
            let value =
                self.value(&self.types.get(field.id).kind).map_err(|error| error.in_field(&field.name))?;
            fields.push((Arc::clone(&field.name), value));
        }
        self.budget.leave();
        Ok(Datum::Object(fields))
    }

    /// The count of a block is not trusted: the list grows with the items, and each item is paid from the budget.
    fn array(&mut self, id: TypeId) -> Result<Datum, Mismatch> {
        self.budget.enter()?;
        let mut items = Vec::new();
        while let count @ 1.. = self.input.block()? {
            for _ in 0..count {
                items.push(self.value(&self.types.get(id).kind).map_err(|error| error.in_item(items.len()))?);
            }
        }
        self.budget.leave();
        Ok(Datum::List(items))
    }

    fn map(&mut self, id: TypeId) -> Result<Datum, Mismatch> {
        self.budget.enter()?;
        let mut entries = Vec::new();
        while let count @ 1.. = self.input.block()? {
            for _ in 0..count {
                let key = self.input.string()?;
                self.budget.spend(key.len())?;
                let value = self.value(&self.types.get(id).kind).map_err(|error| error.in_field(key))?;
                entries.push((key.into(), value));
            }
        }
        self.budget.leave();
        Ok(Datum::Object(entries))
    }
}

/// A date or time that ISO 8601 cannot express stays a number.
fn integer(number: i64, temporal: Option<Temporal>) -> Datum {
    temporal.and_then(|temporal| temporal.format(number)).map_or(Datum::Int(number), Datum::Text)
}
