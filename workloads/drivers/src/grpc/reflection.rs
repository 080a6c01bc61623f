//! Gets a service's schema from the server, by the gRPC reflection protocol.

use std::collections::BTreeMap;

use prost::Message;
use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::FileDescriptorProto;

use super::channel::{CallError, Channel, Event};

const NOT_FOUND: u16 = 5;
const UNIMPLEMENTED: u16 = 12;
/// Both versions have the same messages, and many servers have only the older one.
const METHODS: [&str; 2] = [
    "grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];

/// The fields of `ServerReflectionRequest` that are used here. One of them is set.
#[derive(Message)]
struct Request {
    #[prost(string, optional, tag = "3")]
    file_by_filename: Option<String>,
    #[prost(string, optional, tag = "4")]
    file_containing_symbol: Option<String>,
    #[prost(string, optional, tag = "7")]
    list_services: Option<String>,
}

/// The fields of `ServerReflectionResponse` that are used here. After an error, neither is set.
#[derive(Message)]
struct Response {
    #[prost(message, optional, tag = "4")]
    files: Option<Files>,
    #[prost(message, optional, tag = "6")]
    services: Option<Services>,
}

#[derive(Clone, PartialEq, Message)]
struct Files {
    #[prost(message, repeated, tag = "1")]
    files: Vec<FileDescriptorProto>,
}

#[derive(Clone, PartialEq, Message)]
struct Services {
    #[prost(message, repeated, tag = "1")]
    services: Vec<Service>,
}

#[derive(Clone, PartialEq, Message)]
struct Service {
    #[prost(string, tag = "1")]
    name: String,
}

/// The file that defines `service`, with all that it imports. Each request carries `metadata`.
pub(super) async fn describe(
    channel: &mut Channel,
    metadata: &[(String, String)],
    service: &str,
) -> Result<DescriptorPool, CallError> {
    let request = Request {
        list_services: Some(String::new()),
        ..Request::default()
    };
    let listed = ask(channel, metadata, &request)
        .await?
        .services
        .unwrap_or_default()
        .services;
    let request = Request {
        file_containing_symbol: Some(service.to_owned()),
        ..Request::default()
    };
    let Some(mut found) = ask(channel, metadata, &request).await?.files else {
        let names = listed.iter().map(|service| service.name.as_str());
        return Err(CallError::Invalid(super::schema::unknown(
            "service", service, names,
        )));
    };
    let mut files = BTreeMap::new();
    while let Some(file) = found.files.pop() {
        for import in &file.dependency {
            if !files.contains_key(import) && found.files.iter().all(|file| file.name() != import) {
                let request = Request {
                    file_by_filename: Some(import.clone()),
                    ..Request::default()
                };
                let imported = ask(channel, metadata, &request)
                    .await?
                    .files
                    .unwrap_or_default()
                    .files;
                found.files.extend(
                    imported
                        .into_iter()
                        .filter(|file| !files.contains_key(file.name())),
                );
            }
        }
        files.insert(file.name().to_owned(), file);
    }
    // Drop the imports that the server could not supply. They usually define only options, which are not needed.
    let names: Vec<String> = files.keys().cloned().collect();
    for file in files.values_mut() {
        file.dependency.retain(|import| names.contains(import));
        file.public_dependency = (0..file.dependency.len() as i32).collect();
        file.weak_dependency.clear();
    }
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_protos(files.into_values())
        .map_err(|error| {
            CallError::Invalid(format!(
                "the server's schema of {service} is invalid: {error}; set `proto` in [grpc]"
            ))
        })?;
    Ok(pool)
}

/// Sends one reflection request. A failure counts as unsent, because the call that needs the schema has not started
/// yet.
async fn ask(
    channel: &mut Channel,
    metadata: &[(String, String)],
    request: &Request,
) -> Result<Response, CallError> {
    let unsent = |error: String| CallError::Unsent(format!("server reflection: {error}"));
    for method in METHODS {
        let event = async {
            channel
                .call(method, metadata, request.encode_to_vec(), false)
                .await?
                .next()
                .await
        };
        match event.await {
            Ok(Event::Message(bytes)) => {
                return Response::decode(bytes).map_err(|error| unsent(error.to_string()));
            }
            Ok(Event::Status(UNIMPLEMENTED, _)) => {}
            // Some servers report an unknown name in the status instead of the response.
            Ok(Event::Status(NOT_FOUND, _)) => return Ok(Response::default()),
            Ok(Event::Status(code, message)) => return Err(unsent(format!("status {code} {message}"))),
            Err(CallError::Broken(error)) => return Err(unsent(error)),
            Err(other) => return Err(other),
        }
    }
    Err(CallError::Invalid(
        "the server has no gRPC reflection; name its .proto files with `proto` in [grpc]".to_owned(),
    ))
}
