//! Adds a Protobuf file and its imports to the symbol table (`Pool`), and resolves their type names.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::limits::IMPORTS_MAX;
use super::model::{Enum, Field, File, Label, Message, NUMBER_MAX, Type, join, keyword, plain};
use super::pool::{EnumType, Member, MessageType, Pool, Symbol};
use super::read::read;
use super::wire::Flag;
use super::{Invalid, Result, built_in, within};

type References = [(String, String)];

/// Adds `file` and its imports to `pool`, and returns the file with fully qualified type names.
/// Later lookups in the pool see only the definitions that are visible from `file`.
pub(super) fn link(pool: &mut Pool, file: &File, references: &References) -> Result<File> {
    let mut resolved = file.clone();
    add(pool, &mut resolved, references)?;
    Ok(resolved)
}

/// Links `file` and its imports into `pool`. Returns the numbers of the files that importing `file`
/// makes visible: itself and its public imports.
fn add(pool: &mut Pool, file: &mut File, references: &References) -> Result<BTreeSet<usize>> {
    for indexes in [&file.public_imports, &file.weak_imports] {
        let count = file.imports.len().min(IMPORTS_MAX);
        let is_known = |it: &i32| usize::try_from(*it).is_ok_and(|it| it < count);
        ensure!(
            indexes.len() <= count && indexes.iter().all(is_known),
            "invalid index of an import"
        );
    }
    let (mut paths, mut visible, mut exports) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for (index, path) in (0..).zip(&file.imports) {
        ensure!(paths.insert(path), "{path:?} is imported twice");
        let files = import(pool, path, references).map_err(within(&format!("import {path:?}")))?;
        if file.public_imports.contains(&index) {
            exports.extend(&files);
        }
        visible.extend(files);
    }
    pool.current += 1;
    visible.insert(pool.current);
    exports.insert(pool.current);
    pool.visible = visible;
    let package_size = join("", &file.package).len();
    Linker { pool, is_proto3: file.is_proto3(), package_size }.file(file)?;
    Ok(exports)
}

fn import(pool: &mut Pool, path: &str, references: &References) -> Result<BTreeSet<usize>> {
    if let Some(known) = pool.exports.get(path) {
        return known.clone().ok_or_else(|| Invalid::new("the imports are circular"));
    }
    ensure!(pool.exports.len() < IMPORTS_MAX, "more than {IMPORTS_MAX} imports");
    pool.exports.insert(path.to_owned(), None);
    let mut file = match references.iter().rfind(|(name, _)| name == path) {
        Some((_, text)) => read(text, &pool.budget)?,
        None => built_in::find(path).ok_or_else(|| Invalid::new("no reference has this name"))?,
    };
    let exports = add(pool, &mut file, references)?;
    pool.exports.insert(path.to_owned(), Some(exports.clone()));
    Ok(exports)
}

struct Linker<'a> {
    pool: &'a mut Pool,
    is_proto3: bool,
    package_size: usize,
}

impl Linker<'_> {
    fn file(&mut self, file: &mut File) -> Result<()> {
        let mut scope = String::new();
        for part in file.package.split('.').filter(|_| !file.package.is_empty()) {
            scope = self.pool.declare(&scope, part, Symbol::Package)?;
        }
        self.declare(&scope, &file.messages, &file.enums, &file.extensions)?;
        for service in &mut file.services {
            let scope = self.pool.declare(&scope, &service.name, Symbol::Service)?;
            for method in &service.methods {
                self.pool.declare(&scope, &method.name, Symbol::Member)?;
            }
            for name in service.methods.iter_mut().flat_map(|it| [&mut it.input, &mut it.output]) {
                *name = self.pool.find_message(&scope, name).map_err(within(&scope))?;
            }
        }
        self.define(&scope, &mut file.messages, &mut file.extensions)
    }

    fn declare(
        &mut self,
        scope: &str,
        messages: &[Message],
        enums: &[Enum],
        extensions: &[Field],
    ) -> Result<()> {
        for message in messages {
            let scope = self.pool.declare(scope, &message.name, Symbol::Message)?;
            let oneofs = message.oneofs.iter().map(|it| &it.name);
            for name in message.fields.iter().map(|it| &it.name).chain(oneofs) {
                self.pool.declare(&scope, name, Symbol::Member)?;
            }
            self.declare(&scope, &message.messages, &message.enums, &message.extensions)?;
        }
        for Field { name, .. } in extensions {
            self.pool.declare(scope, name, Symbol::Member)?;
        }
        for Enum { name, values, .. } in enums {
            let name = self.pool.declare(scope, name, Symbol::Enum)?;
            // As in Java. For `protoc`, the values are siblings of their enum.
            for value in values {
                self.pool.declare(&name, &value.name, Symbol::Member)?;
            }
            let defined = EnumType {
                numbers: values.iter().map(|it| (it.name.clone(), it.number)).collect(),
                names: values.iter().rev().map(|it| (it.number, it.name.clone())).collect(),
                is_open: self.is_proto3,
                starts_at_zero: values.first().is_some_and(|it| it.number == 0),
            };
            self.pool.enums.insert(name, defined);
        }
        Ok(())
    }

    fn define(
        &mut self,
        scope: &str,
        messages: &mut [Message],
        extensions: &mut [Field],
    ) -> Result<()> {
        for field in extensions {
            let name = join(scope, &field.name);
            self.extension(scope, &name, field).map_err(within(&name))?;
        }
        messages.iter_mut().try_for_each(|it| self.message(join(scope, &it.name), it))
    }

    fn message(&mut self, name: String, message: &mut Message) -> Result<()> {
        self.define(&name, &mut message.messages, &mut message.extensions)?;
        let oneofs = Vec::from_iter(message.oneofs.iter().map(|it| Arc::<str>::from(&*it.name)));
        let mut fields = Vec::with_capacity(message.fields.len());
        for field in &mut message.fields {
            let member = self.member(&name, field).map_err(within(&join(&name, &field.name)))?;
            let oneof = field.oneof.and_then(|it| oneofs.get(usize::try_from(it).ok()?)).cloned();
            fields.push(Member { oneof, ..member });
        }
        fields.sort_by_key(|it| it.number);
        let numbers = fields.iter().map(|it| (it.name.clone(), it.number)).collect();
        let mut extension_ranges =
            Vec::from_iter(message.extension_ranges.iter().map(|it| it.start..it.end));
        extension_ranges.sort_by_key(|it| it.start);
        let is_map_entry = Flag::MAP_ENTRY.is_in(&message.options);
        ensure!(
            !is_map_entry || has_entry_shape(message),
            "{} is not a valid map entry",
            plain(&name)
        );
        let package_size = self.package_size;
        let defined = MessageType { fields, numbers, extension_ranges, is_map_entry, package_size };
        self.pool.messages.insert(name, defined);
        Ok(())
    }

    fn extension(&mut self, scope: &str, name: &str, field: &mut Field) -> Result<()> {
        field.extendee = self.pool.find_message(scope, &field.extendee)?;
        self.pool.budget.spend(3 * field.extendee.len())?;
        let member =
            Member { name: name.to_owned(), is_implicit: false, ..self.member(scope, field)? };
        let key = (field.extendee.clone(), member.number);
        let last = self.pool.extension_names.get(&key).and_then(|it| it.last());
        ensure!(
            !last.is_some_and(|it| self.pool.is_own(it)),
            "number {} is used twice",
            field.number
        );
        self.pool.extension_names.entry(key).or_default().push(name.to_owned());
        self.pool.extensions.insert(name.to_owned(), member);
        Ok(())
    }

    fn member(&self, scope: &str, field: &mut Field) -> Result<Member> {
        let stated = field.kind.map(Type::try_from).transpose().map_err(Invalid::new)?;
        if !field.type_name.is_empty()
            || matches!(stated, None | Some(Type::Message | Type::Enum | Type::Group))
        {
            let (name, found) = self.pool.find_type(scope, &field.type_name)?;
            let kind = stated.unwrap_or(found);
            let agrees = kind == found || (kind, found) == (Type::Group, Type::Message);
            ensure!(agrees, "{} is no {}", plain(&name), keyword(kind));
            self.pool.budget.spend(2 * name.len())?;
            (field.type_name, field.kind) = (name, Some(kind.into()));
        }
        ensure!((1..=NUMBER_MAX).contains(&field.number), "invalid number {}", field.number);
        let has_presence =
            field.proto3_optional || field.oneof.is_some() || field.kind() == Type::Message;
        Ok(Member {
            name: field.name.clone(),
            extendee: field.extendee.clone(),
            number: field.number.unsigned_abs(),
            label: field.label(),
            kind: field.kind(),
            type_name: field.type_name.clone(),
            oneof: None,
            is_implicit: self.is_proto3 && field.label() == Label::Optional && !has_presence,
            is_source_only: Flag::SOURCE_ONLY.is_in(&field.options),
        })
    }
}

fn has_entry_shape(message: &Message) -> bool {
    let fields = message.fields.iter().map(|it| (&*it.name, it.number, it.label()));
    fields.eq([("key", 1, Label::Optional), ("value", 2, Label::Optional)])
        && message.fields[0].type_name.is_empty()
        && !matches!(message.fields[0].kind(), Type::Bytes | Type::Double | Type::Float)
        && message.messages.is_empty()
        && message.enums.is_empty()
        && message.oneofs.is_empty()
        && message.extensions.is_empty()
        && message.extension_ranges.is_empty()
}
