//! The status of a member: from the RPC `Status`, or from its HTTP pages where that needs the root role (etcd 3.6.0 to
//! 3.6.11, 3.5.28 to 3.5.31, and 3.4 from 3.4.42).

use etcd_client::StatusResponse;

use super::connector::{Connector, Target};
use crate::quota::QuotaUsage;

/// `/metrics` has about 200 kB, and ten times as much with `--metrics extensive`.
const PAGE_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct MemberStatus {
    pub(super) version: String,
    pub(super) alarms: Vec<String>,
    pub(super) is_learner: bool,
    pub(super) quota: Option<QuotaUsage>,
}

impl MemberStatus {
    /// `quota_bytes` applies if the member does not report its quota.
    pub(super) fn of_response(status: &StatusResponse, quota_bytes: u64) -> Self {
        Self {
            version: status.version().to_owned(),
            alarms: status.errors().to_vec(),
            is_learner: status.is_learner(),
            quota: QuotaUsage::of(
                status.db_size(),
                status.raft_used_db_size(),
                status.db_size_quota(),
                quota_bytes,
            ),
        }
    }

    /// Reads `/metrics` and `/health`, which need no user.
    pub(super) async fn read_pages(
        connector: &Connector,
        target: &Target,
        quota_bytes: u64,
    ) -> Result<Self, String> {
        let get = async |path| get(connector, target, path).await.map_err(|error| format!("{path}: {error}"));
        let (metrics, health) = (get("/metrics").await?, get("/health?serializable=true").await?);
        Self::of_pages(&metrics, &health, quota_bytes)
            .ok_or_else(|| "/metrics lacks the size of the database".to_owned())
    }

    fn of_pages(metrics: &str, health: &str, quota_bytes: u64) -> Option<Self> {
        let after = |prefix: &str| metrics.lines().find_map(|line| line.strip_prefix(prefix));
        let gauge = |name: &str| Some(after(&format!("{name} "))?.trim().parse::<f64>().ok()? as i64);
        let quoted = |text: &str| text.split('"').next().unwrap_or_default().to_owned();
        let used = gauge("etcd_mvcc_db_total_size_in_bytes")?;
        let in_use = gauge("etcd_mvcc_db_total_size_in_use_in_bytes").unwrap_or(used);
        Some(Self {
            version: after("etcd_server_version{server_version=\"").map(quoted).unwrap_or_default(),
            alarms: health
                .split("\"ALARM ")
                .skip(1)
                .map(|alarm| format!("alarm {}", quoted(alarm)))
                .collect(),
            is_learner: gauge("etcd_server_is_learner") == Some(1),
            quota: QuotaUsage::of(
                used,
                in_use,
                gauge("etcd_server_quota_backend_bytes").unwrap_or(0),
                quota_bytes,
            ),
        })
    }
}

/// Returns the body for any status code: `/health` has an alarm with 503.
async fn get(
    connector: &Connector,
    target: &Target,
    path: &str,
) -> Result<String, Box<dyn std::error::Error + Send + Sync>> {
    let stream = connector.open(target, b"http/1.1").await.map_err(|failure| failure.error)?;
    let body = quorate_http::get(stream, &target.address, path).await?.body(PAGE_BYTES_MAX).await?;
    Ok(String::from_utf8_lossy(&body).into_owned())
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;

    use super::*;

    const METRICS: &str = "# TYPE etcd_mvcc_db_total_size_in_bytes gauge\n\
        etcd_mvcc_db_total_size_in_bytes 1.2288e+06\n\
        etcd_mvcc_db_total_size_in_use_in_bytes 20480\n\
        etcd_server_is_learner 1\n\
        etcd_server_quota_backend_bytes 8.589934592e+09\n\
        etcd_server_version{server_version=\"3.6.8\"} 1\n";

    #[test]
    fn the_pages_contain_the_whole_status() {
        let status = MemberStatus::of_pages(METRICS, r#"{"health":"false","reason":"ALARM NOSPACE"}"#, 7);
        let quota = Some(QuotaUsage { used_bytes: 1_228_800, in_use_bytes: 20_480, quota_bytes: 8 << 30 });
        let (version, alarms) = ("3.6.8".to_owned(), vec!["alarm NOSPACE".to_owned()]);
        assert_eq!(status, Some(MemberStatus { version, alarms, is_learner: true, quota }));
        assert_eq!(MemberStatus::of_pages("404 page not found", "", 7), None);
    }

    #[test]
    fn a_damaged_page_gives_no_status_or_a_consistent_one() {
        let rng = Rng::seeded(1);
        for _ in 0..2_000 {
            let mut page = METRICS.as_bytes().to_vec();
            for _ in 0..3 {
                page[rng.below(METRICS.len() as u64) as usize] = b"-9e \n\"\xff"[rng.below(7) as usize];
            }
            let page = String::from_utf8_lossy(&page);
            let quota = MemberStatus::of_pages(&page, &page, 7).and_then(|status| status.quota);
            assert!(
                quota.is_none_or(|quota| quota.in_use_bytes <= quota.used_bytes && quota.quota_bytes > 0)
            );
        }
    }
}
