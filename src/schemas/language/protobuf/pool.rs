//! The symbol table of linked Protobuf files: their definitions, and name resolution.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use super::built_in::STANDARD;
use super::limits::{Budget, check_name_size};
use super::model::{Label, Type, is_identifier, join, keyword, plain, split};
use super::{Invalid, Result};

/// The estimated memory, in bytes, for one Protobuf definition such as a message or field,
/// excluding its name.
const DEFINITION_SIZE: usize = 600;
const NAME_COPIES: usize = 5;
const LOOKUP_COST: usize = 30;

pub(super) type Messages = HashMap<String, MessageType>;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Symbol {
    Package,
    Message,
    Enum,
    Service,
    Member,
}

#[derive(Debug)]
pub(super) struct MessageType {
    /// The message's fields, sorted by field number.
    pub fields: Vec<Member>,
    pub numbers: HashMap<String, u32>,
    /// The ranges of field numbers that are open to extensions, sorted.
    pub extension_ranges: Vec<std::ops::Range<i32>>,
    pub is_map_entry: bool,
    /// The number of bytes that the package takes up in the message's full name.
    pub package_size: usize,
}

impl MessageType {
    pub(super) fn field(&self, number: u32) -> Option<&Member> {
        self.fields.get(self.fields.binary_search_by_key(&number, |it| it.number).ok()?)
    }
}

/// A field or an extension. The `name` of an extension is fully qualified.
#[derive(Debug)]
pub(super) struct Member {
    pub name: String,
    pub extendee: String,
    pub number: u32,
    pub label: Label,
    pub kind: Type,
    pub type_name: String,
    pub oneof: Option<Arc<str>>,
    /// True if the field has implicit presence: a zero value is the same as an absent one.
    pub is_implicit: bool,
    /// True if the field is an option with source retention, which the descriptors in generated
    /// code omit.
    pub is_source_only: bool,
}

impl Member {
    pub(super) fn type_text(&self) -> String {
        if self.type_name.is_empty() {
            keyword(self.kind)
        } else {
            plain(&self.type_name).to_owned()
        }
    }
}

pub(super) struct EnumType {
    pub numbers: HashMap<String, i32>,
    pub names: HashMap<i32, String>,
    pub is_open: bool,
    pub starts_at_zero: bool,
}

#[derive(Default)]
pub(super) struct Pool {
    pub budget: Budget,
    pub messages: Messages,
    pub enums: HashMap<String, EnumType>,
    pub extensions: HashMap<String, Member>,
    /// The full names of extensions, by extendee and field number. Unrelated files may use the same
    /// number.
    pub extension_names: HashMap<(String, u32), Vec<String>>,
    /// For each import path, the `.proto` files (by their number in this pool) whose definitions importing it makes
    /// visible. `None` while the file at that path is still being linked.
    pub exports: HashMap<String, Option<BTreeSet<usize>>>,
    /// The number of the most recently linked file. `visible` holds the numbers of the files whose
    /// definitions it can use.
    pub current: usize,
    pub visible: BTreeSet<usize>,
    /// The kind of each full name, and the numbers of the files that define it. Only a package can
    /// be defined by several files.
    symbols: HashMap<String, (Symbol, Vec<usize>)>,
}

impl Pool {
    /// Defines `name` in `scope` for the current file, and returns the full name. Fails if the name
    /// is invalid or already defined.
    pub(super) fn declare(&mut self, scope: &str, name: &str, symbol: Symbol) -> Result<String> {
        // Java does not validate the name of a package.
        let is_valid = match symbol {
            Symbol::Package => {
                !name.is_empty() && is_identifier(&format!("_{}", name.replace('-', "_")))
            }
            _ => is_identifier(name),
        };
        ensure!(is_valid, "{name:?} is not a valid name");
        let name = join(scope, name);
        check_name_size(name.len())?;
        self.budget.spend(DEFINITION_SIZE + NAME_COPIES * name.len())?;
        let (known, files) = self.symbols.entry(name.clone()).or_insert((symbol, Vec::new()));
        let is_shared = (*known, symbol) == (Symbol::Package, Symbol::Package);
        ensure!(files.is_empty() || is_shared, "{:?} is defined twice", plain(&name));
        files.push(self.current);
        Ok(name)
    }

    /// Removes the names that the current file defines, so that the file can be linked again.
    pub(super) fn remove_current(&mut self) {
        self.symbols.retain(|_, (_, files)| *files != [self.current]);
        for names in self.extension_names.values_mut() {
            names.retain(|it| self.symbols.contains_key(it));
        }
    }

    pub(super) fn is_own(&self, name: &str) -> bool {
        self.symbols.get(name).is_some_and(|(_, files)| *files == [self.current])
    }

    fn symbol(&self, name: &str) -> Result<Option<Symbol>> {
        self.budget.spend(LOOKUP_COST + name.len())?;
        let Some((symbol, files)) = self.symbols.get(name) else { return Ok(None) };
        self.budget.spend(files.len())?;
        Ok(files.iter().rev().any(|it| self.visible.contains(it)).then_some(*symbol))
    }

    /// Resolves `name` from within `scope` to a full name and its kind. The innermost scope that
    /// defines the first component of the name is the one searched for the rest.
    pub(super) fn find(
        &self,
        mut scope: &str,
        name: &str,
        skips_members: bool,
    ) -> Result<Option<(String, Symbol)>> {
        let exactly = |name: String| Ok(self.symbol(&name)?.map(|it| (name, it)));
        let first = name.split('.').next().unwrap_or_default();
        if first.is_empty() {
            return exactly(name.to_owned());
        }
        while !scope.is_empty() {
            match self.symbol(&join(scope, first))? {
                Some(Symbol::Message | Symbol::Enum) => break,
                Some(Symbol::Package | Symbol::Service) if first != name => break,
                Some(_) if first == name && !skips_members => break,
                _ => scope = split(scope).0,
            }
        }
        exactly(join(scope, name))
    }

    pub(super) fn find_type(&self, scope: &str, name: &str) -> Result<(String, Type)> {
        match self.find(scope, name, true)? {
            Some((name, Symbol::Message)) => Ok((name, Type::Message)),
            Some((name, Symbol::Enum)) => Ok((name, Type::Enum)),
            _ => Err(Invalid::new(format!(
                "type {name:?} is not defined in this scope or by an import"
            ))),
        }
    }

    pub(super) fn find_message(&self, scope: &str, name: &str) -> Result<String> {
        match self.find(scope, name, false)? {
            Some((name, Symbol::Message)) => Ok(name),
            _ => Err(Invalid::new(format!("{name:?} is not defined as a message in this scope"))),
        }
    }

    pub(super) fn find_extension(&self, scope: &str, name: &str) -> Result<Option<&Member>> {
        Ok(self.find(scope, name, false)?.and_then(|(name, _)| self.extensions.get(&name)))
    }

    pub(super) fn message(&self, name: &str) -> Result<&MessageType> {
        self.budget.spend(LOOKUP_COST + name.len())?;
        let found = self.messages.get(name).or_else(|| STANDARD.0.get(name));
        found.ok_or_else(|| Invalid::new("only a message has fields"))
    }

    pub(super) fn enumeration(&self, name: &str) -> Result<&EnumType> {
        self.budget.spend(LOOKUP_COST + name.len())?;
        let found = self.enums.get(name).or_else(|| STANDARD.1.get(name));
        found.ok_or_else(|| Invalid::new(format!("{} is not an enum", plain(name))))
    }

    pub(super) fn member(&self, message: &str, number: u32) -> Result<Option<&Member>> {
        for name in self.extension_names.get(&(message.to_owned(), number)).into_iter().flatten() {
            if self.symbol(name)?.is_some() {
                return Ok(self.extensions.get(name));
            }
        }
        Ok(self.message(message)?.field(number))
    }
}
