//! One comparison of a mirror with its source: ACLs and quotas, then topics, then the ends of promoted topics.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::future::join_all;
use quorate_protocol::{bodies::create_acls_request::AclCreation, errors::ErrorCode};

use super::task::{Memory, Task, source_topic};
use crate::{
    broker::mirror_source::{SourceMetadata, TopicConfigs, TopicMetadata, printable},
    controller::{RequestError, mirror},
    metadata::{
        Image, entry_size,
        image::Topic,
        mirror::{Mirror, Notice, NoticeKind, command::MirrorChange},
    },
    planner::Placer,
};

/// A source must not fill the memory of the nodes with topics.
const MIRRORED_PARTITIONS_MAX: usize = 200_000;
/// A periodic refresh compares the configs of as many copies, in turn. Each has 2 KB in the response.
const CONFIGS_PER_REFRESH: usize = 1000;
/// The topics whose configs are read, and whose entries are proposed, at once: the fencing of a broker waits behind them.
const TOPICS_PER_STEP: usize = 250;
/// The different errors of one outage that cause an entry.
const ERRORS_MAX: usize = 16;

/// The state of one refresh.
pub(super) struct Refresh<'a> {
    pub(super) task: &'a Task,
    /// From before the source was read.
    pub(super) image: Arc<Image>,
    pub(super) mirror: Arc<Mirror>,
    pub(super) notices: Vec<Notice>,
    /// The ACLs of the source, if this refresh has copied them.
    pub(super) copied_acls: Option<Vec<AclCreation>>,
    /// The first reason why the mirror may still differ from the source.
    failure: Option<RequestError>,
}

/// A topic of the source that is compared.
struct Compared<'a> {
    name: &'a String,
    source: &'a TopicMetadata,
    /// `None` if it does not exist here yet.
    copy: Option<Arc<Topic>>,
}

impl Task {
    /// Adapts the mirror to its source. Unless `is_complete`, the configs of only some copies are compared.
    ///
    /// # Errors
    /// A part of the source was not read, or a change was not applied.
    pub(super) async fn refresh(&self, is_complete: bool) -> Result<(), RequestError> {
        let mut memory = self.turn.lock().await;
        let image = self.server.node.image_arc();
        let mirror = self.mirror(&image)?;
        let mut refresh =
            Refresh { task: self, image, mirror, notices: Vec::new(), copied_acls: None, failure: None };
        refresh.compare(&mut memory, is_complete).await;
        let Refresh { mirror, mut notices, failure, .. } = refresh;
        for notice in &mut notices {
            (notice.topic, notice.text) = (printable(&notice.topic), printable(&notice.text));
        }
        let notices = fitting(&Notice::limited(notices), self.server.log.entry_bytes_max());
        if notices != mirror.notices {
            let new: Vec<Notice> =
                notices.iter().filter(|new| !mirror.notices.contains(new)).cloned().collect();
            self.commit(MirrorChange::notices(notices)).await?;
            for Notice { topic, text, .. } in new {
                tracing::warn!(mirror = %self.name, %topic, "{text}");
            }
        }
        failure.map_or(Ok(()), Err)
    }
}

/// Returns the first notices of each kind, which has an equal share of one entry.
fn fitting(sorted: &[Notice], entry_bytes: usize) -> Vec<Notice> {
    let kinds = Vec::from_iter(sorted.chunk_by(|left, right| left.kind == right.kind));
    let parts = |of_kind| entry_size::parts(of_kind, entry_bytes / kinds.len(), entry_size::item_bytes);
    kinds.iter().filter_map(|of_kind| parts(of_kind).first().copied()).flatten().cloned().collect()
}

impl Refresh<'_> {
    async fn compare(&mut self, memory: &mut Memory, is_complete: bool) {
        let members = self
            .image
            .mirrors
            .topics_of(&self.task.name)
            .filter(|(_, topic)| topic.state().is_copy() || topic.may_return());
        let names: Vec<String> =
            members.filter_map(|(id, _)| Some(self.image.topics.get(&id)?.name.to_string())).collect();
        let selects = !self.mirror.spec.topics.is_empty();
        if !selects && names.is_empty() {
            return;
        }
        let metadata = match self.task.source.metadata((!selects).then_some(&names)).await {
            Ok(metadata) => metadata,
            Err(error) => return self.fail_source(memory, self.task.unreadable(&error)),
        };
        memory.errors.clear();
        // A new topic is created only with its ACLs, which were listed after it.
        let has_acls = self.copy_access(&metadata).await;
        self.find_fenced();
        let mut topics = self.compared(&metadata, has_acls);
        let exposed = self
            .find_exposed(
                topics.iter().filter(|topic| topic.copy.is_none()).map(|topic| topic.name.as_str()).collect(),
            )
            .await;
        topics.retain(|topic| !exposed.contains(topic.name.as_str()));
        if !is_complete {
            self.keep_turn(&mut topics, &mut memory.configs_after);
        }
        for step in topics.chunks(TOPICS_PER_STEP) {
            self.copy_topics(step).await;
        }
        self.find_written(&metadata, &mut memory.returned_ends).await;
    }

    /// Keeps all notices. Successive attempts may reach different brokers, so only a new error replaces the last one.
    fn fail_source(&mut self, memory: &mut Memory, error: RequestError) {
        self.notices.clone_from(&self.mirror.notices);
        let is_of_source =
            |notice: &Notice| notice.kind() == NoticeKind::SourceError && notice.topic.is_empty();
        let is_new = memory.errors.len() < ERRORS_MAX && memory.errors.insert(error.message.clone());
        if is_new || !self.notices.iter().any(is_of_source) {
            self.notices.retain(|notice| !is_of_source(notice));
            self.notices.push(Notice::new(NoticeKind::SourceError, "", &error.message));
        }
        self.failure = Some(error);
    }

    /// Records a difference that makes the refresh incomplete.
    pub(super) fn fail(&mut self, kind: NoticeKind, topic: &str, text: String) {
        let message = if topic.is_empty() { text.clone() } else { format!("topic '{topic}': {text}") };
        self.failure.get_or_insert(RequestError::new(ErrorCode::BROKER_NOT_AVAILABLE, printable(&message)));
        self.notices.push(Notice::new(kind, topic, text));
    }

    /// Returns whether a change was applied.
    pub(super) fn is_applied(&mut self, result: Result<(), RequestError>) -> bool {
        let Err(error) = result else { return true };
        if error.code == ErrorCode::POLICY_VIOLATION {
            self.notices.push(Notice::new(NoticeKind::Conflict, "", &error.message));
        }
        self.failure.get_or_insert(error);
        false
    }

    /// Keeps the notices of a kind for the topics that this refresh has not examined.
    pub(super) fn keep_notices(&mut self, kind: NoticeKind, topics: &BTreeSet<&str>) {
        let kept = self
            .mirror
            .notices
            .iter()
            .filter(|old| old.kind() == kind && topics.contains(old.topic.as_str()));
        self.notices.extend(kept.cloned());
    }

    /// Returns the copies that follow a topic of the source, and the topics to create.
    fn compared<'m>(&mut self, metadata: &'m SourceMetadata, creates: bool) -> Vec<Compared<'m>> {
        let (image, mirror) = (self.image.clone(), self.mirror.clone());
        let mirrored = image.mirrors.topics.keys().filter_map(|id| image.topics.get(id));
        let mut room =
            MIRRORED_PARTITIONS_MAX.saturating_sub(mirrored.map(|topic| topic.partitions.len()).sum());
        let mut compared = Vec::new();
        for (name, source) in &metadata.topics {
            let copy = image.topic(name).cloned();
            let mirrored = copy.as_ref().and_then(|copy| image.mirrors.topics.get(&copy.id));
            let is_wanted = match mirrored.filter(|mirrored| mirrored.mirror == mirror.spec.name) {
                Some(mirrored) => mirrored.follows(source.id.map(|id| id.0.into())),
                None => mirror.spec.selects_topic(name) && self.is_free(name) && creates,
            };
            if !is_wanted || source.error == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
                continue;
            }
            let added =
                source.partitions.len().saturating_sub(copy.as_ref().map_or(0, |copy| copy.partitions.len()));
            if !source.error.is_none() {
                self.fail(
                    NoticeKind::SourceError,
                    name,
                    format!("the source describes it with {}", source.error),
                );
            } else if added > room {
                let text =
                    format!("the mirrors of a cluster have at most {MIRRORED_PARTITIONS_MAX} partitions");
                self.not_copied(name, copy.is_some(), text);
            } else {
                room -= added;
                compared.push(Compared { name, source, copy });
            }
        }
        compared
    }

    fn is_free(&mut self, name: &str) -> bool {
        let Some(text) = mirror::conflict(&self.image, &self.task.name, name) else { return true };
        let mut notice = Notice::new(NoticeKind::Conflict, name, text);
        let own = self.image.topic(name).and_then(|topic| self.image.mirrors.topics.get(&topic.id));
        notice.was_promoted = own.is_some_and(|own| own.promoted_ms > 0);
        self.notices.push(notice);
        false
    }

    /// A missing topic concerns no other. A copy that lacks partitions must not be promoted.
    fn not_copied(&mut self, name: &str, exists: bool, text: String) {
        match exists {
            true => {
                self.fail(NoticeKind::Conflict, name, format!("its new partitions are not copied: {text}"))
            }
            false => self.notices.push(Notice::new(NoticeKind::Conflict, name, text)),
        }
    }

    /// Keeps the topics that lack partitions, which come first, and the others whose turn it is.
    fn keep_turn(&mut self, topics: &mut Vec<Compared<'_>>, after: &mut String) {
        let has_all = |topic: &mut Compared<'_>| {
            topic.copy.as_ref().is_some_and(|copy| copy.partitions.len() >= topic.source.partitions.len())
        };
        let mut others: Vec<Compared<'_>> = topics.extract_if(.., has_all).collect();
        let first = others.partition_point(|topic| *topic.name <= *after);
        others.rotate_left(first);
        let skipped = others.split_off(others.len().min(CONFIGS_PER_REFRESH));
        *after = others.last().map(|last| last.name.clone()).unwrap_or_default();
        topics.extend(others);
        let skipped = skipped.iter().map(|topic| topic.name.as_str()).collect();
        self.keep_notices(NoticeKind::Config, &skipped);
        self.keep_notices(NoticeKind::SourceError, &skipped);
    }

    async fn copy_topics(&mut self, topics: &[Compared<'_>]) {
        let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
        let mut described = match self.task.source.topic_configs(&names).await {
            Ok(described) => described,
            Err(error) => {
                self.keep_notices(NoticeKind::Config, &names.iter().map(String::as_str).collect());
                return self.fail(NoticeKind::SourceError, "", self.task.unreadable(&error).message);
            }
        };
        let (mut commits, mut placer) = (Vec::new(), self.task.placer());
        for topic in topics {
            match described.remove(topic.name) {
                Some(Ok(configs)) => commits
                    .extend(self.plan(&mut placer, topic, configs).map(|change| self.task.commit(change))),
                None | Some(Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)) => {}
                Some(Err(error)) => {
                    let text = format!(
                        "its configs cannot be read ({error}): the login needs DescribeConfigs on the topic"
                    );
                    self.fail(NoticeKind::SourceError, topic.name, text);
                }
            }
        }
        for result in join_all(commits).await {
            self.is_applied(result);
        }
    }

    fn plan(
        &mut self,
        placer: &mut Placer,
        topic: &Compared<'_>,
        configs: TopicConfigs,
    ) -> Option<MirrorChange> {
        let (planner, source) =
            (self.task.planner(&self.image), source_topic(topic.name, topic.source, configs));
        let planned = match &topic.copy {
            Some(copy) => mirror::plan_update_with(&planner, placer, copy, &source),
            None => mirror::plan_copy_with(&planner, placer, &self.mirror.spec, &source, None),
        };
        let (change, notices) =
            planned.map_err(|text| self.not_copied(topic.name, topic.copy.is_some(), text)).ok()?;
        self.notices.extend(notices);
        change
    }
}
