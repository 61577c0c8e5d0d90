//! Configs of the access to an S3 bucket. Only a node's own file sets them.

use super::{
    ConfigScope::ReadOnly,
    Kind::{Boolean, OneOf, Password, Text},
    key,
};

keys! {
    table STORE_KEYS;

    /// The only source of the credentials for an s3:// URL: the configured keys, the variables AWS_ACCESS_KEY_ID and
    /// AWS_SECRET_ACCESS_KEY, a role for a token file, the agent of ECS or EKS Pod Identity, or the role of the EC2 instance.
    QUORATE_TIERED_CREDENTIALS: Option<String> = key(
        "quorate.tiered.credentials",
        OneOf(&["static", "environment", "web-identity", "container", "instance"]),
        None,
        ReadOnly
    );

    /// Access key id of the credentials 'static'.
    QUORATE_TIERED_S3_ACCESS_KEY_ID: Option<String> =
        key("quorate.tiered.s3.access.key.id", Text, None, ReadOnly);

    /// PEM file with the certificates that verify the store, instead of those of the system.
    QUORATE_TIERED_S3_CA_FILE: Option<String> = key("quorate.tiered.s3.ca.file", Text, None, ReadOnly);

    /// Server-side encryption of new objects. If it is not set, the default of the bucket applies.
    QUORATE_TIERED_S3_ENCRYPTION: Option<String> =
        key("quorate.tiered.s3.encryption", OneOf(&["sse-s3", "sse-kms"]), None, ReadOnly);

    /// URL of a store other than Amazon S3, with its scheme, host and port.
    QUORATE_TIERED_S3_ENDPOINT: Option<String> = key("quorate.tiered.s3.endpoint", Text, None, ReadOnly);

    /// Key of the encryption 'sse-kms'. If it is not set, the key that AWS manages is used.
    QUORATE_TIERED_S3_KMS_KEY_ID: Option<String> = key("quorate.tiered.s3.kms.key.id", Text, None, ReadOnly);

    /// Names the bucket in the path of a request instead of its host. By default true with an endpoint, or a dot in the
    /// name of the bucket.
    QUORATE_TIERED_S3_PATH_STYLE: Option<bool> = key("quorate.tiered.s3.path.style", Boolean, None, ReadOnly);

    /// URL of an HTTP proxy for the requests to the store and to the token service: http://HOST:PORT.
    QUORATE_TIERED_S3_PROXY: Option<String> = key("quorate.tiered.s3.proxy", Text, None, ReadOnly);

    /// USER:PASSWORD for the basic authentication of the proxy.
    QUORATE_TIERED_S3_PROXY_LOGIN: Option<String> = key("quorate.tiered.s3.proxy.login", Password, None, ReadOnly);

    /// Region of the bucket.
    QUORATE_TIERED_S3_REGION: String = key("quorate.tiered.s3.region", Text, Some("us-east-1"), ReadOnly);

    /// Role of the credentials 'web-identity'; by default the variable AWS_ROLE_ARN.
    QUORATE_TIERED_S3_ROLE_ARN: Option<String> = key("quorate.tiered.s3.role.arn", Text, None, ReadOnly);

    /// Secret access key of the credentials 'static'.
    QUORATE_TIERED_S3_SECRET_ACCESS_KEY: Option<String> =
        key("quorate.tiered.s3.secret.access.key", Password, None, ReadOnly);

    /// File with the secret access key of the credentials 'static', which is read at the start.
    QUORATE_TIERED_S3_SECRET_FILE: Option<String> =
        key("quorate.tiered.s3.secret.file", Text, None, ReadOnly);

    /// URL of the token service of the credentials 'web-identity'; by default that of AWS in the region.
    QUORATE_TIERED_S3_STS_ENDPOINT: Option<String> =
        key("quorate.tiered.s3.sts.endpoint", Text, None, ReadOnly);

    /// Token file of the credentials 'web-identity'; by default the variable AWS_WEB_IDENTITY_TOKEN_FILE.
    QUORATE_TIERED_S3_TOKEN_FILE: Option<String> = key("quorate.tiered.s3.token.file", Text, None, ReadOnly);
}
