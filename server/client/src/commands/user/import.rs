//! `quorate user import`: creates users from the SCRAM keys of another cluster.

use std::{collections::BTreeSet, fs::File, io, path::Path};

use serde_json::json;

use crate::{
    Error,
    cluster::ClusterClient,
    terminal::{Output, plural::plural},
    users::{export_file, import::import},
};

pub(super) async fn run(cluster: &mut ClusterClient, file: &Path, replaces: bool) -> Result<Output, Error> {
    let users = if file == Path::new("-") {
        export_file::read(io::stdin()).map_err(|problem| format!("standard input: {problem}"))
    } else {
        let users = File::open(file).map_err(|error| error.to_string()).and_then(export_file::read);
        users.map_err(|problem| format!("{}: {problem}", file.display()))
    }?;
    let kept = import(cluster, &users, replaces).await?;
    let is_kept = BTreeSet::from_iter(kept.iter().map(String::as_str));
    let imported = Vec::from_iter(users.names().filter(|name| !is_kept.contains(name)));
    let lines = kept.iter().map(|user| format!("kept user '{user}', which has other keys here"));
    let advice = if kept.is_empty() { "" } else { "; --replace also imports the kept ones" };
    let summary = format!("imported {}{advice}", plural(imported.len(), "user"));
    Ok(Output::lines(json!({ "imported_users": imported, "kept_users": kept }), lines.chain([summary])))
}
