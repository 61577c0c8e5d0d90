//! UpdateFeatures (KIP-584), forwarded to the active controller.

use super::forwarding::Forwarded;
use crate::{
    broker::ForwardError,
    protocol::bodies::{
        UpdateFeaturesRequest, UpdateFeaturesResponse, WithNulls as _, text,
        update_features_response::UpdatableFeatureResult,
    },
};

/// The last version with a result for each feature.
const RESULTS_MAX: i16 = 1;

impl Forwarded for UpdateFeaturesRequest {
    fn error_response(&self, error: &ForwardError) -> UpdateFeaturesResponse {
        let message = Some(text(error.to_string()));
        UpdateFeaturesResponse::with_nulls().with_error_code(error.code().0).with_error_message(message)
    }

    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }

    /// Version 0 has `allow_downgrade` instead of the type of the update. Both have no effect, because no feature is lowered.
    fn upgrade(mut self) -> Self {
        self.feature_updates.iter_mut().for_each(|update| update.allow_downgrade = false);
        self
    }

    /// Older versions have a result for each feature, if all were updated.
    fn downgrade(&self, response: UpdateFeaturesResponse, version: i16) -> UpdateFeaturesResponse {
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
