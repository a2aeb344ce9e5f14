//! Looks up one field of a view by its path, without building the others.
//!
//! [`Lookup`] is a serde serializer that skips everything off the path. That costs little more than
//! comparing field names, and needs no list of fields that could go stale.
//!
//! Each nested call of the serializer gets the [`Step`]s of the path that remain. Once none
//! remains, the whole value at that place is built.

use std::fmt::Error;

use serde::ser::{
    Impossible, Serialize, SerializeSeq, SerializeStruct, SerializeTuple, Serializer,
};

use super::Value;

/// One step of a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Field(String),
    Index(usize),
    /// The index with this number among those that the caller has computed.
    Computed(usize),
    Len,
}

/// Returns the value at `steps` in `from`. `unset` is returned if serde skips the last field
/// because it has its default value.
pub fn lookup<T: Serialize>(from: &T, steps: &[Step], indices: &[usize], unset: &Value) -> Value {
    from.serialize(Lookup { steps, indices, unset }).expect("observations are plain data")
}

#[derive(Clone, Copy)]
struct Lookup<'p> {
    steps: &'p [Step],
    indices: &'p [usize],
    /// The result if the path leads to a field that serde skips.
    unset: &'p Value,
}

impl<'p> Lookup<'p> {
    /// Returns the scalar `value` if the path ends here, and `none` otherwise.
    fn scalar(self, value: Value) -> Value {
        if self.steps.is_empty() { value } else { Value::None }
    }

    fn index(self, step: &Step) -> Option<usize> {
        match *step {
            Step::Index(index) => Some(index),
            Step::Computed(number) => Some(self.indices[number]),
            Step::Field(_) | Step::Len => None,
        }
    }

    /// Begins a list. Room for its elements is needed only if the path ends at the list itself.
    fn elements(self, len: Option<usize>) -> Elements<'p> {
        let all = Vec::with_capacity(if self.steps.is_empty() { len.unwrap_or(0) } else { 0 });
        Elements { lookup: self, count: 0, found: Value::None, all }
    }
}

/// Visits the elements of a list.
struct Elements<'p> {
    lookup: Lookup<'p>,
    /// How many elements have been visited, which is the index of the next one.
    count: usize,
    found: Value,
    /// Every element so far, if the path ends at this list. Otherwise the result is in `found`.
    all: Vec<Value>,
}

/// Visits the fields of a struct.
struct Fields<'p> {
    lookup: Lookup<'p>,
    found: Value,
    /// Every field so far, if the path ends at this struct. Otherwise the result is in `found`.
    all: Vec<(&'static str, Value)>,
}

/// Defines one method of [`Serializer`] for each `method: type` entry. For example,
/// `serialize_u8: u8` expands to:
///
/// ```text
/// fn serialize_u8(self, number: u8) -> Result<Value, Error> {
///     Ok(self.scalar(Value::Number(i64::from(number))))
/// }
/// ```
macro_rules! numbers {
    ($($name:ident: $type:ty),*) => {
        $(fn $name(self, number: $type) -> Result<Value, Error> {
            Ok(self.scalar(Value::Number(i64::from(number))))
        })*
    };
}

impl<'p> Serializer for Lookup<'p> {
    type Ok = Value;
    type Error = Error;
    type SerializeSeq = Elements<'p>;
    type SerializeTuple = Elements<'p>;
    type SerializeTupleStruct = Impossible<Value, Error>;
    type SerializeTupleVariant = Impossible<Value, Error>;
    type SerializeMap = Impossible<Value, Error>;
    type SerializeStruct = Fields<'p>;
    type SerializeStructVariant = Variant<'p>;

    numbers!(
        serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64,
        serialize_u8: u8, serialize_u16: u16, serialize_u32: u32
    );

    fn serialize_u64(self, number: u64) -> Result<Value, Error> {
        Ok(self.scalar(Value::Number(i64::try_from(number).map_err(|_| Error)?)))
    }

    fn serialize_bool(self, flag: bool) -> Result<Value, Error> {
        Ok(self.scalar(Value::Bool(flag)))
    }

    fn serialize_str(self, text: &str) -> Result<Value, Error> {
        Ok(self.scalar(Value::Word(text.to_owned().into())))
    }

    fn serialize_unit_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<Value, Error> {
        Ok(self.scalar(Value::Word(variant.into())))
    }

    fn serialize_none(self) -> Result<Value, Error> {
        Ok(Value::None)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Value, Error> {
        value.serialize(self)
    }

    fn serialize_seq(self, len: Option<usize>) -> Result<Elements<'p>, Error> {
        Ok(self.elements(len))
    }

    fn serialize_tuple(self, len: usize) -> Result<Elements<'p>, Error> {
        Ok(self.elements(Some(len)))
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Fields<'p>, Error> {
        Ok(Fields { lookup: self, found: Value::None, all: Vec::new() })
    }

    /// As in JSON, the variant is a struct whose only field has the variant's name.
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<Value, Error> {
        let mut fields = self.serialize_struct(name, 1)?;
        fields.serialize_field(variant, value)?;
        fields.end()
    }

    // A state has no value of the following types, up to and including maps.

    fn serialize_f32(self, _: f32) -> Result<Value, Error> {
        Err(Error)
    }

    fn serialize_f64(self, _: f64) -> Result<Value, Error> {
        Err(Error)
    }

    fn serialize_char(self, _: char) -> Result<Value, Error> {
        Err(Error)
    }

    fn serialize_bytes(self, _: &[u8]) -> Result<Value, Error> {
        Err(Error)
    }

    fn serialize_unit(self) -> Result<Value, Error> {
        Err(Error)
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<Value, Error> {
        Err(Error)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: &T,
    ) -> Result<Value, Error> {
        Err(Error)
    }

    fn serialize_tuple_struct(
        self,
        _: &'static str,
        _: usize,
    ) -> Result<Self::SerializeTupleStruct, Error> {
        Err(Error)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self::SerializeTupleVariant, Error> {
        Err(Error)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self::SerializeMap, Error> {
        Err(Error)
    }

    /// As in JSON, the path's next step must name the variant, and the rest applies to its fields.
    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        len: usize,
    ) -> Result<Self::SerializeStructVariant, Error> {
        let step = self.steps.first();
        let steps = self.steps.get(1..).unwrap_or_default();
        Ok(Variant { name, step, fields: Lookup { steps, ..self }.serialize_struct(name, len)? })
    }
}

impl SerializeSeq for Elements<'_> {
    type Ok = Value;
    type Error = Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        // If the path ends at this list, build every element. Otherwise follow it into the one
        // element that it names, and skip the others.
        match self.lookup.steps.split_first() {
            None => self.all.push(value.serialize(self.lookup)?),
            Some((step, steps)) if self.lookup.index(step) == Some(self.count) => {
                self.found = value.serialize(Lookup { steps, ..self.lookup })?;
            }
            _ => {}
        }
        self.count += 1;
        Ok(())
    }

    fn end(self) -> Result<Value, Error> {
        Ok(match self.lookup.steps.first() {
            None => Value::List(self.all),
            Some(Step::Len) => Value::Number(self.count as i64),
            _ => self.found,
        })
    }
}

impl SerializeTuple for Elements<'_> {
    type Ok = Value;
    type Error = Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        SerializeSeq::serialize_element(self, value)
    }

    fn end(self) -> Result<Value, Error> {
        SerializeSeq::end(self)
    }
}

impl SerializeStruct for Fields<'_> {
    type Ok = Value;
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        key: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        match self.lookup.steps.split_first() {
            None => self.all.push((key, value.serialize(self.lookup)?)),
            Some((Step::Field(name), steps)) if name == key => {
                self.found = value.serialize(Lookup { steps, ..self.lookup })?;
            }
            _ => {}
        }
        Ok(())
    }

    fn skip_field(&mut self, key: &'static str) -> Result<(), Error> {
        let Some((Step::Field(name), rest)) = self.lookup.steps.split_first() else {
            return Ok(());
        };
        // A skipped field has its default value. A path to a field inside it finds nothing.
        if name == key && !rest.iter().any(|step| matches!(step, Step::Field(_))) {
            self.found = self.lookup.unset.clone();
        }
        Ok(())
    }

    fn end(self) -> Result<Value, Error> {
        Ok(if self.lookup.steps.is_empty() { Value::Fields(self.all) } else { self.found })
    }
}

/// Visits the fields of an enum's variant. `step` must name that variant.
struct Variant<'p> {
    name: &'static str,
    step: Option<&'p Step>,
    fields: Fields<'p>,
}

impl serde::ser::SerializeStructVariant for Variant<'_> {
    type Ok = Value;
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        key: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        self.fields.serialize_field(key, value)
    }

    fn end(self) -> Result<Value, Error> {
        match self.step {
            None => Ok(Value::Fields(vec![(self.name, self.fields.end()?)])),
            Some(Step::Field(name)) if name == self.name => self.fields.end(),
            Some(_) => Ok(Value::None),
        }
    }
}
