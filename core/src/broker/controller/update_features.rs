//! UpdateFeatures (KIP-584), forwarded to the active controller: raises finalized features, all or none.

use bytes::Bytes;
use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        self, UpdateFeaturesRequest, UpdateFeaturesResponse, WithNulls as _, text,
        update_features_response::UpdatableFeatureResult,
    },
    errors::ErrorCode,
    primitives::Malformed,
};

use super::{
    client_request::{ClientRequest, Plan},
    forwarded::{Forwarded, ForwardedHandler},
    request::ControllerResponse,
    upgrade::controller_levels,
};
use crate::{
    controller::{RequestError, nodes_below},
    ids::LogIndex,
    metadata::{
        Command, Image,
        apply::{self, Rejection},
        command::{FeatureLevel, UpdateFeatures},
        version::{self, FEATURES, MetadataVersion},
    },
};

pub(super) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::UPDATE_FEATURES,
    versions: 0..=2,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<UpdateFeaturesRequest>(),
};

/// Upgrade, safe downgrade and unsafe downgrade.
const UPDATE_TYPES: [i8; 3] = [1, 2, 3];
/// The last version with a result for each feature.
const RESULTS_MAX: i16 = 1;

impl Forwarded for UpdateFeaturesRequest {
    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let updated = update(client, request).await;
        let error = updated.as_ref().err();
        let message = error.map(|error| text(error.message.clone()));
        let code = error.map_or(ErrorCode::NONE, |error| error.code).0;
        let body = UpdateFeaturesResponse::with_nulls().with_error_code(code).with_error_message(message);
        ControllerResponse { body, index: updated.ok().flatten() }
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        let message = Some(text(&error.message));
        UpdateFeaturesResponse::with_nulls().with_error_code(error.code.0).with_error_message(message)
    }

    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }

    /// Version 0 has `allow_downgrade` instead of the type of the update. Both have no effect, because no feature is lowered.
    fn read(body: Bytes, version: i16) -> Result<Self, Malformed> {
        let mut request: Self = bodies::decode_request(body, version)?;
        request.feature_updates.iter_mut().for_each(|update| update.allow_downgrade = false);
        Ok(request)
    }

    /// Older versions have a result for each feature, if all were updated.
    fn downgrade(&self, response: Self::Response, version: i16) -> Self::Response {
        if version > RESULTS_MAX || response.error_code != 0 {
            return response;
        }
        let results = self.feature_updates.iter().map(|update| {
            UpdatableFeatureResult::default()
                .with_feature(update.feature.clone())
                .with_error_message(Some(text("NONE")))
        });
        response.with_results(results.collect())
    }
}

async fn update(
    client: &ClientRequest<'_>,
    request: &UpdateFeaturesRequest,
) -> Result<Option<LogIndex>, RequestError> {
    check_nodes(client, request).await?;
    check_mirror_version(client, request).await?;
    let plan = |image: &Image| -> Plan<()> { Ok(((), plan(image, request)?)) };
    let planned = plan(&client.context.image);
    if request.validate_only {
        return planned.map(|_| None);
    }
    client.apply(0, planned, plan).await.map(|(index, _)| Some(index))
}

/// Names all nodes that lack a requested metadata version. `apply` cannot check controllers, which have no registration.
async fn check_nodes(
    client: &ClientRequest<'_>,
    request: &UpdateFeaturesRequest,
) -> Result<(), RequestError> {
    let image = &client.context.image;
    let raised = version::of(image).level() + 1..=MetadataVersion::LATEST.level();
    let updates = request.feature_updates.iter().filter(|update| update.feature.as_str() == version::FEATURE);
    let levels = updates.filter_map(|update| u32::try_from(update.max_version_level).ok());
    let Some(level) = levels.filter(|level| raised.contains(level)).max() else { return Ok(()) };
    let old = nodes_below(image, &controller_levels(client.context.server, version::FEATURE).await, level);
    if old.is_empty() {
        return Ok(());
    }
    let old: Vec<String> = old.iter().map(ToString::to_string).collect();
    let message = format!(
        "These nodes do not support metadata version {level}, or do not respond: {}. Start them on the new release first.",
        old.join(", ")
    );
    Err(RequestError::new(ErrorCode::INVALID_UPDATE_VERSION, message))
}

/// Checks the controllers, as [`check_nodes`] does.
async fn check_mirror_version(
    client: &ClientRequest<'_>,
    request: &UpdateFeaturesRequest,
) -> Result<(), RequestError> {
    let (name, level) = version::MIRROR_VERSION;
    let mut updates = request.feature_updates.iter();
    if version::has_mirror_version(&client.context.image)
        || !updates.any(|update| update.feature.as_str() == name && update.max_version_level > 0)
    {
        return Ok(());
    }
    let levels = controller_levels(client.context.server, name).await;
    levels.iter().find(|(_, supported)| **supported < level).map_or(Ok(()), |(node, _)| {
        let message = format!("Controller {node} does not support {name}, or does not respond. Start it on the new release first.");
        Err(RequestError::new(ErrorCode::INVALID_UPDATE_VERSION, message))
    })
}

fn plan(image: &Image, request: &UpdateFeaturesRequest) -> Result<Command, RequestError> {
    let refused = |message| RequestError::new(ErrorCode::INVALID_UPDATE_VERSION, message);
    let mut features = Vec::with_capacity(request.feature_updates.len());
    for update in &request.feature_updates {
        let (name, level) = (update.feature.to_string(), update.max_version_level);
        if !UPDATE_TYPES.contains(&update.upgrade_type) {
            return Err(refused(format!(
                "The update type {} is not one of {UPDATE_TYPES:?}.",
                update.upgrade_type
            )));
        }
        let known = FEATURES.iter().find(|(known, ..)| *known == name);
        let Some((_, min, max)) = known else {
            return Err(refused(format!("The controller does not support the feature {name}.")));
        };
        let level =
            u32::try_from(level).ok().filter(|_| (*min..=*max).contains(&level)).ok_or_else(|| {
                refused(format!(
                    "Invalid version {level} for {name}: the controller supports {min} to {max}."
                ))
            })?;
        features.push(FeatureLevel { name, level });
    }
    let command = Command::UpdateFeatures(UpdateFeatures { features });
    match apply::validate(image, &command) {
        Ok(_) => Ok(command),
        Err(rejection @ (Rejection::FeatureLowered { .. } | Rejection::UnsupportedFeature { .. })) => {
            Err(refused(rejection.to_string()))
        }
        Err(rejection) => Err(rejection.into()),
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::bodies::update_features_request::FeatureUpdateKey;

    use super::*;
    use crate::metadata::{testing::TestMetadata, version::FEATURE};

    #[test]
    fn features_are_only_raised_to_levels_that_all_brokers_support() {
        let metadata = TestMetadata::with_brokers(1, &[]);
        let finalized = i16::try_from(metadata.image.features[FEATURE]).unwrap();
        let code = |feature: &str, level| {
            let update =
                FeatureUpdateKey::default().with_feature(text(feature)).with_max_version_level(level);
            let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
            plan(&metadata.image, &request).map_or_else(|error| error.code, |_| ErrorCode::NONE)
        };
        assert_eq!(code(FEATURE, finalized), ErrorCode::NONE);
        assert_eq!(code(FEATURE, finalized - 1), ErrorCode::INVALID_UPDATE_VERSION, "never lowered");
        assert_eq!(code(FEATURE, 1000), ErrorCode::INVALID_UPDATE_VERSION);
        assert_eq!(code("unknown", 1), ErrorCode::INVALID_UPDATE_VERSION);
    }
}
