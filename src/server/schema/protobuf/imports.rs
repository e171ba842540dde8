//! Links a Protobuf file with its imports: built-in files, the registry's references, or local files.

use kontiki_schemas::language::protobuf::built_in::{CONFLUENT_TYPE, GOOGLE_TYPE};
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, FileDescriptor};

use super::parse::parse;
use super::reduce::reduce;
use crate::schema::compiled::Sources;
use crate::schema::file::read_schema;
use crate::schema::limits::{Budget, check_name_size, check_reference_count};
use crate::schema::{Error, Result};

const ROOT: &str = "the schema";

/// Built-in definitions for the imports, other than `google/protobuf`, that serializers do not upload to the schema
/// registry. Each entry is an import path prefix and the `.proto` text to use for it.
const BUILT_IN: [(&str, &str); 3] = [
    ("google/type/", GOOGLE_TYPE),
    ("confluent/type", CONFLUENT_TYPE),
    // It defines only options.
    ("confluent/meta.proto", ""),
];

pub(super) fn link(sources: &Sources, budget: &mut Budget) -> Result<FileDescriptor> {
    let mut linker = Linker { sources, budget, pool: DescriptorPool::new(), started: Vec::new() };
    let root = parse(&sources.root)?;
    // A serializer registers a well-known file if a whole value has one of its types.
    let built_in = DescriptorPool::global().files().find(|it| {
        let known = &it.file_descriptor_proto().message_type;
        it.package_name() == root.package()
            && known
                .iter()
                .map(DescriptorProto::name)
                .eq(root.message_type.iter().map(DescriptorProto::name))
            && known.iter().zip(&root.message_type).all(|(a, b)| {
                a.field
                    .iter()
                    .map(|it| (&it.name, it.number))
                    .eq(b.field.iter().map(|it| (&it.name, it.number)))
            })
    });
    let name = built_in.as_ref().map_or(ROOT, FileDescriptor::name);
    linker.add(name, built_in.as_ref().map_or(root, |it| it.file_descriptor_proto().clone()))?;
    Ok(linker.pool.get_file_by_name(name).expect("the file was added"))
}

struct Linker<'a> {
    sources: &'a Sources,
    budget: &'a mut Budget,
    pool: DescriptorPool,
    started: Vec<String>,
}

impl Linker<'_> {
    fn add(&mut self, name: &str, mut file: FileDescriptorProto) -> Result<()> {
        check_reference_count(self.started.len().max(file.dependency.len()))?;
        check_name_size(name.len())?;
        self.started.push(name.to_owned());
        let imports = std::mem::take(&mut file.dependency);
        let mut file = reduce(file, self.budget)?;
        check_well_known(name, file.package(), &file.message_type)?;
        for import in imports {
            self.import(&import).map_err(|error| error.within(format!("import \"{import}\"")))?;
        }
        // Seeing all earlier files replaces public imports, on which the library can recurse without end.
        file.dependency = self.pool.files().map(|it| it.name().to_owned()).collect();
        self.budget.spend(2 * file.dependency.iter().map(String::len).sum::<usize>())?;
        file.name = Some(name.to_owned());
        self.pool.add_file_descriptor_proto(file).map_err(Error::invalid)
    }

    fn import(&mut self, name: &str) -> Result<()> {
        let built_in = BUILT_IN.iter().find(|(prefix, _)| name.starts_with(prefix));
        let name = built_in.map_or(name, |(prefix, _)| prefix);
        if self.pool.get_file_by_name(name).is_some() {
            return Ok(());
        }
        if self.started.iter().any(|it| it == name) {
            return Err(Error::invalid("circular import"));
        }
        let file = match (DescriptorPool::global().get_file_by_name(name), built_in) {
            (Some(well_known), _) => well_known.file_descriptor_proto().clone(),
            (None, Some((_, text))) => parse(text)?,
            (None, None) => parse(&self.text_of(name)?)?,
        };
        self.add(name, file)
    }

    fn text_of(&self, name: &str) -> Result<String> {
        let Some(root) = &self.sources.path else {
            let found = self.sources.references.iter().find(|(other, _)| other == name);
            return Ok(found.ok_or_else(|| Error::invalid("no such reference"))?.1.clone());
        };
        let path = root.ancestors().skip(1).map(|it| it.join(name)).find(|it| it.is_file());
        let missing = || Error::invalid("not found in the schema's directory or those above it");
        read_schema(&path.ok_or_else(missing)?)
    }
}

/// Rejects a file that redefines a `google/protobuf` message. `prost-reflect` recognises those types by name, and
/// can panic on a different definition even while linking.
fn check_well_known(file: &str, scope: &str, messages: &[DescriptorProto]) -> Result<()> {
    messages.iter().try_for_each(|message| {
        let name = format!("{scope}.{}", message.name());
        let name = name.trim_start_matches('.');
        let well_known = DescriptorPool::global().get_message_by_name(name);
        if well_known.is_some_and(|it| it.parent_file().name() != file) {
            return Err(Error::invalid(format!("{name} must be imported from google/protobuf")));
        }
        check_well_known(file, name, &message.nested_type)
    })
}
