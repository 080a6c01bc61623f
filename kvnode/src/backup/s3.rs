//! Configures the S3 client from the flags and the `AWS_*` environment variables.

use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::{BackoffConfig, RetryConfig};

use super::transport::Connector;
use crate::config::backup::StoreOptions;

/// The number of retries of one request, and the time after which none is started.
const RETRIES: usize = 4;
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// The sources of credentials in `object_store`'s order of preference, each with all the variables that it requires.
/// Without a complete source, the library would query the cloud's instance metadata service by default.
const SOURCES: [&[Key]; 5] = [
    &[Key::AccessKeyId, Key::SecretAccessKey],
    &[Key::WebIdentityTokenFile, Key::RoleArn],
    &[Key::ContainerCredentialsRelativeUri],
    &[
        Key::ContainerCredentialsFullUri,
        Key::ContainerAuthorizationTokenFile,
    ],
    &[Key::MetadataEndpoint],
];

/// The client's settings. Flags take precedence over `variables`, and an empty variable counts as unset.
pub(super) fn configure(
    options: &StoreOptions,
    bucket: &str,
    variables: impl IntoIterator<Item = (String, String)>,
) -> Result<AmazonS3Builder, String> {
    let mut builder = AmazonS3Builder::new();
    for (name, value) in variables {
        if name.starts_with("AWS_")
            && !value.is_empty()
            && let Ok(key) = name.to_ascii_lowercase().parse()
        {
            builder = builder.with_config(key, value);
        }
    }
    check_credentials(&builder)?;
    if let Some(endpoint) = &options.endpoint {
        let endpoint = endpoint.trim_end_matches('/');
        if endpoint.starts_with("http://") && !options.allow_http {
            return Err(
                "--backup-endpoint is not encrypted: use https, or pass --backup-allow-http".to_owned(),
            );
        }
        let endpoint = match endpoint.split_once("://") {
            Some((scheme, host)) if options.virtual_hosted => format!("{scheme}://{bucket}.{host}"),
            _ => endpoint.to_owned(),
        };
        // Of the library's two endpoint settings, this one takes precedence.
        builder = builder.with_config(Key::S3Endpoint, endpoint);
    }
    let retry = RetryConfig {
        backoff: BackoffConfig {
            init_backoff: Duration::from_millis(100),
            max_backoff: Duration::from_secs(5),
            base: 2.0,
        },
        max_retries: RETRIES,
        retry_timeout: RETRY_TIMEOUT,
    };
    Ok(builder
        .with_bucket_name(bucket)
        .with_allow_http(options.allow_http)
        .with_virtual_hosted_style_request(options.virtual_hosted)
        .with_retry(retry)
        .with_http_connector(Connector {
            ca: options.ca.clone(),
        }))
}

fn check_credentials(builder: &AmazonS3Builder) -> Result<(), String> {
    let is_set = |key: &&Key| builder.get_config_value(key).is_some();
    let incomplete = |source: &[Key]| {
        let (set, unset) = (source.iter().find(is_set)?, source.iter().find(|v| !is_set(v))?);
        let [set, unset] = [set, unset].map(|key| key.as_ref().to_uppercase());
        Some(format!("{set} is set and {unset} is not: set both"))
    };
    // Half of a key pair is an error even if another source is complete, because the library then tries no other
    // source.
    if let Some(problem) = incomplete(SOURCES[0]) {
        return Err(problem);
    }
    if SOURCES.iter().any(|source| source.iter().all(|v| is_set(&v))) {
        return Ok(());
    }
    Err(SOURCES
        .into_iter()
        .find_map(incomplete)
        .unwrap_or_else(|| "no S3 credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the configuration that these variables give. It builds no client, so no request can be sent.
    fn configured(variables: &str) -> Result<(), String> {
        let options = StoreOptions {
            url: "s3://bucket".to_owned(),
            endpoint: None,
            allow_http: false,
            virtual_hosted: false,
            ca: None,
        };
        let variables = variables.split_whitespace().map(|variable| {
            let (name, value) = variable.split_once('=').unwrap_or((variable, "x"));
            (format!("AWS_{name}"), value.to_owned())
        });
        configure(&options, "bucket", variables).map(drop)
    }

    #[test]
    fn incomplete_credentials_never_fall_through_to_the_metadata_service() {
        for (variables, missing) in [
            ("", "no S3 credentials"),
            ("METADATA_ENDPOINT=", "no S3 credentials"),
            ("WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN is not"),
            ("WEB_IDENTITY_TOKEN_FILE ROLE_ARN=", "AWS_ROLE_ARN is not"),
            ("ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE is not"),
            (
                "CONTAINER_CREDENTIALS_FULL_URI",
                "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE is not",
            ),
            (
                "WEB_IDENTITY_TOKEN_FILE CONTAINER_CREDENTIALS_FULL_URI",
                "AWS_ROLE_ARN is not",
            ),
            ("ACCESS_KEY_ID METADATA_ENDPOINT", "AWS_SECRET_ACCESS_KEY is not"),
            ("SECRET_ACCESS_KEY", "AWS_ACCESS_KEY_ID is not"),
        ] {
            let error = configured(variables).expect_err(variables);
            assert!(error.contains(missing), "{variables}: {error}");
        }
    }

    #[test]
    fn one_complete_source_is_enough() {
        for variables in [
            "ACCESS_KEY_ID SECRET_ACCESS_KEY ROLE_ARN",
            "ACCESS_KEY_ID= WEB_IDENTITY_TOKEN_FILE ROLE_ARN",
            "CONTAINER_CREDENTIALS_RELATIVE_URI",
            "CONTAINER_CREDENTIALS_FULL_URI CONTAINER_AUTHORIZATION_TOKEN_FILE",
            "WEB_IDENTITY_TOKEN_FILE METADATA_ENDPOINT",
        ] {
            assert_eq!(configured(variables), Ok(()), "{variables}");
        }
    }
}
