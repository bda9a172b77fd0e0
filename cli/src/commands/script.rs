//! `pickbox script`: a demonstration of a cluster, and its removal.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{say, show, show_json, table};
use pickbox_client::ask::ADDRESS_DEFAULT;
use pickbox_support::clock;
use pickbox_support::terminal::{shell_path, shell_word};
use serde::Serialize;

use crate::commands::cluster::clean::{Consent, stop_and_clean};
use crate::commands::cluster::layout::{Layout, LocalNode};
use crate::commands::cluster::settings::Settings;
use crate::commands::cluster::{Form, bring_up, start};

/// How long a file may take to reach all nodes.
const PATIENCE: Duration = Duration::from_mins(1);
const LOOK_AGAIN: Duration = Duration::from_millis(1);
const NODES: u16 = 3;
const LARGE_BYTES: usize = 20_000_000;

/// Run or remove the demonstration cluster.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "script")]
pub(crate) struct ScriptArguments {
    #[argh(subcommand)]
    script: Script,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum Script {
    Demo(Demo),
    Cleanup(Cleanup),
}

/// Start three daemons on this machine and show files replicating between them. It writes a file in each folder,
/// prints how long the file took to reach all folders, and leaves the cluster running.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "demo-3-nodes")]
struct Demo {
    /// number of daemons (default 3, or all daemons of a larger cluster that exists in the directory)
    #[argh(option, short = 'n', arg_name = "count")]
    nodes: Option<u16>,

    /// directory that holds the folders of the daemons: DIR/node1, DIR/node2 and so on (default data)
    #[argh(option)]
    data_dir: Option<PathBuf>,

    /// print JSON
    #[argh(switch)]
    json: bool,
}

/// Stop the local cluster and delete its folders, after asking. This includes the daemons that `pickbox node start`
/// created in DIR/node1, DIR/node2 and so on.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "cleanup")]
struct Cleanup {
    /// directory that holds the folders of the daemons: DIR/node1, DIR/node2 and so on (default data)
    #[argh(option)]
    data_dir: Option<PathBuf>,

    /// do not ask for confirmation
    #[argh(switch)]
    yes: bool,

    /// print JSON
    #[argh(switch)]
    json: bool,
}

pub(crate) fn run(arguments: &ScriptArguments) -> Result<Exit, CliError> {
    match &arguments.script {
        Script::Demo(Demo { nodes, data_dir, json }) => {
            let said =
                |nodes| Settings { nodes, data_dir: data_dir.clone(), ..Settings::default() };
            let mut layout = Layout::choose(said(*nodes))?;
            // Three nodes of a larger cluster may be no majority, so that is started whole.
            if nodes.is_none() && layout.nodes().len() < NODES.into() {
                layout = Layout::choose(said(Some(NODES)))?;
            }
            demo(&mut layout, Form::from(*json))
        }
        Script::Cleanup(Cleanup { data_dir, yes, json }) => {
            let said = Settings { data_dir: data_dir.clone(), ..Settings::default() };
            stop_and_clean(&Layout::choose(said)?, Consent::from(*yes), Form::from(*json))
        }
    }
}

/// A file of the demonstration, and the time until all nodes had it.
#[derive(Debug, Serialize)]
struct DemoFile {
    file: String,
    bytes: usize,
    everywhere_after_ms: f64,
}

fn demo(layout: &mut Layout, form: Form) -> Result<Exit, CliError> {
    match form {
        Form::People => drop(start(layout, form)?),
        Form::Json => bring_up(layout)?,
    }
    let nodes = layout.nodes();
    let mut shown = Vec::new();
    for node in &nodes {
        let words = format!("written on {}\n", node.name);
        shown.push(spread(
            node,
            &nodes,
            &format!("hello-from-{}.txt", node.name),
            words.as_bytes(),
        )?);
    }
    if let Some(first) = nodes.first() {
        shown.push(spread(first, &nodes, "20-megabytes", &noise(LARGE_BYTES))?);
    }
    match form {
        Form::Json => show_json(&shown)?,
        Form::People => {
            let lines = shown.iter().map(|one| {
                let DemoFile { file, everywhere_after_ms, .. } = one;
                format!("{file}: on all {} nodes after {everywhere_after_ms:.1} ms\n", nodes.len())
            });
            show(lines.collect::<String>().as_bytes())?;
            tell_more(layout, &nodes);
        }
    }
    Ok(Exit::Ok)
}

/// Pseudorandom bytes that differ from run to run.
fn noise(count: usize) -> Vec<u8> {
    let mut state = u64::from(std::process::id()) << 32 | 0x9e37_79b9;
    let mut bytes = Vec::with_capacity(count);
    while bytes.len() < count {
        // Marsaglia's xorshift64.
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend(state.to_le_bytes());
    }
    bytes
}

/// Writes a file on one node and waits until all have it.
fn spread(
    node: &LocalNode,
    nodes: &[LocalNode],
    name: &str,
    content: &[u8],
) -> Result<DemoFile, CliError> {
    let path = node.folder.join(name);
    let begun = clock::now();
    fs::write(&path, content)
        .map_err(CliError::local(format!("Cannot write {}", path.display())))?;
    for other in nodes {
        let there = other.folder.join(name);
        while !has(&there, content) {
            if clock::now() > begun + PATIENCE {
                return Err(CliError::Cluster(format!(
                    "{} did not reach {} within {} seconds. To see why, run: pickbox why --addr {} {}",
                    path.display(),
                    other.name,
                    PATIENCE.as_secs(),
                    shell_word(other.admin.to_string()),
                    shell_path(name)
                )));
            }
            std::thread::sleep(LOOK_AGAIN);
        }
    }
    let took = clock::now().saturating_duration_since(begun);
    Ok(DemoFile {
        file: path.display().to_string(),
        bytes: content.len(),
        everywhere_after_ms: took.as_secs_f64() * 1000.0,
    })
}

fn has(path: &Path, content: &[u8]) -> bool {
    let length = fs::metadata(path).map_or(0, |found| found.len());
    u64::try_from(content.len()).is_ok_and(|wanted| wanted == length)
        && fs::read(path).is_ok_and(|found| found == content)
}

fn tell_more(layout: &Layout, nodes: &[LocalNode]) {
    let (Some(first), Some(last)) = (nodes.first(), nodes.last()) else { return };
    let file = |node: &LocalNode| shell_path(node.folder.join("mine"));
    // The name by which this program was called: it need not be in the search path.
    let called = std::env::args_os().next();
    let pickbox = shell_path(called.unwrap_or_else(|| "pickbox".into()));
    let admin = first.admin.to_string();
    let addr = if admin == ADDRESS_DEFAULT {
        String::new()
    } else {
        format!(" --addr {}", shell_word(&admin))
    };
    let place = layout.flag();
    let rows = [
        (format!("{pickbox} status{addr}"), "# show the state of the cluster"),
        (
            format!("echo STATUS | nc {} {}", first.admin.ip(), first.admin.port()),
            "# the same without the client",
        ),
        (format!("{pickbox} log{addr} hello-from-node1.txt"), "# list the versions of a file"),
        (format!("{pickbox} cluster stop{place}"), "# stop the nodes and keep the files"),
        (
            format!("{pickbox} script cleanup{place}"),
            "# stop the nodes and delete the files, after asking",
        ),
    ];
    let rows = rows.map(|(command, about)| vec![format!("  {command}"), about.to_owned()]);
    say(format_args!(
        "\nThe cluster keeps running. Try:\n  echo hello > {}; sleep 1; cat {}\n{}",
        file(first),
        file(last),
        table(&rows).trim_end()
    ));
}
