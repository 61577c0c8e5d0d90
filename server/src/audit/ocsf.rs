//! Formats an event as JSON with the field names of the Open Cybersecurity Schema Framework.

use std::{borrow::Cow, net::IpAddr};

use quorate_consensus::ids::NodeId;
use quorate_core::{
    protocol::apis::ApiKey,
    security::{
        Principal,
        audit::{Access, Event},
    },
};
use serde_json::{Value, json};

const SCHEMA_VERSION: &str = "1.1.0";
const AUTHENTICATION: u32 = 3002;
const LOGON: u32 = 1;
const API_ACTIVITY: u32 = 6003;
const CREATE: u32 = 1;
const READ: u32 = 2;
const UPDATE: u32 = 3;
const DELETE: u32 = 4;

/// Limits names and reasons, which a peer chooses.
const TEXT_BYTES_MAX: usize = 1024;

pub(super) fn line(node: NodeId, time_ms: i64, peer: IpAddr, event: Event<'_>) -> String {
    let (class, activity, fields) = match event {
        Event::Login { listener, mechanism, principal }
        | Event::Reauthentication { listener, mechanism, principal } => (
            AUTHENTICATION,
            LOGON,
            json!({ "service": { "name": listener }, "auth_protocol": mechanism, "user": user(principal) }),
        ),
        Event::FailedLogin { listener, mechanism, user, reason } => (
            AUTHENTICATION,
            LOGON,
            json!({
                "service": { "name": listener },
                "auth_protocol": mechanism,
                "user": { "name": cut(user.unwrap_or_default()) },
                "status_detail": cut(reason),
            }),
        ),
        Event::Denial(access) | Event::Grant(access) => (API_ACTIVITY, activity(&access), decision(&access)),
        Event::Change { principal, api, description } => {
            (API_ACTIVITY, UPDATE, merged(request(principal, api), json!({ "message": description })))
        }
    };
    let is_refusal = matches!(event, Event::FailedLogin { .. } | Event::Denial(_));
    let (status_id, status) = if is_refusal { (2, "Failure") } else { (1, "Success") };
    let product =
        json!({ "name": "Quorate", "vendor_name": "Quorate", "version": env!("CARGO_PKG_VERSION") });
    let common = json!({
        "time": time_ms,
        "category_uid": class / 1000,
        "class_uid": class,
        "activity_id": activity,
        "type_uid": class * 100 + activity,
        "severity_id": 1,
        "status_id": status_id,
        "status": status,
        "src_endpoint": { "ip": peer.to_string() },
        "dst_endpoint": { "uid": node.to_string() },
        "metadata": { "version": SCHEMA_VERSION, "product": product },
    });
    merged(fields, common).to_string()
}

pub(super) fn cut(text: &str) -> Cow<'_, str> {
    match text.split_at(text.floor_char_boundary(TEXT_BYTES_MAX)) {
        (whole, "") => whole.into(),
        (start, _) => format!("{start}…").into(),
    }
}

fn activity(access: &Access<'_>) -> u32 {
    match access.operation {
        "Create" | "CreateTokens" => CREATE,
        "Read" | "Describe" | "DescribeConfigs" | "DescribeTokens" => READ,
        "Delete" => DELETE,
        _ => UPDATE,
    }
}

fn decision(access: &Access<'_>) -> Value {
    let fields = json!({
        "resources": [{ "type": access.resource_type, "name": cut(access.resource) }],
        "unmapped": { "operation": access.operation, "rule": access.rule, "metadata_index": access.image_index },
    });
    merged(request(access.principal, access.api), fields)
}

fn request(principal: &Principal, api: ApiKey) -> Value {
    json!({ "actor": { "user": user(principal) }, "api": { "operation": api.to_string() } })
}

fn user(principal: &Principal) -> Value {
    json!({ "name": cut(principal.name()), "type": if principal.by_token { "DelegationToken" } else { "User" } })
}

fn merged(mut object: Value, other: Value) -> Value {
    if let (Value::Object(fields), Value::Object(more)) = (&mut object, other) {
        fields.extend(more);
    }
    object
}
