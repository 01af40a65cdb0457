//! Ozonide's own messages. A schema decides their bytes; the crate's build script decides only their Rust types.

use std::error::Error;
use std::path::Path;

use prost_types::DescriptorProto;
use prost_types::field_descriptor_proto::Label;
use protox::prost_reflect::DescriptorPool;

/// What one crate generates from `proto/ozonide/`. Paths are those of protobuf, without the leading `.ozonide.`, and include all
/// that is below them: `usage`, `usage.Quota` or `usage.Quota.bytes`.
#[derive(Default)]
pub struct Schemas<'a> {
    /// The file `NAME.proto` has the package `ozonide.NAME`, and becomes the module `NAME`.
    pub names: &'a [&'a str],
    /// Where the messages of imported packages live, e.g. `(".hadoop.hdds", "::hdds_proto::hdds")`.
    pub elsewhere: &'a [(&'a str, &'a str)],
    /// Fields that are `Bytes` instead of `Vec<u8>`.
    pub shared_bytes: &'a [&'a str],
    /// Fields that are boxed.
    pub boxed: &'a [&'a str],
    /// Messages that derive `Eq`, although they contain a list of messages. `prost` derives it for the others.
    pub eq: &'a [&'a str],
    /// Messages that derive `Ord`, which follows the order of their fields.
    pub ord: &'a [&'a str],
    /// Messages and enums that are `#[non_exhaustive]`.
    pub non_exhaustive: &'a [&'a str],
}

impl Schemas<'_> {
    /// Generates `schemas.rs`, with the comments of the schemas as documentation.
    ///
    /// # Errors
    /// A file does not parse.
    pub fn generate(&self) -> Result<(), Box<dyn Error>> {
        let mut compiler = protox::Compiler::new([crate::proto_directory()?])?;
        let files = self.names.iter().map(|name| format!("ozonide/{name}.proto"));
        compiler.include_imports(true).include_source_info(true).open_files(files)?;
        let (pool, mut set) = (compiler.descriptor_pool(), compiler.file_descriptor_set());
        for file in &mut set.file {
            let package = file.package().to_owned();
            if package.starts_with("ozonide.") {
                mark_required(&pool, &package, &mut file.message_type);
            }
        }

        let mut config = prost_build::Config::new();
        let full = |path: &&str| format!(".ozonide.{path}");
        config.bytes(self.shared_bytes.iter().map(full));
        for path in self.boxed {
            config.boxed(full(path));
        }
        for (attribute, paths) in [
            ("#[derive(Eq)]", self.eq),
            ("#[derive(PartialOrd, Ord)]", self.ord),
            ("#[non_exhaustive]", self.non_exhaustive),
        ] {
            for path in paths {
                config.type_attribute(full(path), attribute);
            }
        }
        for (package, path) in self.elsewhere {
            config.extern_path(*package, *path);
        }
        config.compile_fds(set)?;

        let allow = "#[allow(clippy::all, clippy::pedantic, dead_code)]";
        let module =
            |name| format!("{allow}\npub mod {name} {{ include!(\"ozonide.{name}.rs\"); }}\n");
        let modules: String = self.names.iter().map(module).collect();
        Ok(std::fs::write(Path::new(&std::env::var("OUT_DIR")?).join("schemas.rs"), modules)?)
    }
}

/// Gives proto2's label `required` to the fields with the option `ozonide.required`. Only proto3 omits scalars that are 0, only
/// proto2 always writes an empty message, and the stored formats need both in one message.
fn mark_required(pool: &DescriptorPool, scope: &str, messages: &mut [DescriptorProto]) {
    let Some(option) = pool.get_extension_by_name("ozonide.required") else { return };
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        let described = pool.get_message_by_name(&name).expect("the pool has the same files");
        for field in &mut message.field {
            let options = described.get_field_by_name(field.name()).map(|it| it.options());
            if options.is_some_and(|it| it.get_extension(&option).as_bool() == Some(true)) {
                field.set_label(Label::Required);
            }
        }
        mark_required(pool, &name, &mut message.nested_type);
    }
}
