//! An admin client that creates and deletes topics with unique names, so that a request never conflicts with an earlier
//! one.

use quorate_core::protocol::{
    bodies::{
        CreateTopicsRequest, DeleteTopicsRequest, create_topics_request::CreatableTopic,
        delete_topics_request::DeleteTopicState, topic_name,
    },
    errors::ErrorCode,
};

use super::{ClusterClient, REQUEST_TIMEOUT, SharedHistory};

/// Timeout in the requests, in milliseconds: less than twice [`REQUEST_TIMEOUT`].
const TIMEOUT_MS: i32 = 2500;

pub(super) struct Creator {
    client: ClusterClient,
    history: SharedHistory,
}

impl Creator {
    pub(super) fn new(client: ClusterClient, history: SharedHistory) -> Self {
        Self { client, history }
    }

    pub(super) async fn run(mut self) {
        let mut number = 0;
        while !self.history.lock().finishing {
            number += 1;
            let name = format!("created-{number}");
            self.history.lock().creating = true;
            let created = self.create(&name).await;
            self.history.lock().creating = false;
            if created == Some(ErrorCode::NONE) {
                self.delete(&name).await;
            }
            self.client.pause().await;
        }
    }

    async fn create(&mut self, name: &str) -> Option<ErrorCode> {
        let client = self.client.any_broker().await?;
        let topic = CreatableTopic::default()
            .with_name(topic_name(name.to_owned()))
            .with_num_partitions(1)
            .with_replication_factor(-1);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
        let response = client.call(&request, REQUEST_TIMEOUT * 2).await.ok()?;
        let code = response.topics.first().map(|topic| ErrorCode(topic.error_code));
        self.expect(code, ErrorCode::TOPIC_ALREADY_EXISTS, &format!("the new topic {name} is created"));
        code
    }

    async fn delete(&mut self, name: &str) {
        let Some(client) = self.client.any_broker().await else { return };
        let topic = DeleteTopicState::default().with_name(Some(topic_name(name.to_owned())));
        let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
        let Ok(response) = client.call(&request, REQUEST_TIMEOUT * 2).await else { return };
        let code = response.responses.first().map(|topic| ErrorCode(topic.error_code));
        self.expect(code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, &format!("the topic {name} is deleted"));
    }

    /// A request may time out, but must not fail because of its own effect.
    fn expect(&self, code: Option<ErrorCode>, never: ErrorCode, what: &str) {
        if code == Some(never) {
            self.history.lock().report(41, format!("{what}, and the response is {never}"));
        }
    }
}
