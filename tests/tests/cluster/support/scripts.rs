//! Runs shell scripts as an admin types them.

use std::path::Path;
use std::process::{Command, Output};

use pickbox_tests::cluster::{Cluster, tool_program};

/// Runs a script in a directory. In it, `pickbox` asks this node.
pub(crate) fn script(cluster: &Cluster, node: usize, directory: &Path, text: &str) -> Output {
    let function = r#"pickbox() { "$TOOL" "$@" --addr "$ADDRESS"; }; umask 022"#;
    let mut bash = Command::new("bash");
    bash.args(["-euo", "pipefail", "-c", &format!("{function}\n{text}")]).current_dir(directory);
    bash.env("TOOL", tool_program())
        .env("ADDRESS", cluster.daemon(node).admin_address().to_string());
    bash.output().unwrap()
}

/// The output of a script that runs beside the folders.
#[track_caller]
pub(crate) fn run(cluster: &Cluster, node: usize, text: &str) -> String {
    let output = script(cluster, node, cluster.root(), text);
    assert!(output.status.success(), "{text}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Changes the folder of a node, and returns the moment after that as `@INDEX`.
#[track_caller]
pub(crate) fn change(cluster: &Cluster, node: usize, text: &str) -> String {
    let output = script(cluster, node, cluster.folder(node), text);
    assert!(output.status.success(), "{text}: {output:?}");
    cluster.await_flushed();
    format!("@{}", cluster.status(node).unwrap().applied_index)
}
