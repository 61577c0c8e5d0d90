//! `quorate consensus backup`.

use std::{
    fs::File,
    io::{self, IsTerminal as _, Write},
    os::unix::fs::FileTypeExt as _,
    path::Path,
};

use crate::{
    backup::{self, cluster_id},
    cluster::ClusterClient,
    terminal::{output, plural::plural},
};

pub(super) async fn run(path: &Path, mut cluster: ClusterClient) -> Result<(), String> {
    let is_stdout = matches!(path.to_str(), Some("-" | "/dev/stdout"));
    let is_pipe = is_stdout || path.metadata().is_ok_and(|existing| existing.file_type().is_fifo());
    let name = if is_stdout { "standard output".to_owned() } else { path.display().to_string() };
    // The terminal of `kubectl exec -t` or `docker exec -t` changes the bytes.
    if is_stdout && io::stdout().is_terminal() {
        return Err("standard output is a terminal: redirect it, and run 'exec' without -t".to_owned());
    }
    // A rename would replace the device or the link itself.
    if !is_pipe && path.symlink_metadata().is_ok_and(|existing| !existing.is_file()) {
        return Err(format!("cannot write {name}: it is not a regular file or a pipe"));
    }
    let file = cluster.retry(backup::take).await?;
    let send = |pipe: &mut dyn Write| pipe.write_all(&file.content).and_then(|()| pipe.flush());
    let written = match () {
        () if is_stdout => send(&mut io::stdout()),
        () if is_pipe => File::options().write(true).open(path).and_then(|mut pipe| send(&mut pipe)),
        () => file.store(&cluster.runtime, path),
    };
    written.map_err(|error| format!("cannot write {name}: {error}"))?;
    // The pipe may be standard output under another name.
    let print = if is_pipe { output::write_error } else { output::write_line };
    let image = &file.backup.image;
    print(format_args!(
        "wrote {name}: cluster {}, generation {}, index {}, {}, {}, {} bytes",
        cluster_id(&file.backup),
        image.bootstrap.map_or(0, |bootstrap| bootstrap.generation),
        image.index,
        plural(image.topics.len(), "topic"),
        plural(image.topics.values().map(|topic| topic.partitions.len()).sum::<usize>(), "partition"),
        file.content.len()
    ));
    print(format_args!("The file contains credentials: keep it private."));
    Ok(())
}
