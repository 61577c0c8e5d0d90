//! `quorate user import`: creates users from the SCRAM keys of another cluster.

use std::{fs::File, io, path::Path};

use crate::{
    cluster::ClusterClient,
    terminal::plural::plural,
    users::{export_file, import::import},
};

pub(super) async fn run(cluster: &mut ClusterClient, file: &Path, replaces: bool) -> Result<(), String> {
    let users = if file == Path::new("-") {
        export_file::read(io::stdin()).map_err(|problem| format!("standard input: {problem}"))
    } else {
        let users = File::open(file).map_err(|error| error.to_string()).and_then(export_file::read);
        users.map_err(|problem| format!("{}: {problem}", file.display()))
    }?;
    let kept = import(cluster, &users, replaces).await?;
    for user in &kept {
        outputln!("kept user '{user}', which has other keys here");
    }
    let imported = plural(users.names().len().saturating_sub(kept.len()), "user");
    outputln!(
        "imported {imported}{}",
        if kept.is_empty() { "" } else { "; --replace also imports the kept ones" }
    );
    Ok(())
}
