//! `quorate token`: creates, lists, renews and expires delegation tokens (KIP-48, KIP-373). It prints no HMAC.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use chrono::{DateTime, SecondsFormat};
use quorate_metadata::security::ScramMechanism;
use quorate_protocol::{
    bodies::{
        CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
        RenewDelegationTokenRequest, create_delegation_token_request::CreatableRenewers,
        describe_delegation_token_response::DescribedDelegationToken, text,
    },
    errors::ErrorCode,
};
use quorate_security::Secret;
use serde_json::json;

use super::args::{TokenArgs, TokenCommand, TokenCreateArgs};
use crate::{
    Error,
    cluster::{AttemptError, Change, ClusterClient},
    config::create_private,
    terminal::Output,
};

/// As a period in a request: the cluster's default, or an expiry at once.
const NO_PERIOD: i64 = -1;
const USER: &str = "User";

pub(super) async fn run(command: &TokenCommand, cluster: &mut ClusterClient) -> Result<Output, Error> {
    match command {
        TokenCommand::Create(args) => create(args, cluster).await,
        TokenCommand::List(_) => list(cluster).await,
        TokenCommand::Renew(args) => {
            let (id, hmac) = (&args.id, find(args, cluster).await?.hmac);
            let request =
                RenewDelegationTokenRequest::default().with_hmac(hmac).with_renew_period_ms(NO_PERIOD);
            let renewed = cluster.with_retries(async |cluster| {
                let response = cluster.send_to_controller(&request).await?;
                check(response.error_code, &format!("token {id}")).map(|()| response.expiry_timestamp_ms)
            });
            let expiry_ms = renewed.await?;
            let fields = json!({ "token_id": id, "expiry_timestamp_ms": expiry_ms });
            Ok(Output::line(fields, format!("token {id} is valid until {}", time(expiry_ms))))
        }
        TokenCommand::Expire(args) => {
            let (id, hmac) = (&args.id, find(args, cluster).await?.hmac);
            let request =
                ExpireDelegationTokenRequest::default().with_hmac(hmac).with_expiry_time_period_ms(NO_PERIOD);
            let change = Change::new(cluster, format!("token {id}"), ErrorCode::DELEGATION_TOKEN_NOT_FOUND);
            let expired = change.send(cluster, &request, |response| {
                (response.error_code, explanation(response.error_code).map(text))
            });
            expired.await?;
            Ok(Output::line(json!({ "token_id": id }), format!("token {id} has expired")))
        }
    }
}

async fn create(args: &TokenCreateArgs, cluster: &mut ClusterClient) -> Result<Output, Error> {
    let mut file = cluster.pool.config.without_identity(&cluster.bootstrap_servers.join(","))?;
    // Finds an unusable path before there is a token.
    create_private(&args.output, "")?;
    std::fs::remove_file(&args.output).map_err(|error| format!("{}: {error}", args.output.display()))?;
    let renewer =
        |name| CreatableRenewers::default().with_principal_type(text(USER)).with_principal_name(text(name));
    let lifetime_ms = args.max_lifetime.and_then(|lifetime| i64::try_from(lifetime.as_millis()).ok());
    let mut request = CreateDelegationTokenRequest::default()
        .with_renewers(args.renewers.iter().map(renewer).collect())
        .with_max_lifetime_ms(lifetime_ms.unwrap_or(NO_PERIOD));
    if let Some(owner) = &args.owner {
        request =
            request.with_owner_principal_type(Some(text(USER))).with_owner_principal_name(Some(text(owner)));
    }
    let created = cluster.with_retries(async |cluster| {
        let response = cluster.send_to_controller(&request).await?;
        check(response.error_code, "the token").map(|()| response)
    });
    let token = created.await?;
    let (id, owner) = (token.token_id.as_str(), principal(&token.principal_type, &token.principal_name));
    let hmac = Secret::new(STANDARD.encode(&token.hmac));
    file.add_token_login(cluster.pool.config.preferred(&ScramMechanism::VALUES), id, &hmac);
    create_private(&args.output, file.text())
        .map_err(|problem| format!("token {id} exists, but {problem}"))?;
    let summary = format!("created token {id} of {owner}, valid until {}", time(token.expiry_timestamp_ms));
    let fields = json!({
        "token_id": id, "owner": owner, "client_file": args.output.to_string_lossy(),
        "expiry_timestamp_ms": token.expiry_timestamp_ms, "max_timestamp_ms": token.max_timestamp_ms,
    });
    Ok(Output::lines(fields, [summary, format!("wrote {}", args.output.display())]))
}

async fn list(cluster: &mut ClusterClient) -> Result<Output, Error> {
    let mut tokens = cluster.with_retries(describe).await?;
    tokens.sort_by_key(|token| token.issue_timestamp);
    let rows = tokens.iter().map(|token| {
        let renewers = token.renewers.iter().map(|one| principal(&one.principal_type, &one.principal_name));
        row! {
            "token_id": token.token_id.as_str(), "owner": principal(&token.principal_type, &token.principal_name),
            "expiry_timestamp_ms": token.expiry_timestamp => time(token.expiry_timestamp),
            "max_timestamp_ms": token.max_timestamp => time(token.max_timestamp),
            "renewers": Vec::from_iter(renewers),
        }
    });
    Ok(Output::table("tokens", ["TOKEN", "OWNER", "VALID UNTIL", "RENEWABLE UNTIL", "RENEWERS"], rows))
}

/// Requests name a token by its HMAC, which its owner and its renewers may describe.
async fn find(args: &TokenArgs, cluster: &mut ClusterClient) -> Result<DescribedDelegationToken, Error> {
    let found =
        cluster.with_retries(describe).await?.into_iter().find(|token| token.token_id.as_str() == args.id);
    Ok(found.ok_or_else(|| {
        format!("unknown token '{}'; to list yours: quorate token list{}", args.id, args.cluster.flags())
    })?)
}

async fn describe(cluster: &mut ClusterClient) -> Result<Vec<DescribedDelegationToken>, AttemptError> {
    let response = cluster.send(&DescribeDelegationTokenRequest::default().with_owners(None)).await?;
    check(response.error_code, "the tokens").map(|()| response.tokens)
}

fn check(code: i16, subject: &str) -> Result<(), AttemptError> {
    AttemptError::check(ErrorCode(code), subject, explanation(code))
}

/// The responses have no messages.
fn explanation(code: i16) -> Option<&'static str> {
    Some(match ErrorCode(code) {
        ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED => {
            "tokens are disabled: set delegation.token.secret.key on all nodes"
        }
        ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED => {
            "this needs the login of a user, and this client has none or that of a token"
        }
        ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED => {
            "permission denied: it needs CreateTokens on the owner"
        }
        ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH => "only its owner and its renewers may change it",
        ErrorCode::DELEGATION_TOKEN_EXPIRED => "it has expired: create another",
        _ => return None,
    })
}

fn principal(kind: &str, name: &str) -> String {
    format!("{kind}:{name}")
}

fn time(ms: i64) -> String {
    DateTime::from_timestamp_millis(ms)
        .map_or_else(|| ms.to_string(), |time| time.to_rfc3339_opts(SecondsFormat::Secs, true))
}
