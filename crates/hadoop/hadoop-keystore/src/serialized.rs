//! The part of Java's object serialization that JCEKS files use: objects whose fields are strings, byte arrays and objects.

use std::rc::Rc;

use anyhow::{Context, bail, ensure};

use crate::jks::Rest;

const HEADER: [u8; 4] = [0xAC, 0xED, 0, 5];
const NULL: u8 = 0x70;
const REFERENCE: u8 = 0x71;
const CLASS: u8 = 0x72;
const OBJECT: u8 = 0x73;
const STRING: u8 = 0x74;
const ARRAY: u8 = 0x75;
const END_OF_BLOCK: u8 = 0x78;
const FIRST_HANDLE: u32 = 0x7E_0000;
/// A sealed key has about a dozen values; the limit also bounds the recursion.
const VALUES_MAX: usize = 100;
const FIELDS_MAX: usize = 100;

#[derive(Clone)]
pub enum Value<'a> {
    Null,
    /// A string or a byte array.
    Bytes(&'a [u8]),
    /// The name, and the names of the fields, those of superclasses first.
    Class(&'a [u8], Rc<[&'a [u8]]>),
    Object(Rc<[(&'a [u8], Value<'a>)]>),
}

impl<'a> Value<'a> {
    /// A field of an object that holds a string or a byte array.
    pub fn field(&self, name: &str) -> anyhow::Result<&'a [u8]> {
        if let Self::Object(fields) = self
            && let Some((_, Self::Bytes(bytes))) = fields.iter().find(|it| it.0 == name.as_bytes())
        {
            return Ok(bytes);
        }
        bail!("a serialized object has no field {name}")
    }
}

/// Reads one stream with one value.
pub fn read<'a>(rest: &mut Rest<'a>) -> anyhow::Result<Value<'a>> {
    ensure!(rest.take(HEADER.len())? == HEADER, "a serialized object is corrupt");
    Reader { rest, handles: Vec::new(), values: 0 }.value()
}

struct Reader<'r, 'a> {
    rest: &'r mut Rest<'a>,
    handles: Vec<Value<'a>>,
    values: usize,
}

impl<'a> Reader<'_, 'a> {
    fn value(&mut self) -> anyhow::Result<Value<'a>> {
        self.values += 1;
        ensure!(self.values <= VALUES_MAX, "a serialized object is too large");
        match self.rest.take(1)?[0] {
            NULL => Ok(Value::Null),
            REFERENCE => {
                let at = self.rest.number()?.wrapping_sub(FIRST_HANDLE) as usize;
                self.handles.get(at).cloned().context("a serialized reference is corrupt")
            }
            STRING => self.with_handle(|this| this.rest.short().map(Value::Bytes)),
            CLASS => self.with_handle(Self::class),
            ARRAY => {
                let is_bytes = matches!(self.value()?, Value::Class(b"[B", _));
                ensure!(is_bytes, "a serialized array is not supported");
                self.with_handle(|this| this.rest.long().map(Value::Bytes))
            }
            OBJECT => {
                let Value::Class(_, names) = self.value()? else {
                    bail!("a serialized object has no class")
                };
                self.with_handle(|this| {
                    let fields = names.iter().map(|name| Ok((*name, this.value()?)));
                    fields.collect::<anyhow::Result<_>>().map(Value::Object)
                })
            }
            other => bail!("serialized values of type {other:#x} are not supported"),
        }
    }

    /// A value gets its handle before its contents get theirs.
    fn with_handle(
        &mut self,
        read: impl FnOnce(&mut Self) -> anyhow::Result<Value<'a>>,
    ) -> anyhow::Result<Value<'a>> {
        let at = self.handles.len();
        self.handles.push(Value::Null);
        let value = read(self)?;
        self.handles[at] = value.clone();
        Ok(value)
    }

    fn class(&mut self) -> anyhow::Result<Value<'a>> {
        let name = self.rest.short()?;
        // The serial version and the flags.
        self.rest.take(9)?;
        let count = self.rest.take(2)?;
        let mut fields = Vec::new();
        for _ in 0..u16::from_be_bytes([count[0], count[1]]) {
            ensure!(
                matches!(self.rest.take(1)?, b"L" | b"["),
                "a serialized field is not supported"
            );
            fields.push(self.rest.short()?);
            // The field's type.
            self.value()?;
        }
        ensure!(self.rest.take(1)? == [END_OF_BLOCK], "a serialized class is not supported");
        if let Value::Class(_, inherited) = self.value()? {
            fields = [&inherited[..], &fields[..]].concat();
        }
        ensure!(fields.len() <= FIELDS_MAX, "a serialized class is too large");
        Ok(Value::Class(name, fields.into()))
    }
}
