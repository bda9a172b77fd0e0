//! The contents of files, as a download or as a diff.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::str::FromStr;

use pickbox_admin::http::Exchange;
use pickbox_base::exit::CliError;
use pickbox_base::text::unified_diff::hunks;
use pickbox_client::NodeClient;
use pickbox_types::content_id::ContentId;
use serde_json::{Value, json};

/// Larger files are not compared, since both texts and their lines are held in the daemon's memory.
const TEXT_BYTES_MAX: u64 = 1 << 20;
/// Nor are files with more lines.
const LINES_MAX: usize = 50_000;

/// A content, written `SHA256-SIZE`.
#[derive(Clone, Copy, Debug)]
pub struct SizedContent {
    id: ContentId,
    size: u64,
}

impl FromStr for SizedContent {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (id, size) = text.split_once('-').ok_or(())?;
        Ok(Self { id: ContentId::parse_hex(id).ok_or(())?, size: size.parse().map_err(drop)? })
    }
}

/// The hunks of a unified diff, or why there are none.
pub(super) fn diff(
    daemon: SocketAddr,
    sides: [Option<SizedContent>; 2],
) -> Result<Value, CliError> {
    let mut node = NodeClient::connect(&daemon.into())?;
    let (mut old, mut new) = (String::new(), String::new());
    for (text, side) in [&mut old, &mut new].into_iter().zip(sides) {
        let Some(SizedContent { id, size }) = side else { continue };
        if size > TEXT_BYTES_MAX {
            return Ok(json!({ "unshown": "large" }));
        }
        let mut bytes = Vec::new();
        node.ask(|client| client.content(size, id, &mut bytes))?;
        *text = match String::from_utf8(bytes).ok().filter(|text| !text.contains('\0')) {
            None => return Ok(json!({ "unshown": "binary" })),
            Some(text) if text.lines().count() > LINES_MAX => {
                return Ok(json!({ "unshown": "large" }));
            }
            Some(text) => text,
        };
    }
    Ok(json!({ "hunks": hunks(&old, &new) }))
}

/// Sends a content to the client.
pub(super) fn download(
    daemon: SocketAddr,
    SizedContent { id, size }: SizedContent,
    exchange: &mut Exchange,
) -> Result<(), CliError> {
    let mut out = OnePieceBehind { exchange, size, last: Vec::new() };
    NodeClient::connect(&daemon.into())?.ask(|client| client.content(size, id, &mut out))?;
    out.exchange.send_download(size, &out.last).map_err(CliError::local("Cannot send the file"))
}

/// Keeps the last piece back until the hash is verified, so that a corrupt download never looks complete.
struct OnePieceBehind<'a> {
    exchange: &'a mut Exchange,
    size: u64,
    last: Vec<u8>,
}

impl Write for OnePieceBehind<'_> {
    fn write(&mut self, piece: &[u8]) -> io::Result<usize> {
        if !self.last.is_empty() {
            self.exchange.send_download(self.size, &self.last)?;
        }
        piece.clone_into(&mut self.last);
        Ok(piece.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
