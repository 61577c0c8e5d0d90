//! Keeps the options of a command with the topics that it names. Pure.

use quorate_metadata::mirror::{MirrorSpec, Wave, matches_any};

/// Precedes the addition of patterns, whose topics begin with the defaults. The mirror's options so far move to a wave of `owners`.
pub(super) fn confine(spec: &mut MirrorSpec, owners: Vec<String>) {
    let (defaults, mut wave) = (MirrorSpec::new(&spec.name), Wave::default());
    wave.topics = owners;
    wave.groups =
        (spec.groups != defaults.groups).then(|| std::mem::replace(&mut spec.groups, defaults.groups).into());
    wave.from_ms = Some(std::mem::take(&mut spec.from_ms)).filter(|time| *time != 0);
    wave.replication_factor =
        Some(std::mem::take(&mut spec.replication_factor)).filter(|factor| *factor != 0);
    wave.is_tiered = std::mem::take(&mut spec.is_tiered).then_some(true);
    spec.waves.insert(0, wave);
    spec.waves.retain(|wave| !wave.is_empty());
}

/// Replaces the patterns of the waves with the `names` that they match, so that later topics do not.
pub(super) fn freeze(spec: &mut MirrorSpec, names: &[String]) {
    for wave in &mut spec.waves {
        wave.topics = names.iter().filter(|name| matches_any(&wave.topics, name)).cloned().collect();
    }
    spec.waves.retain(|wave| !wave.is_empty());
}

/// Sets the options of `given` for its topics, or for the whole mirror if it has none.
pub(super) fn set(spec: &mut MirrorSpec, given: Wave) {
    for wave in spec.waves.iter_mut().filter(|wave| given.topics.is_empty() || wave.topics == given.topics) {
        wave.groups.take_if(|_| given.groups.is_some());
        wave.from_ms.take_if(|_| given.from_ms.is_some());
        wave.replication_factor.take_if(|_| given.replication_factor.is_some());
        wave.is_tiered.take_if(|_| given.is_tiered.is_some());
    }
    if given.topics.is_empty() {
        given.groups.into_iter().for_each(|groups| spec.groups = groups.patterns);
        spec.from_ms = given.from_ms.unwrap_or(spec.from_ms);
        spec.replication_factor = given.replication_factor.unwrap_or(spec.replication_factor);
        spec.is_tiered = given.is_tiered.unwrap_or(spec.is_tiered);
    } else {
        spec.waves.push(given);
    }
    spec.waves.retain(|wave| !wave.is_empty());
}
