//! The APIs of configs, ACLs and the metrics of clients.

use super::notation::schemas;

schemas! {
    DESCRIBE_ACLS = 29, versions 1..=3, flexible 2..,
    request describe_acls_request::DescribeAclsRequest {
        resource_type_filter: int8, resource_name_filter: string, pattern_type_filter: int8,
        principal_filter: string, host_filter: string, operation: int8, permission_type: int8,
    }
    response describe_acls_response::DescribeAclsResponse {
        throttle_time_ms: int32, error_code: int16, error_message: string,
        resources: [{
            resource_type: int8, resource_name: string, pattern_type: int8,
            acls: [{ principal: string, host: string, operation: int8, permission_type: int8 }],
        }],
    }
    errors [error_code];

    CREATE_ACLS = 30, versions 1..=3, flexible 2..,
    request create_acls_request::CreateAclsRequest {
        creations: [{
            resource_type: int8, resource_name: string, resource_pattern_type: int8, principal: string,
            host: string, operation: int8, permission_type: int8,
        }],
    }
    response create_acls_response::CreateAclsResponse {
        throttle_time_ms: int32,
        results: [{ error_code: int16, error_message: string }],
    }
    errors [results/error_code];

    DELETE_ACLS = 31, versions 1..=3, flexible 2..,
    request delete_acls_request::DeleteAclsRequest {
        filters: [{
            resource_type_filter: int8, resource_name_filter: string, pattern_type_filter: int8,
            principal_filter: string, host_filter: string, operation: int8, permission_type: int8,
        }],
    }
    response delete_acls_response::DeleteAclsResponse {
        throttle_time_ms: int32,
        filter_results: [{
            error_code: int16, error_message: string,
            matching_acls: [{
                error_code: int16, error_message: string, resource_type: int8, resource_name: string,
                pattern_type: int8, principal: string, host: string, operation: int8, permission_type: int8,
            }],
        }],
    }
    errors [filter_results/error_code, filter_results/matching_acls/error_code];

    DESCRIBE_CONFIGS = 32, versions 1..=4, flexible 4..,
    request describe_configs_request::DescribeConfigsRequest {
        resources: [{ resource_type: int8, resource_name: string, configuration_keys: [string] }],
        include_synonyms: bool, include_documentation(3..): bool,
    }
    response describe_configs_response::DescribeConfigsResponse {
        throttle_time_ms: int32,
        results: [{
            error_code: int16, error_message: string, resource_type: int8, resource_name: string,
            configs: [{
                name: string, value: string, read_only: bool, config_source: int8, is_sensitive: bool,
                synonyms: [{ name: string, value: string, source: int8 }],
                config_type(3..): int8, documentation(3..): string,
            }],
        }],
    }
    errors [results/error_code];

    ALTER_CONFIGS = 33, versions 0..=2, flexible 2..,
    request alter_configs_request::AlterConfigsRequest {
        resources: [{
            resource_type: int8, resource_name: string,
            configs: [{ name: string, value: string }],
        }],
        validate_only: bool,
    }
    response alter_configs_response::AlterConfigsResponse {
        throttle_time_ms: int32,
        responses: [{ error_code: int16, error_message: string, resource_type: int8, resource_name: string }],
    }
    errors [responses/error_code];

    INCREMENTAL_ALTER_CONFIGS = 44, versions 0..=1, flexible 1..,
    request incremental_alter_configs_request::IncrementalAlterConfigsRequest {
        resources: [{
            resource_type: int8, resource_name: string,
            configs: [{ name: string, config_operation: int8, value: string }],
        }],
        validate_only: bool,
    }
    response incremental_alter_configs_response::IncrementalAlterConfigsResponse {
        throttle_time_ms: int32,
        responses: [{ error_code: int16, error_message: string, resource_type: int8, resource_name: string }],
    }
    errors [responses/error_code];

    GET_TELEMETRY_SUBSCRIPTIONS = 71, versions 0..=0, flexible 0..,
    request get_telemetry_subscriptions_request::GetTelemetrySubscriptionsRequest {
        client_instance_id: uuid,
    }
    response get_telemetry_subscriptions_response::GetTelemetrySubscriptionsResponse {
        throttle_time_ms: int32, error_code: int16, client_instance_id: uuid, subscription_id: int32,
        accepted_compression_types: [int8], push_interval_ms: int32, telemetry_max_bytes: int32,
        delta_temporality: bool, requested_metrics: [string],
    }
    errors [error_code];

    PUSH_TELEMETRY = 72, versions 0..=0, flexible 0..,
    request push_telemetry_request::PushTelemetryRequest {
        client_instance_id: uuid, subscription_id: int32, terminating: bool, compression_type: int8,
        metrics: bytes,
    }
    response push_telemetry_response::PushTelemetryResponse { throttle_time_ms: int32, error_code: int16 }
    errors [error_code];

    LIST_CONFIG_RESOURCES = 74, versions 0..=1, flexible 0..,
    request list_config_resources_request::ListConfigResourcesRequest { resource_types(1..): [int8] }
    response list_config_resources_response::ListConfigResourcesResponse {
        throttle_time_ms: int32, error_code: int16,
        config_resources: [{ resource_name: string, resource_type(1..): int8 }],
    }
    errors [error_code];
}
