//! Prints a checked file as `.proto` text, in the layout of Confluent's registry.

use super::entries::Names;
use super::layout::{Declaration, Entry, Style, arrange};
use super::literal::{Literal, Setting, quote};
use super::model::{
    Enum, Field, File, Label, Message, NUMBER_MAX, Range, Service, Type, join, keyword, split,
};
use super::options_decode::{decode, default_value};
use super::options_encode::Target;
use super::output::{Output, Section};
use super::pool::Pool;
use super::{Result, within};

/// The map entries in `written` are printed as nested messages, and the others as `map<>` fields.
pub(super) fn print(pool: &Pool, file: &File, style: Style, written: &Names) -> Result<String> {
    let mut printer =
        Printer { pool, written, style, is_proto3: file.is_proto3(), out: Output::default() };
    printer.file(file)?;
    Ok(printer.out.text)
}

struct Printer<'a> {
    pool: &'a Pool,
    written: &'a Names,
    style: Style,
    is_proto3: bool,
    out: Output,
}

impl Printer<'_> {
    fn file(&mut self, file: &File) -> Result<()> {
        let syntax = if self.is_proto3 { "proto3" } else { "proto2" };
        self.out.line(Section::Header, &format!("syntax = \"{syntax}\";"))?;
        if !file.package.is_empty() {
            self.out.line(Section::Header, &format!("package {};", file.package))?;
        }
        let mut imports = Vec::from_iter((0..).zip(&file.imports).map(|(index, path)| {
            let kinds = [("public ", &file.public_imports), ("weak ", &file.weak_imports)];
            let kind = kinds.iter().find(|it| it.1.contains(&index)).map_or("", |it| it.0);
            format!("import {kind}{};", quote(path.as_bytes()))
        }));
        if self.style != Style::Canonical {
            imports.sort();
        }
        imports.iter().try_for_each(|it| self.out.line(Section::Imports, it))?;
        let scope = join("", &file.package);
        self.out.option_statements(&decode(
            self.pool,
            self.style,
            &scope,
            Target::File,
            &file.options,
        )?)?;
        let order = arrange(
            self.pool,
            self.written,
            self.style,
            &scope,
            &[],
            &file.extensions,
            &file.messages,
        )?;
        self.declarations(&scope, &order, &Message::default(), &file.enums)?;
        file.services.iter().try_for_each(|it| self.service(&scope, it))?;
        self.out.push("\n")
    }

    /// Decodes `options` for printing. `name` is the full name of the declaration that they are
    /// attached to.
    fn settings(&self, name: &str, target: Target, options: &[u8]) -> Result<Vec<Setting>> {
        if options.is_empty() {
            return Ok(Vec::new());
        }
        decode(self.pool, self.style, split(name).0, target, options).map_err(within(name))
    }

    fn options(&mut self, name: &str, target: Target, options: &[u8]) -> Result<()> {
        self.out.option_statements(&self.settings(name, target, options)?)
    }

    fn sorted<'a, T, K: Ord>(&self, items: &'a [T], key: fn(&'a T) -> K) -> Vec<&'a T> {
        let mut items = Vec::from_iter(items);
        if self.style == Style::Normalized {
            items.sort_by_key(|it| key(it));
        }
        items
    }

    fn body(&mut self, scope: &str, it: &Message) -> Result<()> {
        let name = join(scope, &it.name);
        self.reserved(&it.reserved_ranges, &it.reserved_names, field_range)?;
        self.options(&name, Target::Message, &it.options)?;
        let order = arrange(
            self.pool,
            self.written,
            self.style,
            &name,
            &it.fields,
            &it.extensions,
            &it.messages,
        )?;
        self.declarations(&name, &order, it, &it.enums)?;
        self.out.close("}")
    }

    fn declarations(
        &mut self,
        scope: &str,
        order: &[Declaration<'_>],
        parent: &Message,
        enums: &[Enum],
    ) -> Result<()> {
        for run in order.chunk_by(|a, b| extendee(a) == extendee(b)) {
            let extendee = extendee(&run[0]);
            if let Some(name) = extendee {
                self.out.block(Section::Extensions, "extend", name)?;
            }
            for declaration in run {
                match declaration {
                    Declaration::Fields(entries) => self.fields(scope, parent, entries)?,
                    Declaration::Message(message) => {
                        self.out.block(Section::Types, "message", &message.name)?;
                        self.body(scope, message)?;
                    }
                    Declaration::ExtensionRanges => self.extension_ranges(scope, parent)?,
                    Declaration::Enums => {
                        enums.iter().try_for_each(|it| self.enumeration(scope, it))?
                    }
                }
            }
            if extendee.is_some() {
                self.out.close("}")?;
            }
        }
        Ok(())
    }

    fn fields(&mut self, scope: &str, parent: &Message, entries: &[Entry<'_>]) -> Result<()> {
        let Some(oneof) = parent.oneof_of(entries[0].0) else {
            return self.field(scope, entries[0]);
        };
        self.out.block(Section::Oneofs, "oneof", &oneof.name)?;
        self.options(&join(scope, &oneof.name), Target::Oneof, &oneof.options)?;
        entries.iter().try_for_each(|it| self.field(scope, *it))?;
        self.out.close("}")
    }

    fn field(&mut self, scope: &str, (field, defined): Entry<'_>) -> Result<()> {
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            _ if field.oneof.is_some() || self.is_proto3 && !field.proto3_optional => "",
            Label::Optional => "optional ",
        };
        let group = defined.filter(|_| field.kind() == Type::Group);
        let start = match (group, defined.map(|it| &it.fields[..])) {
            (Some(group), _) => format!("{label}group {}", group.name),
            (_, Some([key, value])) => {
                format!("map<{}, {}> {}", type_of(key), type_of(value), field.name)
            }
            _ => format!("{label}{} {}", type_of(field), field.name),
        };
        self.out.line(Section::Members, &format!("{start} = {}", field.number))?;
        let name = join(scope, &field.name);
        let mut settings = self.settings(&name, Target::Field, &field.options)?;
        if let Some(text) = &field.default_value {
            settings.push(("default".into(), default_value(field, text).map_err(within(&name))?));
        }
        if let Some(name) = field.custom_json_name() {
            settings.push(("json_name".into(), Literal::Text(name.into())));
        }
        self.out.option_list(&settings)?;
        let Some(group) = group else { return self.out.push(";") };
        self.out.open(" {")?;
        self.body(scope, group)
    }

    fn extension_ranges(&mut self, name: &str, message: &Message) -> Result<()> {
        for range in self.sorted(&message.extension_ranges, |it| it.start) {
            self.out.line(Section::Ranges, &format!("extensions {}", field_range(range)))?;
            self.out.option_list(&self.settings(
                name,
                Target::ExtensionRange,
                &range.options,
            )?)?;
            self.out.push(";")?;
        }
        Ok(())
    }

    fn reserved(
        &mut self,
        ranges: &[Range],
        names: &[String],
        show: fn(&Range) -> String,
    ) -> Result<()> {
        let ranges = self.sorted(ranges, |it| it.start).into_iter().map(show);
        let names = self.sorted(names, |it| it).into_iter().map(|it| quote(it.as_bytes()));
        ranges
            .chain(names)
            .try_for_each(|it| self.out.line(Section::Reserved, &format!("reserved {it};")))
    }

    fn enumeration(&mut self, scope: &str, it: &Enum) -> Result<()> {
        self.out.block(Section::Types, "enum", &it.name)?;
        self.reserved(&it.reserved_ranges, &it.reserved_names, |it| {
            range(it.start, it.end, i32::MAX)
        })?;
        self.options(&join(scope, &it.name), Target::Enum, &it.options)?;
        // The first value is the default, so it keeps its place.
        let (first, rest) = it.values.split_at_checked(1).unwrap_or_default();
        for value in first.iter().chain(self.sorted(rest, |it| it.number)) {
            self.out.line(Section::Members, &format!("{} = {}", value.name, value.number))?;
            let name = join(scope, &value.name);
            self.out.option_list(&self.settings(&name, Target::EnumValue, &value.options)?)?;
            self.out.push(";")?;
        }
        self.out.close("}")
    }

    fn service(&mut self, scope: &str, service: &Service) -> Result<()> {
        let name = join(scope, &service.name);
        self.out.block(Section::Services, "service", &service.name)?;
        self.options(&name, Target::Service, &service.options)?;
        for it in &service.methods {
            let side = |streams, name| format!("({}{name})", if streams { "stream " } else { "" });
            let (input, output) =
                (side(it.streams_input, &it.input), side(it.streams_output, &it.output));
            self.out
                .line(Section::Members, &format!("rpc {} {input} returns {output}", it.name))?;
            let settings = self.settings(&join(&name, &it.name), Target::Method, &it.options)?;
            if !settings.is_empty() {
                self.out.open(" {")?;
                self.out.option_statements(&settings)?;
                self.out.close("}")?;
            }
            self.out.push(";")?;
        }
        self.out.close("}")
    }
}

fn extendee<'a>(declaration: &Declaration<'a>) -> Option<&'a str> {
    let Declaration::Fields(entries) = declaration else { return None };
    Some(&*entries[0].0.extendee).filter(|it| !it.is_empty())
}

fn type_of(field: &Field) -> String {
    if field.type_name.is_empty() { keyword(field.kind()) } else { field.type_name.clone() }
}

fn field_range(it: &Range) -> String {
    range(it.start, it.end.saturating_sub(1), NUMBER_MAX)
}

fn range(first: i32, last: i32, max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last == max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}
