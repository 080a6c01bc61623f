//! Compiles .proto files, and checks method and field names against a schema.

use std::collections::BTreeMap;
use std::path::PathBuf;

use prost_reflect::{DescriptorPool, Kind, MessageDescriptor, MethodDescriptor};
use protox::file::{ChainFileResolver, File, FileResolver, GoogleFileResolver, IncludeFileResolver};
use serde::Deserialize;
use serde_json::Value as Json;

/// The .proto files of a system.
#[derive(Deserialize)]
pub(super) struct Protos {
    /// Names relative to one of `includes`. Without any, the schema comes from reflection.
    files: Vec<String>,
    includes: Vec<PathBuf>,
    /// The text of files that are not on disk, by name.
    sources: BTreeMap<String, String>,
}

struct Sources(BTreeMap<String, String>);

impl FileResolver for Sources {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        let source = self
            .0
            .get(name)
            .ok_or_else(|| protox::Error::file_not_found(name))?;
        File::from_source(name, source)
    }
}

impl Protos {
    /// The schema, unless there are no files.
    pub(super) fn compile(self) -> Option<Result<DescriptorPool, String>> {
        if self.files.is_empty() {
            return None;
        }
        let mut resolver = ChainFileResolver::new();
        resolver.add(Sources(self.sources));
        for folder in &self.includes {
            resolver.add(IncludeFileResolver::new(folder.clone()));
        }
        resolver.add(GoogleFileResolver::new());
        let mut compiler = protox::Compiler::with_file_resolver(resolver);
        Some(match compiler.open_files(&self.files) {
            Ok(compiler) => Ok(compiler.descriptor_pool()),
            // Errors are formatted with `Debug`, which includes the file, line and column.
            Err(error) if error.is_file_not_found() => Err(format!(
                "{error:?}; `include` in [grpc] lists the folders to search"
            )),
            Err(error) => Err(format!("{error:?}")),
        })
    }
}

/// The message for a name that is not among the `known` ones.
pub(super) fn unknown(what: &str, name: &str, known: impl Iterator<Item = impl ToString>) -> String {
    let known: Vec<String> = known.map(|name| name.to_string()).collect();
    match known.is_empty() {
        true => format!("unknown gRPC {what} `{name}`; the schema has none"),
        false => format!("unknown gRPC {what} `{name}`; choose from {}", known.join(", ")),
    }
}

pub(super) fn find(pool: &DescriptorPool, service: &str, method: &str) -> Result<MethodDescriptor, String> {
    let Some(found) = pool.get_service_by_name(service) else {
        return Err(unknown(
            "service",
            service,
            pool.services().map(|it| it.full_name().to_owned()),
        ));
    };
    let names = found.methods().map(|it| it.name().to_owned());
    (found.methods().find(|it| it.name() == method))
        .ok_or_else(|| unknown("method", &format!("{service}/{method}"), names))
}

/// Checks that the method streams its responses exactly if the caller expects a stream, and that the request's fields
/// exist.
pub(super) fn check_call(method: &MethodDescriptor, stream: bool, request: &Json) -> Result<(), String> {
    match (method.is_server_streaming(), stream) {
        (true, false) => Err("the method returns a stream, which only [operation.watch] can read".to_owned()),
        (false, true) => Err("a watch needs a method that returns a stream".to_owned()),
        _ => check_fields(&method.input(), request),
    }
}

fn check_fields(message: &MessageDescriptor, json: &Json) -> Result<(), String> {
    match json {
        // Protobuf's well-known types have special JSON formats, so their fields are not checked.
        _ if message.package_name() == "google.protobuf" => Ok(()),
        Json::Array(elements) => elements
            .iter()
            .try_for_each(|element| check_fields(message, element)),
        Json::Object(fields) => fields.iter().try_for_each(|(name, value)| {
            let Some(field) = message
                .get_field_by_name(name)
                .or_else(|| message.get_field_by_json_name(name))
            else {
                let names = message.fields().map(|field| field.name().to_owned());
                return Err(unknown("field", &format!("{}.{name}", message.name()), names));
            };
            match field.kind() {
                Kind::Message(inner) if !field.is_map() => check_fields(&inner, value),
                _ => Ok(()),
            }
        }),
        _ => Ok(()),
    }
}
