//! `quorate consensus resume-cleanup`: shows the effects of the end of the pause that follows a loss of metadata, and ends it.

use quorate_metadata::{
    configs::{
        keys::{
            QUORATE_LOG_CLEANUP_PAUSED,
            topic::{RETENTION_BYTES, RETENTION_MS},
        },
        resource_type::BROKER,
    },
    internal_topics::is_internal,
};
use quorate_protocol::{errors::ErrorCode, lost_topics::AdoptTopicsRequest};
use serde_json::{Value, json};

use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, alter_configs, configs_request},
    commands::{Context, adopt, args::ResumeCleanupArgs},
    resource_configs::config_changes,
    terminal::{Output, confirmation::confirm, escape::escaped, plural::plural},
    topics::retention::{self, Cleanup},
};

const SUBJECT: &str = "the pause of the cleanup";

pub(crate) async fn run(args: &ResumeCleanupArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let was_paused = cx.cluster.with_retries(is_paused).await?;
    cx.out.set(
        json!({ "dry_run": args.dry_run, "paused": was_paused, "topics": [], "problem": null, "effects": [] }),
    );
    if !was_paused {
        cx.out.line("Nothing to do: retention and compaction are not paused.");
        return Ok(());
    }
    print_lost_topics(args, cx).await?;
    print_cleanup(cx).await?;
    if args.dry_run {
        cx.out.line("Dry run: nothing was changed.");
        return Ok(());
    }
    if !args.yes {
        confirm()?;
    }
    cx.cluster.with_retries(resume).await?;
    cx.out.print(Output::line(json!({ "paused": false }), "Retention and compaction are resumed."));
    Ok(())
}

async fn is_paused(cluster: &mut ClusterClient) -> Result<bool, AttemptError> {
    let name = QUORATE_LOG_CLEANUP_PAUSED.name;
    // A broker without a controller may have the metadata from before the loss.
    let response = cluster.send_to_controller(&configs_request(BROKER, [""], Some(&[name]))).await?;
    for result in &response.results {
        AttemptError::check(ErrorCode(result.error_code), SUBJECT, result.error_message.as_deref())?;
    }
    let configs = response.results.iter().flat_map(|result| &result.configs);
    let mut values =
        configs.filter(|config| &*config.name == name).filter_map(|config| config.value.as_deref());
    Ok(values.any(|value| value.trim().eq_ignore_ascii_case("true")))
}

async fn print_lost_topics(args: &ResumeCleanupArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let mut request = AdoptTopicsRequest::default();
    request.dry_run = true;
    let lost = adopt::send(cx.cluster, &request).await?;
    let topics = Vec::from_iter(lost.topics.iter().map(adopt::topic_json));
    cx.out.set(json!({ "topics": topics, "problem": lost.missing_brokers }));
    if let Some(missing) = &lost.missing_brokers {
        outputln!("Lost topics may have logs that are not listed here: {}.", escaped(missing.clone()));
    }
    if lost.topics.is_empty() {
        outputln!("No topic is left to adopt.");
        return Ok(());
    }
    outputln!(
        "The logs of lost topics stay, but their groups lose their offsets. Adopt them first: quorate topic adopt --all{}",
        args.cluster.flags()
    );
    adopt::lines(&lost.topics, "can adopt").for_each(|line| outputln!("{line}"));
    Ok(())
}

async fn print_cleanup(cx: &mut Context<'_>) -> Result<(), Error> {
    let mut topics = cx.cluster.with_retries(async |cluster| cluster.topics(None, false).await).await?;
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let (sizes, mut is_affected) = (cx.cluster.with_retries(retention::sizes).await?, false);
    for topic in topics.iter().filter(|topic| !is_internal(&topic.name)) {
        // Each attempt has the current leaders.
        let cleanup = cx.cluster.with_retries(async |cluster| {
            let topic = cluster.topic(&topic.name, false).await?;
            retention::estimate(cluster, &topic, &sizes).await
        });
        let cleanup = cleanup.await;
        let effects =
            cleanup.as_ref().map_or_else(|error| vec![format!("the effect is unknown: {error}")], describe);
        if !effects.is_empty() {
            cx.out.push("effects", effect_json(&topic.name, &cleanup));
            is_affected = true;
            outputln!("{}", escaped(format!("{}: {}", topic.name, effects.join("; "))));
        }
    }
    if !is_affected {
        outputln!("Retention deletes no records at once, and no topic is compacted.");
    }
    Ok(())
}

fn effect_json(topic: &str, cleanup: &Result<Cleanup, Error>) -> Value {
    let known = cleanup.as_ref().ok();
    let (retention_ms, records) = known.and_then(|cleanup| cleanup.by_time).unzip();
    let (retention_bytes, bytes) = known.and_then(|cleanup| cleanup.by_size).unzip();
    json!({
        "topic": topic,
        "compacted": known.map(|cleanup| cleanup.is_compacted),
        "retention_ms": retention_ms,
        "expired_record_count": records,
        "retention_bytes": retention_bytes,
        "excess_bytes": bytes,
        "leaderless_partition_count": known.map(|cleanup| cleanup.without_leader),
        "error": cleanup.as_ref().err().map(|error| &error.message),
    })
}

fn describe(cleanup: &Cleanup) -> Vec<String> {
    let Cleanup { is_compacted, by_time, by_size, without_leader } = *cleanup;
    let deletes = |key, noun, (limit, count)| format!("{key}={limit} deletes up to {}", plural(count, noun));
    let leaderless = plural(without_leader, "partition");
    let effects = [
        by_time.map(|excess| deletes(RETENTION_MS.name, "record", excess)),
        by_size.map(|excess| deletes(RETENTION_BYTES.name, "byte", excess)),
        (without_leader > 0).then(|| format!("retention applies to {leaderless} without a leader")),
        is_compacted.then(|| "compaction keeps only the last record of each key".to_owned()),
    ];
    effects.into_iter().flatten().collect()
}

async fn resume(cluster: &mut ClusterClient) -> Result<(), AttemptError> {
    let resource = config_changes(BROKER, "", &[(QUORATE_LOG_CLEANUP_PAUSED.name, None)]);
    alter_configs(cluster, vec![resource], |_| SUBJECT.to_owned()).await
}
