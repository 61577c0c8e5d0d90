//! `quorate dev --tiered`: one directory as the bucket of all nodes, in the data directory.

use quorate_core::metadata::configs::keys;

use super::plan::Plan;

const URL_KEY: &str = keys::QUORATE_TIERED_URL.key.name;

/// With the default of an hour, a few records would stay in the active segment.
const SEGMENT_MS: &str = "10000";

/// Configures the nodes if `--tiered` is given, or was at an earlier start.
pub(super) fn plan(plan: &mut Plan, is_requested: bool) -> Result<(), String> {
    let is_set = |plan: &Plan, name| plan.extra.iter().any(|(key, _)| key == name);
    let directory = plan.dir.join("bucket");
    if is_set(plan, URL_KEY) {
        return if is_requested {
            Err(format!("--tiered sets {URL_KEY}: remove one of them"))
        } else {
            Ok(())
        };
    }
    if is_requested || directory.exists() {
        plan.extra.push((URL_KEY.to_owned(), format!("file://{}", directory.display())));
        if !is_set(plan, keys::QUORATE_TIERED_SEGMENT_MS.name) {
            plan.extra.push((keys::QUORATE_TIERED_SEGMENT_MS.name.to_owned(), SEGMENT_MS.to_owned()));
        }
        plan.bucket = Some(directory);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::settings::Settings;

    #[test]
    fn a_cluster_with_a_bucket_keeps_it_without_the_flag() {
        let dir = tempfile::tempdir().unwrap();
        let has_url = |is_requested| {
            let mut planned = Plan::new(dir.path(), 2, 9092, "raftrs", &Settings::default()).unwrap();
            plan(&mut planned, is_requested).unwrap();
            let line = format!("{URL_KEY}=file://{}/bucket\n", dir.path().display());
            planned.properties_of(&planned.nodes[1]).contains(&line)
        };
        assert_eq!([false, true].map(has_url), [false, true]);
        std::fs::create_dir(dir.path().join("bucket")).unwrap();
        assert!(has_url(false));
    }
}
