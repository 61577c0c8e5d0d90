//! The types of a schema in a table, with all names resolved.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use apache_avro::schema::{FixedSchema, InnerDecimalSchema, RecordSchema, Schema, UuidSchema};

use super::{logical::Meaning, normalize::DEFAULT_POSITION};
use crate::datum::{Datum, Temporal, TimeUnit};

/// The member that names a record, if its union has another one with the same fields.
pub(super) const TYPE_MEMBER: &str = "@type";

#[derive(Clone, Copy)]
pub(super) struct TypeId(usize);

pub(super) struct Types {
    /// The first is the schema itself.
    nodes: Vec<Node>,
    /// Stands in for an id outside of the table, which `new` never assigns.
    null: Node,
}

pub(super) struct Node {
    /// The name of a union's branch in Avro's JSON: the full name, or the type without its logical type.
    pub(super) name: Arc<str>,
    pub(super) kind: Type,
}

pub(super) enum Type {
    Null,
    Boolean,
    Int(Option<Temporal>),
    Long(Option<Temporal>),
    Float,
    Double,
    String,
    Uuid,
    Bytes(Meaning),
    Fixed(usize, Meaning),
    Enum(Enum),
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record(Record),
}

pub(super) struct Enum {
    pub(super) symbols: Vec<String>,
    pub(super) positions: HashMap<String, usize>,
}

pub(super) struct Record {
    pub(super) fields: Vec<Field>,
    /// By name and by alias.
    pub(super) positions: HashMap<String, usize>,
    /// Equal for records whose fields have the same names.
    pub(super) shape: usize,
}

pub(super) struct Field {
    pub(super) name: Arc<str>,
    pub(super) id: TypeId,
    pub(super) default: Option<Datum>,
}

impl Types {
    pub(super) fn new(schema: &Schema, defaults: &[Datum]) -> Result<Self, String> {
        let mut builder = Builder { defaults, ..Builder::default() };
        builder.add(schema)?;
        Ok(Self { nodes: builder.nodes, null: Node { name: "null".into(), kind: Type::Null } })
    }

    pub(super) fn root(&self) -> &Node {
        self.get(TypeId(0))
    }

    /// A decoded wrapper shares the name of its node, unlike a field or a key with the same text.
    pub(super) fn is_wrapper(&self, name: &Arc<str>) -> bool {
        self.nodes.iter().any(|node| Arc::ptr_eq(&node.name, name))
    }

    #[inline]
    pub(super) fn get(&self, id: TypeId) -> &Node {
        self.nodes.get(id.0).unwrap_or(&self.null)
    }
}

#[derive(Default)]
struct Builder<'a> {
    nodes: Vec<Node>,
    ids: HashMap<&'a str, TypeId>,
    shapes: HashMap<BTreeSet<&'a str>, usize>,
    defaults: &'a [Datum],
}

impl<'a> Builder<'a> {
    fn add(&mut self, schema: &'a Schema) -> Result<TypeId, String> {
        let name: Option<&str> = schema.name().map(AsRef::as_ref);
        if let Some(id) = name.and_then(|name| self.ids.get(name)) {
            return Ok(*id);
        }
        // A recursive type needs its id before its fields are added.
        let id = TypeId(self.nodes.len());
        self.nodes.push(Node { name: Arc::default(), kind: Type::Null });
        self.ids.extend(name.map(|name| (name, id)));
        let kind = self.convert(schema)?;
        if let Some(node) = self.nodes.get_mut(id.0) {
            *node = Node { name: name.unwrap_or(kind.name()).into(), kind };
        }
        Ok(id)
    }

    fn convert(&mut self, schema: &'a Schema) -> Result<Type, String> {
        let fixed = |fixed: &FixedSchema, meaning| Type::Fixed(fixed.size, meaning);
        Ok(match schema {
            Schema::Null => Type::Null,
            Schema::Boolean => Type::Boolean,
            Schema::Int => Type::Int(None),
            Schema::Long => Type::Long(None),
            Schema::Float => Type::Float,
            Schema::Double => Type::Double,
            Schema::String => Type::String,
            Schema::Uuid(UuidSchema::String) => Type::Uuid,
            // The specification has no UUID on bytes.
            Schema::Bytes | Schema::Uuid(UuidSchema::Bytes) => Type::Bytes(Meaning::Plain),
            Schema::BigDecimal => Type::Bytes(Meaning::BigDecimal),
            Schema::Fixed(inner) => fixed(inner, Meaning::Plain),
            Schema::Uuid(UuidSchema::Fixed(inner)) => fixed(inner, Meaning::Uuid),
            Schema::Duration(inner) => fixed(inner, Meaning::Duration),
            Schema::Decimal(decimal) => {
                let scale = i64::try_from(decimal.scale).unwrap_or(i64::MAX);
                let meaning = Meaning::Decimal { precision: decimal.precision.get(), scale };
                match &decimal.inner {
                    InnerDecimalSchema::Bytes => Type::Bytes(meaning),
                    InnerDecimalSchema::Fixed(inner) => fixed(inner, meaning),
                }
            }
            Schema::Date => Type::Int(Some(Temporal::Date)),
            Schema::TimeMillis => Type::Int(Some(Temporal::Time(TimeUnit::Millis))),
            Schema::TimeMicros => Type::Long(Some(Temporal::Time(TimeUnit::Micros))),
            Schema::TimestampMillis => Type::Long(Some(Temporal::Timestamp(TimeUnit::Millis))),
            Schema::TimestampMicros => Type::Long(Some(Temporal::Timestamp(TimeUnit::Micros))),
            Schema::TimestampNanos => Type::Long(Some(Temporal::Timestamp(TimeUnit::Nanos))),
            Schema::LocalTimestampMillis => Type::Long(Some(Temporal::LocalTimestamp(TimeUnit::Millis))),
            Schema::LocalTimestampMicros => Type::Long(Some(Temporal::LocalTimestamp(TimeUnit::Micros))),
            Schema::LocalTimestampNanos => Type::Long(Some(Temporal::LocalTimestamp(TimeUnit::Nanos))),
            Schema::Enum(inner) => Type::Enum(Enum {
                symbols: inner.symbols.clone(),
                positions: inner.symbols.iter().cloned().zip(0..).collect(),
            }),
            Schema::Array(array) => Type::Array(self.add(&array.items)?),
            Schema::Map(map) => Type::Map(self.add(&map.types)?),
            Schema::Union(union) => {
                Type::Union(union.variants().iter().map(|branch| self.add(branch)).collect::<Result<_, _>>()?)
            }
            Schema::Record(record) => Type::Record(self.record(record)?),
            Schema::Ref { name } => return Err(format!("the type {name} is not defined")),
        })
    }

    fn record(&mut self, record: &'a RecordSchema) -> Result<Record, String> {
        let mut fields = Vec::with_capacity(record.fields.len());
        let mut positions = HashMap::new();
        for (position, field) in record.fields.iter().enumerate() {
            let default =
                field.custom_attributes.get(DEFAULT_POSITION).and_then(|position| position.as_u64());
            let default = default.and_then(|position| self.defaults.get(position as usize)).cloned();
            fields.push(Field { name: field.name.as_str().into(), id: self.add(&field.schema)?, default });
            positions.insert(field.name.clone(), position);
            for alias in &field.aliases {
                positions.entry(alias.clone()).or_insert(position);
            }
        }
        let (names, next) =
            (record.fields.iter().map(|field| field.name.as_str()).collect(), self.shapes.len());
        Ok(Record { fields, positions, shape: *self.shapes.entry(names).or_insert(next) })
    }
}

impl Type {
    fn name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int(_) => "int",
            Self::Long(_) => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::String | Self::Uuid => "string",
            Self::Bytes(_) => "bytes",
            Self::Fixed(..) => "fixed",
            Self::Enum(_) => "enum",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(_) => "record",
        }
    }
}
