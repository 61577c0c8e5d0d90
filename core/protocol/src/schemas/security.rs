//! The APIs of SASL, delegation tokens, quotas and users.

use super::notation::schemas;

schemas! {
    SASL_HANDSHAKE = 17, versions 0..=1,
    request sasl_handshake_request::SaslHandshakeRequest { mechanism: string }
    response sasl_handshake_response::SaslHandshakeResponse { error_code: int16, mechanisms: [string] }
    errors [error_code];

    SASL_AUTHENTICATE = 36, versions 0..=2, flexible 2..,
    request sasl_authenticate_request::SaslAuthenticateRequest { auth_bytes: bytes }
    response sasl_authenticate_response::SaslAuthenticateResponse {
        error_code: int16, error_message: string, auth_bytes: bytes, session_lifetime_ms(1..): int64,
    }
    errors [error_code];

    CREATE_DELEGATION_TOKEN = 38, versions 1..=3, flexible 2..,
    request create_delegation_token_request::CreateDelegationTokenRequest {
        owner_principal_type(3..): string, owner_principal_name(3..): string,
        renewers: [{ principal_type: string, principal_name: string }],
        max_lifetime_ms: int64,
    }
    response create_delegation_token_response::CreateDelegationTokenResponse {
        error_code: int16, principal_type: string, principal_name: string,
        token_requester_principal_type(3..): string, token_requester_principal_name(3..): string,
        issue_timestamp_ms: int64, expiry_timestamp_ms: int64, max_timestamp_ms: int64, token_id: string,
        hmac: bytes, throttle_time_ms: int32,
    }
    errors [error_code];

    RENEW_DELEGATION_TOKEN = 39, versions 1..=2, flexible 2..,
    request renew_delegation_token_request::RenewDelegationTokenRequest { hmac: bytes, renew_period_ms: int64 }
    response renew_delegation_token_response::RenewDelegationTokenResponse {
        error_code: int16, expiry_timestamp_ms: int64, throttle_time_ms: int32,
    }
    errors [error_code];

    EXPIRE_DELEGATION_TOKEN = 40, versions 1..=2, flexible 2..,
    request expire_delegation_token_request::ExpireDelegationTokenRequest {
        hmac: bytes, expiry_time_period_ms: int64,
    }
    response expire_delegation_token_response::ExpireDelegationTokenResponse {
        error_code: int16, expiry_timestamp_ms: int64, throttle_time_ms: int32,
    }
    errors [error_code];

    DESCRIBE_DELEGATION_TOKEN = 41, versions 1..=3, flexible 2..,
    request describe_delegation_token_request::DescribeDelegationTokenRequest {
        owners: [{ principal_type: string, principal_name: string }],
    }
    response describe_delegation_token_response::DescribeDelegationTokenResponse {
        error_code: int16,
        tokens: [{
            principal_type: string, principal_name: string, token_requester_principal_type(3..): string,
            token_requester_principal_name(3..): string, issue_timestamp: int64, expiry_timestamp: int64,
            max_timestamp: int64, token_id: string, hmac: bytes,
            renewers: [{ principal_type: string, principal_name: string }],
        }],
        throttle_time_ms: int32,
    }
    errors [error_code];

    DESCRIBE_CLIENT_QUOTAS = 48, versions 0..=1, flexible 1..,
    request describe_client_quotas_request::DescribeClientQuotasRequest {
        components: [{ entity_type: string, match_type: int8, _match: string }],
        strict: bool,
    }
    response describe_client_quotas_response::DescribeClientQuotasResponse {
        throttle_time_ms: int32, error_code: int16, error_message: string,
        entries: [{
            entity: [{ entity_type: string, entity_name: string }],
            values: [{ key: string, value: float64 }],
        }],
    }
    errors [error_code];

    ALTER_CLIENT_QUOTAS = 49, versions 0..=1, flexible 1..,
    request alter_client_quotas_request::AlterClientQuotasRequest {
        entries: [{
            entity: [{ entity_type: string, entity_name: string }],
            ops: [{ key: string, value: float64, remove: bool }],
        }],
        validate_only: bool,
    }
    response alter_client_quotas_response::AlterClientQuotasResponse {
        throttle_time_ms: int32,
        entries: [{
            error_code: int16, error_message: string,
            entity: [{ entity_type: string, entity_name: string }],
        }],
    }
    errors [entries/error_code];

    DESCRIBE_USER_SCRAM_CREDENTIALS = 50, versions 0..=0, flexible 0..,
    request describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest {
        users: [{ name: string }],
    }
    response describe_user_scram_credentials_response::DescribeUserScramCredentialsResponse {
        throttle_time_ms: int32, error_code: int16, error_message: string,
        results: [{
            user: string, error_code: int16, error_message: string,
            credential_infos: [{ mechanism: int8, iterations: int32 }],
        }],
    }
    errors [error_code, results/error_code];

    ALTER_USER_SCRAM_CREDENTIALS = 51, versions 0..=0, flexible 0..,
    request alter_user_scram_credentials_request::AlterUserScramCredentialsRequest {
        deletions: [{ name: string, mechanism: int8 }],
        upsertions: [{ name: string, mechanism: int8, iterations: int32, salt: bytes, salted_password: bytes }],
    }
    response alter_user_scram_credentials_response::AlterUserScramCredentialsResponse {
        throttle_time_ms: int32,
        results: [{ user: string, error_code: int16, error_message: string }],
    }
    errors [results/error_code];
}
