//! `pickbox transfers`: lists the contents that are on their way.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::transfers::transfers_table;
use pickbox_admin::{Code, StatusReport};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{show, show_json};
use pickbox_client::ask::fetch_status;
use pickbox_client::{Session, SharedFlags};

/// Show the large files that this host is sending or receiving. Each line has the progress, the rate, the time left
/// and the other hosts.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "transfers")]
pub(crate) struct TransfersArguments {}

pub(crate) fn transfers(shared: &SharedFlags) -> Result<Exit, CliError> {
    let StatusReport { transfers, node_id, version, counters, .. } =
        fetch_status(Session::open(shared, &[])?.target())?;
    if !counters.contains_key("transfers") {
        let text = format!("{node_id} runs version {version}, which does not report its transfers");
        return Err(CliError::Refused { code: Code::Unsupported, text });
    }
    if shared.json {
        show_json(&transfers)?;
    } else if transfers.is_empty() {
        show(format!("{node_id} is not sending or receiving any large file.\n").as_bytes())?;
    } else {
        show(transfers_table(&transfers).as_bytes())?;
    }
    Ok(Exit::Ok)
}
