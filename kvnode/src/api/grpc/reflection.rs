//! Server reflection, `grpc.reflection.v1` and `v1alpha`.

use std::convert::Infallible;
use std::sync::LazyLock;

use hyper::body::Incoming;
use hyper::{Request, Response};
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service};
use tonic_reflection::server::Builder;

use crate::api::http::body_limits::SHORT_BYTES;

type Server = dyn Fn(Request<Incoming>) -> BoxFuture<Response<Body>, Infallible> + Send + Sync;

/// The reflection servers for `v1` and `v1alpha`. tonic's types for them cannot be named, so a closure holds them.
static SERVER: LazyLock<Box<Server>> = LazyLock::new(|| {
    let schema = || {
        Builder::configure()
            .register_encoded_file_descriptor_set(include_bytes!("descriptor.binpb"))
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let v1 = schema().build_v1().expect("the descriptors are valid");
    let v1alpha = schema().build_v1alpha().expect("the descriptors are valid");
    Box::new(move |request: Request<Incoming>| {
        match request.uri().path().starts_with("/grpc.reflection.v1alpha.") {
            true => v1alpha
                .clone()
                .max_decoding_message_size(SHORT_BYTES)
                .call(request),
            false => v1.clone().max_decoding_message_size(SHORT_BYTES).call(request),
        }
    })
});

pub(super) async fn serve(request: Request<Incoming>) -> Response<Body> {
    let Ok(response) = SERVER(request).await;
    response
}
