//! The failure of a request.

use axum::http::StatusCode;
use maud::{Markup, html};
use quorate_client::{FailureCause, terminal::escape::escaped};
use tokio::task::JoinError;

use crate::ui::{self, Tone};

const DENIAL_REMEDY: &str = "A retry does not help: ask an administrator for the permission.";
const OUTAGE_REMEDY: &str = "Check the brokers and the controller: 'quorate doctor' names the cause.";

/// A status with a sentence for the user, which may contain text of other clients.
#[derive(Debug)]
pub(crate) struct Error {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
    /// `None` for an error of the console itself.
    pub(crate) cause: Option<FailureCause>,
    /// The failed action may have changed the cluster.
    pub(crate) is_outcome_unknown: bool,
}

impl Error {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into(), cause: None, is_outcome_unknown: false }
    }

    /// The user's input is wrong.
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// The same request may succeed later.
    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    pub(crate) fn internal() -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "the console has failed: see the node's log")
    }

    /// The failure of a request to the cluster.
    pub(crate) fn of_cluster(cause: FailureCause, message: impl Into<String>) -> Self {
        let status = match cause {
            FailureCause::Denied => StatusCode::FORBIDDEN,
            FailureCause::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            // Proxies replace the body of a 502, and count it as a failure of the node.
            _ => StatusCode::FAILED_DEPENDENCY,
        };
        Self { cause: Some(cause), ..Self::new(status, message) }
    }

    pub(crate) fn title(&self) -> &'static str {
        match self.status {
            StatusCode::BAD_REQUEST => "Invalid request",
            StatusCode::FORBIDDEN => "Not allowed",
            StatusCode::NOT_FOUND => "Not found",
            _ if self.cause == Some(FailureCause::Unavailable) => "Cluster unavailable",
            _ => "Not available",
        }
    }

    /// A sentence for a denial and for an outage. The other messages have their own.
    pub(crate) fn remedy(&self) -> Option<&'static str> {
        match self.cause? {
            FailureCause::Denied => Some(DENIAL_REMEDY),
            FailureCause::Unavailable => Some(OUTAGE_REMEDY),
            _ => None,
        }
    }

    /// As [`Error::line`], with the title and the remedy of a denial or an outage.
    pub(crate) fn explanation(&self) -> String {
        match self.remedy() {
            Some(remedy) => format!("{}: {}. {remedy}", self.title(), self.line().trim_end_matches('.')),
            None => self.line(),
        }
    }

    /// The text above a form whose action has failed.
    pub(crate) fn outcome(&self) -> String {
        if self.is_outcome_unknown {
            let warning =
                "The outcome is unknown: the change may have been made. Check that before you submit again.";
            return format!("{warning} {}", self.explanation());
        }
        match self.cause {
            Some(FailureCause::Unavailable) => format!("Nothing was changed. {}", self.explanation()),
            Some(FailureCause::Denied) => self.explanation(),
            _ => self.message.clone(),
        }
    }

    /// Stands for a part of a page.
    pub(crate) fn notice(&self) -> Markup {
        ui::notice(Tone::Warning, html! { strong { (self.title()) ": " } (ui::message(&self.message)) })
    }

    /// The message for a response in plain text: one line of limited length.
    pub(crate) fn line(&self) -> String {
        const CHARS_MAX: usize = 1000;
        let mut chars = self.message.chars();
        let beginning = escaped(chars.by_ref().take(CHARS_MAX).collect::<String>());
        if chars.next().is_some() { beginning + "… (cut)" } else { beginning }
    }
}

impl From<quorate_client::Error> for Error {
    fn from(error: quorate_client::Error) -> Self {
        Self::of_cluster(error.kind, error.message)
    }
}

impl From<String> for Error {
    fn from(message: String) -> Self {
        Self::of_cluster(FailureCause::Rejected, message)
    }
}

/// A task has panicked.
impl From<JoinError> for Error {
    fn from(_: JoinError) -> Self {
        Self::internal()
    }
}
