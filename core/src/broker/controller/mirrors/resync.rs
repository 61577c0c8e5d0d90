//! Plans the steps of a resync that need the source's ids and leader epochs.

use std::sync::Arc;

use quorate_protocol::errors::ErrorCode;

use super::task::{Task, source_topic};
use crate::{
    broker::mirror_source::TopicConfigs,
    controller::{
        RequestError,
        mirror::{self, SourceTopic},
    },
    ids::TopicId,
    metadata::{
        Image, Rejection,
        command::Id,
        image::Topic,
        mirror::{action::TopicIds, command::MirrorChange},
    },
};

impl Task {
    pub(super) async fn plan_follow(&self, ids: &TopicIds) -> Result<Vec<MirrorChange>, RequestError> {
        let image = self.server.node.image_arc();
        let mut changes = Vec::new();
        for (topic, source) in self.describe(&image, ids).await? {
            let original = source.original().map_err(|text| self.not_copied(&topic, &text))?;
            changes.push(MirrorChange::follow(topic.id, original));
        }
        Ok(changes)
    }

    pub(super) async fn plan_recreation(&self, ids: &TopicIds) -> Result<Vec<MirrorChange>, RequestError> {
        let image = self.server.node.image_arc();
        let spec = &self.mirror(&image)?.spec;
        let is_replaced = |id: &Id| {
            !image.topics.contains_key(&TopicId((*id).into()))
                && image.mirrors.topics_of(&self.name).any(|(_, topic)| topic.replaced.contains(id))
        };
        let mut remaining = ids.clone();
        remaining.topics.retain(|id| !is_replaced(id));
        let topics = self.describe(&image, &remaining).await?;
        let names: Vec<String> = topics.iter().map(|(_, source)| source.name.clone()).collect();
        let mut described =
            self.source.topic_configs(&names).await.map_err(|error| self.unreadable(&error))?;
        let (mut changes, mut placer) = (Vec::new(), self.placer());
        for (topic, mut source) in topics {
            let configs = described.remove(&source.name).unwrap_or(Err(ErrorCode::INVALID_REQUEST));
            let configs =
                configs.map_err(|error| self.not_copied(&topic, &format!("its configs have {error}")))?;
            (source.configs, source.overrides) = (configs.values, configs.overrides);
            let planned =
                mirror::plan_copy_with(&self.planner(&image), &mut placer, spec, &source, Some(&topic));
            changes.extend(planned.map_err(|text| self.not_copied(&topic, &text))?.0);
        }
        Ok(changes)
    }

    /// Returns each topic with the source's topic of its name, without the configs.
    async fn describe(
        &self,
        image: &Image,
        ids: &TopicIds,
    ) -> Result<Vec<(Arc<Topic>, SourceTopic)>, RequestError> {
        let mirror = self.mirror(image)?;
        let topics = ids
            .topics
            .iter()
            .map(|id| image.topics.get(&TopicId((*id).into())).ok_or(Rejection::UnknownTopic));
        let topics: Vec<&Arc<Topic>> = topics.collect::<Result<_, _>>()?;
        let names: Vec<String> = topics.iter().map(|topic| topic.name.to_string()).collect();
        let metadata = self.source.metadata(Some(&names)).await.map_err(|error| self.unreadable(&error))?;
        let checked = names.iter().map(String::as_str).filter(|_| !ids.accepts_access).collect();
        let (exposed, problem) = self.exposed(&mirror.spec, checked, None).await;
        if let Some(name) = exposed.first() {
            let message =
                format!("topic '{name}' cannot follow the source: {problem}, or add --accept access");
            return Err(RequestError::new(ErrorCode::POLICY_VIOLATION, message));
        }
        let described = topics.into_iter().map(|topic| match metadata.topics.get(&*topic.name) {
            Some(source) if source.error.is_none() => {
                Ok((topic.clone(), source_topic(&topic.name, source, TopicConfigs::default())))
            }
            other => {
                let error = other.map_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, |source| source.error);
                Err(self.not_copied(topic, &format!("the source describes it with {error}")))
            }
        });
        described.collect()
    }

    fn not_copied(&self, topic: &Topic, reason: &str) -> RequestError {
        let (mirror, name) = (&self.name, &topic.name);
        let message = format!(
            "topic '{name}' cannot follow the source: {reason}; see 'quorate mirror check {mirror}', or leave it out with --topics"
        );
        RequestError::new(ErrorCode::INVALID_REQUEST, message)
    }
}
