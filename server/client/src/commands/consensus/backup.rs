//! `quorate consensus backup`.

use std::{
    fs::File,
    io::{self, IsTerminal as _, Write},
    os::unix::fs::{FileTypeExt as _, MetadataExt as _},
    path::Path,
};

use serde_json::json;

use crate::{
    Error,
    backup::{self, cluster_id},
    commands::Context,
    terminal::{json, output, plural::plural},
};

pub(super) async fn run(path: &Path, cx: &mut Context<'_>) -> Result<(), Error> {
    let is_stdout = matches!(path.to_str(), Some("-" | "/dev/stdout"));
    let is_pipe = is_stdout || path.metadata().is_ok_and(|existing| existing.file_type().is_fifo());
    let name = if is_stdout { "standard output".to_owned() } else { path.display().to_string() };
    if json::is_on() && (is_stdout || is_same_file(path, Path::new("/dev/stdout"))) {
        return Err("the backup and --json cannot share standard output: name a file".into());
    }
    // The terminal of `kubectl exec -t` or `docker exec -t` changes the bytes.
    if is_stdout && io::stdout().is_terminal() {
        return Err("standard output is a terminal: redirect it, and run 'exec' without -t".into());
    }
    // A rename would replace the device or the link itself.
    if !is_pipe && path.symlink_metadata().is_ok_and(|existing| !existing.is_file()) {
        return Err(format!("cannot write {name}: it is not a regular file or a pipe").into());
    }
    let file = cx.cluster.with_retries(backup::take).await?;
    let send = |pipe: &mut dyn Write| pipe.write_all(&file.content).and_then(|()| pipe.flush());
    let written = match () {
        () if is_stdout => send(&mut io::stdout()),
        () if is_pipe => File::options().write(true).open(path).and_then(|mut pipe| send(&mut pipe)),
        () => file.store(&cx.cluster.runtime, path),
    };
    written.map_err(|error| format!("cannot write {name}: {error}"))?;
    let (image, cluster_id, size) = (&file.backup.image, cluster_id(&file.backup), file.content.len());
    let generation = image.bootstrap.map_or(0, |bootstrap| bootstrap.generation);
    let partitions: usize = image.topics.values().map(|topic| topic.partitions.len()).sum();
    let content = json!({
        "cluster_id": cluster_id,
        "generation": generation,
        "index": image.index.0,
        "topic_count": image.topics.len(),
        "partition_count": partitions,
        "broker_count": image.brokers.len(),
    });
    cx.out.set(json!({ "file": name, "size_bytes": size, "backup": content }));
    // The pipe may be standard output under another name.
    let print = if is_pipe { output::write_error } else { output::write_line };
    print(format_args!(
        "wrote {name}: cluster {cluster_id}, generation {generation}, index {}, {}, {}, {size} bytes",
        image.index,
        plural(image.topics.len(), "topic"),
        plural(partitions, "partition"),
    ));
    print(format_args!("The file contains credentials: keep it private."));
    Ok(())
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    let [one, other] = [one, other].map(|path| path.metadata().ok().map(|file| (file.dev(), file.ino())));
    one.is_some() && one == other
}
