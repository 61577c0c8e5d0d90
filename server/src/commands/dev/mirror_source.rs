//! `quorate dev --mirror`: one source for all nodes, in the data directory.

use std::{
    fs,
    path::{Path, PathBuf},
};

use quorate_client::config::create_private;
use quorate_core::metadata::configs::keys;

use super::plan::Plan;
use crate::node::mirror_sources::{Definition, file_of, parse_servers};

pub(super) const NAME: &str = "source";
const DIR_KEY: &str = keys::QUORATE_MIRROR_SOURCES_DIR.key.name;

/// The argument of `--mirror`.
pub(super) enum Source {
    Servers(String),
    /// It is linked, so that a changed password needs no restart, and the data directory has no copy of it.
    File(PathBuf),
}

/// Configures the nodes for the given source, or for that of an earlier start. Returns the source to write.
pub(super) fn plan(plan: &mut Plan, argument: Option<&str>) -> Result<Option<Source>, String> {
    let has_override = plan.extra.iter().any(|(key, _)| key == DIR_KEY);
    let (servers, source) = match argument {
        Some(_) if has_override => return Err(format!("--mirror sets {DIR_KEY}: remove one of them")),
        Some(argument) => parse(argument).map(|(servers, source)| (servers, Some(source)))?,
        None if has_override || !directory(plan).exists() => return Ok(None),
        // The nodes warn of a file that has become invalid.
        None => {
            let earlier = Definition::read(&file_of(&directory(plan), NAME));
            (earlier.map(|earlier| earlier.bootstrap_servers).unwrap_or_default(), None)
        }
    };
    plan.mirror_source = (!servers.is_empty()).then(|| servers.join(","));
    plan.extra.push((DIR_KEY.to_owned(), directory(plan).display().to_string()));
    Ok(source)
}

pub(super) fn write(plan: &Plan, source: &Source) -> Result<(), String> {
    let dir = directory(plan);
    let (file, new) = (file_of(&dir, NAME), dir.join("source.new"));
    let failed = |error| format!("{}: {error}", file.display());
    fs::create_dir_all(&dir).map_err(failed)?;
    // An interrupted start may have left it.
    drop(fs::remove_file(&new));
    match source {
        Source::Servers(servers) => create_private(&new, format!("bootstrap.servers={servers}\n"))?,
        Source::File(target) if *target == file => return Ok(()),
        Source::File(target) => std::os::unix::fs::symlink(target, &new).map_err(failed)?,
    }
    fs::rename(new, &file).map_err(failed)
}

fn directory(plan: &Plan) -> PathBuf {
    plan.dir.join("sources")
}

fn parse(argument: &str) -> Result<(Vec<String>, Source), String> {
    if let Some(servers) = parse_servers(argument) {
        let source = Source::Servers(servers.join(","));
        return Ok((servers, source));
    }
    let file = fs::canonicalize(Path::new(argument))
        .map_err(|error| format!("--mirror is neither HOST:PORT nor a file that can be read: {error}"))?;
    Ok((Definition::read(&file)?.bootstrap_servers, Source::File(file)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::settings::Settings;

    #[test]
    fn a_source_is_kept_until_another_replaces_it() {
        let dir = tempfile::tempdir().unwrap();
        let start = |argument: Option<&str>| {
            let mut planned = Plan::new(dir.path(), 1, 9092, "raftrs", &Settings::default())?;
            plan(&mut planned, argument)?.map(|source| write(&planned, &source)).transpose()?;
            assert_eq!(
                planned.properties_of(&planned.nodes[0]).contains(DIR_KEY),
                planned.mirror_source.is_some()
            );
            Ok::<_, String>(planned.mirror_source.unwrap_or_default())
        };
        let file = dir.path().join("client.properties");
        fs::write(&file, "bootstrap.servers=f:1").unwrap();
        let starts = [None, Some("a:1, b:2"), None, file.to_str(), None, Some("c:3"), None];
        assert_eq!(
            starts.map(|argument| start(argument).unwrap()),
            ["", "a:1,b:2", "a:1,b:2", "f:1", "f:1", "c:3", "c:3"]
        );
        assert_eq!(fs::read_to_string(&file).unwrap(), "bootstrap.servers=f:1");
        assert!(start(Some("host")).unwrap_err().contains("neither HOST:PORT nor a file"));
    }
}
