//! The embedded pages of the manual, and references to their sections.

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use quorate_client::status::{Runbook, TierRunbook, Warning};

use crate::ui;

macro_rules! pages {
    ($($name:literal)*) => { &[$(($name, include_str!(concat!("../../../../../docs/", $name, ".md")))),*] };
}

/// The runbooks, and the procedures that they continue with.
const PAGES: &[(&str, &str)] = pages!(
    "balancer" "consensus-reference" "etcd" "operations" "operations-reference" "raft" "reassignment" "reassignment-reference"
    "recovery" "recovery-reference" "runbooks" "security-reference" "storage" "storage-reference" "switching" "tiered-storage"
    "tiered-storage-reference" "tls"
);

#[derive(Clone, Copy)]
pub(in crate::pages) struct Reference<'a> {
    pub(super) page: &'a str,
    /// The anchor of a heading; empty for the whole page.
    pub(super) section: &'a str,
}

impl From<Runbook> for Reference<'_> {
    fn from(runbook: Runbook) -> Self {
        let (page, section) = match runbook {
            Runbook::All => ("runbooks", ""),
            Runbook::NodeDown => ("runbooks", "quoratenodedown"),
            Runbook::NoActiveController => ("runbooks", "quoratenoactivecontroller"),
            Runbook::PeerUnresponsive => ("runbooks", "quorateconsensuspeerunresponsive"),
            Runbook::Switch => ("switching", ""),
            Runbook::Voters => ("raft", "changing-the-voters"),
            Runbook::StoreNearQuota => ("runbooks", "quorateetcdnearquota"),
            Runbook::BrokerFenced => ("runbooks", "quoratebrokerfenced"),
            Runbook::HangingDisk => ("runbooks", "hanging-disks"),
            Runbook::DiskFilling => ("runbooks", "quoratediskfilling"),
            Runbook::OfflinePartitions => ("runbooks", "quorateofflinepartitions"),
            Runbook::UnderMinIsr => ("runbooks", "quorateunderminisr"),
            Runbook::UnderReplicated => ("runbooks", "quorateunderreplicatedpartitions"),
            Runbook::OfflineReplicas => ("runbooks", "quorateofflinereplicas"),
            Runbook::PausedCleanup => ("recovery", "resuming-retention"),
            Runbook::Certificates => ("tls", "renewing"),
        };
        Self { page, section }
    }
}

impl From<TierRunbook> for Reference<'_> {
    fn from(runbook: TierRunbook) -> Self {
        let section = match runbook {
            TierRunbook::BucketUnavailable => "quoratebucketunavailable",
            TierRunbook::TieringStopped => "quoratetieringstopped",
            TierRunbook::UploadLagging => "quorateuploadlagging",
            TierRunbook::BackupStale => "quoratebackupstale",
            _ => "",
        };
        Self { page: "runbooks", section }
    }
}

impl From<&Warning> for Reference<'_> {
    fn from(warning: &Warning) -> Self {
        TierRunbook::try_from(warning.runbook).map_or_else(|_| warning.runbook().into(), Self::from)
    }
}

impl<'a> Reference<'a> {
    /// Resolves a link in the page `from`; `None` if its target is not embedded.
    pub(super) fn resolve(from: &'a str, link: &'a str) -> Option<Self> {
        let (file, section) = link.split_once('#').unwrap_or((link, ""));
        let page = if file.is_empty() { from } else { file.strip_suffix(".md")? };
        source(page).map(|_| Self { page, section })
    }

    pub(super) fn url(self) -> String {
        ui::url("/runbook", &[("page", self.page), ("section", self.section)])
    }

    /// Returns the title and the content, with the subsections.
    pub(super) fn read(self) -> Option<(String, Vec<Event<'static>>)> {
        let mut events = Parser::new_ext(source(self.page)?, Options::ENABLE_TABLES);
        loop {
            let Event::Start(Tag::Heading { level: own, .. }) = events.next()? else { continue };
            let heading =
                events.by_ref().take_while(|event| !matches!(event, Event::End(TagEnd::Heading(_))));
            let title: String = heading.filter_map(text).collect();
            if self.section.is_empty() || anchor(&title) == self.section {
                let is_next = |event: &Event<'_>| matches!(event, Event::Start(Tag::Heading { level, .. }) if *level <= own);
                return Some((title, events.take_while(|event| !is_next(event)).collect()));
            }
        }
    }
}

fn source(page: &str) -> Option<&'static str> {
    PAGES.iter().find(|(name, _)| *name == page).map(|(_, source)| *source)
}

fn text(event: Event<'_>) -> Option<String> {
    match event {
        Event::Text(text) | Event::Code(text) => Some(text.into_string()),
        _ => None,
    }
}

/// The anchor that mdBook gives a heading.
fn anchor(title: &str) -> String {
    title.to_lowercase().replace(' ', "-").replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_runbook_has_its_section() {
        for runbook in 0..100 {
            let reference = Reference::from(&Warning { text: String::new(), runbook });
            assert!(reference.read().is_some_and(|(_, events)| !events.is_empty()), "{runbook}");
            assert!(!TierRunbook::is_valid(runbook) || !reference.section.is_empty(), "{runbook}");
        }
    }

    #[test]
    fn every_link_between_the_pages_has_its_target() {
        for (page, source) in PAGES {
            for event in Parser::new(source) {
                let Event::Start(Tag::Link { dest_url, .. }) = event else { continue };
                let target = Reference::resolve(page, &dest_url);
                assert!(target.is_none_or(|target| target.read().is_some()), "{page}: {dest_url}");
            }
        }
    }

    #[test]
    fn a_section_has_its_subsections_and_ends_before_the_next() {
        let (title, events) = Reference::from(Runbook::BrokerFenced).read().unwrap();
        let content: String = events.into_iter().filter_map(text).collect();
        assert_eq!(title, "QuorateBrokerFenced");
        assert!(
            content.contains("Hanging disks") && !content.contains("QuorateOfflinePartitions"),
            "{content}"
        );
    }

    #[test]
    fn other_files_and_sections_are_not_found() {
        for (page, section) in [("../README", ""), ("", ""), ("runbooks", "<b>")] {
            assert!(Reference { page, section }.read().is_none());
        }
    }
}
