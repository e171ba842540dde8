//! Generates deterministic sample values of any serde type, by acting as its deserializer.
//!
//! Numbers and strings count up, options are `Some`, and collections have one element, so every field shows in the bytes.

use std::any::type_name;
use std::collections::{BTreeSet, VecDeque};

use serde::de::value::{Error, StrDeserializer};
use serde::de::{self, DeserializeOwned, DeserializeSeed, Deserializer, Visitor};

type Name = &'static str;
type Names = &'static [Name];

/// Enums whose variants are all sampled only if the enum is the top-level type. Nested, their combinations would
/// produce thousands of samples.
const ENUMERATED_ALONE: Names = &[
    "ResourceType",
    "PatternType",
    "PatternFilter",
    "AclOperation",
    "AclPermission",
    "QuotaName",
    "QuotaKey",
    "ScramMechanism",
    "NoteReason",
];

pub struct Sample<T> {
    /// The sample's name: that of the top-level type, followed by each enum variant that was chosen instead of the
    /// enum's first variant.
    pub label: String,
    /// The value as text, with the names of its types and fields.
    pub text: String,
    pub value: T,
}

/// One sample for each variant of each enum that `T` can contain.
pub fn samples<T: DeserializeOwned>(name: &str) -> Vec<Sample<T>> {
    let (mut samples, mut explored) = (Vec::new(), BTreeSet::new());
    let mut pending = VecDeque::from([(name.to_owned(), Vec::new())]);
    while let Some((label, choices)) = pending.pop_front() {
        let mut sampler = Sampler { choices, ..Sampler::default() };
        let value = T::deserialize(&mut sampler).expect(&label);
        for (position, (rust_type, variants)) in sampler.enums.into_iter().enumerate() {
            // Tracked per branch, so that appending a variant never relabels existing samples.
            let is_new_branch = sampler.choices.last().is_none_or(|(last, _)| position > *last);
            if is_new_branch && explored.insert((label.clone(), rust_type)) {
                for variant in &variants[1..] {
                    let choices = [&sampler.choices[..], &[(position, *variant)]].concat();
                    pending.push_back((format!("{label}/{position}.{variant}"), choices));
                }
            }
        }
        samples.push(Sample { label, text: sampler.text, value });
    }
    samples
}

#[derive(Default)]
struct Sampler {
    /// Pairs of `(n, variant)`: the variant to choose for the n-th enum encountered. All other
    /// enums get their first variant.
    choices: Vec<(usize, Name)>,
    /// The enums encountered so far, each as its Rust type name and variant names.
    enums: Vec<(Name, Names)>,
    counter: u8,
    text: String,
}

impl Sampler {
    fn number(&mut self) -> u8 {
        self.counter = self.counter % 100 + 1;
        self.text += &self.counter.to_string();
        self.counter
    }

    fn group<T>(
        &mut self,
        [open, close]: [char; 2],
        count: usize,
        names: Names,
        visit: impl FnOnce(Elements<'_>) -> T,
    ) -> T {
        self.text.push(open);
        let value = visit(Elements { sampler: self, names, count, taken: 0 });
        self.text.push(close);
        value
    }
}

impl<'de> Deserializer<'de> for &mut Sampler {
    type Error = Error;

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char bytes identifier ignored_any
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u8(self.number())
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.counter = self.counter % 100 + 1;
        let value = self.counter % 2 == 1;
        self.text += &value.to_string();
        visitor.visit_bool(value)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_string(visitor)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.text.push('s');
        visitor.visit_string(format!("s{}", self.number()))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.text += "Some ";
        visitor.visit_some(self)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_unit_struct("()", visitor)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        name: Name,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.text += name;
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: Name,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple_struct(name, 1, visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.group(['[', ']'], 1, &[], |elements| visitor.visit_seq(elements))
    }

    /// Samples a byte buffer as a list of bytes, which has the same encoding.
    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        count: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.group(['(', ')'], count, &[], |elements| visitor.visit_seq(elements))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: Name,
        count: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.text += name;
        self.deserialize_tuple(count, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.group(['{', '}'], 1, &[], |elements| visitor.visit_map(elements))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: Name,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.text += name;
        self.group(['{', '}'], fields.len(), fields, |elements| visitor.visit_seq(elements))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: Name,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        // Error codes are enumerated once, as a root, and not again in each message.
        let is_nested_code = name == "ErrorCode" && !self.text.is_empty();
        let variants: Names = if is_nested_code { &["NotController"] } else { variants };
        let is_nested = ENUMERATED_ALONE.contains(&name) && !self.text.is_empty();
        let variants = if is_nested { &variants[..1] } else { variants };
        let chosen = self.choices.iter().find(|(position, _)| *position == self.enums.len());
        let variant = chosen.map_or(variants[0], |(_, variant)| *variant);
        self.enums.push((type_name::<V::Value>(), variants));
        self.text += &format!("{name}::{variant}");
        visitor.visit_enum(Variant { sampler: self, name: variant })
    }
}

struct Elements<'a> {
    sampler: &'a mut Sampler,
    names: Names,
    count: usize,
    taken: usize,
}

impl<'de> de::SeqAccess<'de> for Elements<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        if self.taken == self.count {
            return Ok(None);
        }
        if self.taken > 0 {
            self.sampler.text.push(' ');
        }
        if let Some(name) = self.names.get(self.taken) {
            self.sampler.text += &format!("{name}=");
        }
        self.taken += 1;
        seed.deserialize(&mut *self.sampler).map(Some)
    }
}

impl<'de> de::MapAccess<'de> for Elements<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.sampler.text.push('=');
        seed.deserialize(&mut *self.sampler)
    }
}

struct Variant<'a> {
    sampler: &'a mut Sampler,
    name: Name,
}

impl<'de> de::EnumAccess<'de> for Variant<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((seed.deserialize(StrDeserializer::<Error>::new(self.name))?, self))
    }
}

impl<'de> de::VariantAccess<'de> for Variant<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        self.sampler.text.push(' ');
        seed.deserialize(self.sampler)
    }

    fn tuple_variant<V: Visitor<'de>>(self, count: usize, visitor: V) -> Result<V::Value, Error> {
        self.sampler.deserialize_tuple(count, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Error> {
        self.sampler.deserialize_struct("", fields, visitor)
    }
}
