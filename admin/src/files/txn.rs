//! `TXN {json}`: changes to many paths, all or none of them.
//!
//! ```text
//! {"if":[{"path":"a","version":12},{"path":"b","version":null}],
//!  "do":[{"op":"put","path":"a","text":"new\n"},{"op":"put","path":"b","data":"AAE="},
//!        {"op":"mkdir","path":"d"},{"op":"rename","path":"c","to":"d/c"},{"op":"delete","path":"e"}],
//!  "tokens":[7]}
//! ```
//!
//! `{"op":"restore","path":"a","version":7}` brings back what `a` had by entry 7, with its mode and time, from
//! any node that has the bytes; `"from":"b"` if it was at another path then.
//!
//! The steps `set`, `attributes`, `expect`, `time` and `job` are for `pickbox restore` and `pickbox undo`; see
//! `docs/internals/protocol.md`.
//!
//! All of `if` is checked before the first step; `null` means that nothing is there. The content of a file is
//! `text`, or `data` in base64, at most 1 MiB in all. `"mode":"640"` is for new files. `if` and `tokens` are
//! optional. Unknown fields are refused, so that a misspelt `if` does not go unchecked.

use base64::Engine;
use pickbox_raft_core::ids::Index;
use pickbox_types::files::{Check, Expect, Source, Step, TRANSACTION_BYTES_MAX, Transaction};
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;
use pickbox_types::restoring::{FileData, JobMark, StateHash};
use pickbox_types::time::Time;
use serde::{Deserialize, Serialize};

use super::past::{AttributesReport, StateReport};
use super::{TOKENS_MAX, parse_mode};
use crate::protocol::forward::BASE64;
use crate::protocol::holds::ReportedPath;
use crate::protocol::refusal::{Code, Refusal, bad};
use crate::text::path_text;

/// The fields of the JSON.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct TransactionFields {
    #[serde(default, rename = "if", skip_serializing_if = "Vec::is_empty")]
    checks: Vec<CheckFields>,
    #[serde(rename = "do")]
    steps: Vec<StepFields>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    tokens: Vec<u64>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct CheckFields {
    #[serde(with = "path_text::json")]
    path: RelPath,
    /// Required, though it may be null.
    #[serde(deserialize_with = "Option::deserialize")]
    version: Option<u64>,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "lowercase", deny_unknown_fields)]
enum StepFields {
    Put {
        #[serde(with = "path_text::json")]
        path: RelPath,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        text: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        data: Option<String>,
        /// Octal digits.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        mode: Option<String>,
    },
    Restore {
        #[serde(with = "path_text::json")]
        path: RelPath,
        version: u64,
        /// The path at that time, if it was another one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        from: Option<ReportedPath>,
    },
    Mkdir {
        #[serde(with = "path_text::json")]
        path: RelPath,
    },
    Delete {
        #[serde(with = "path_text::json")]
        path: RelPath,
    },
    Rename {
        #[serde(with = "path_text::json")]
        path: RelPath,
        #[serde(with = "path_text::json")]
        to: RelPath,
    },
    Set {
        #[serde(with = "path_text::json")]
        path: RelPath,
        state: Box<StateReport>,
    },
    Attributes {
        #[serde(with = "path_text::json")]
        path: RelPath,
        attributes: AttributesReport,
    },
    Expect {
        #[serde(with = "path_text::json")]
        path: RelPath,
        /// Hex digits. Required, though it may be null.
        #[serde(deserialize_with = "Option::deserialize")]
        hash: Option<String>,
    },
    Job {
        job: JobMark,
    },
    Time {
        #[serde(with = "path_text::json")]
        path: RelPath,
        mtime: i64,
        #[serde(default)]
        mtime_ns: u32,
    },
}

/// Parses a transaction.
///
/// # Errors
/// When it is malformed or too large.
pub fn parse(json: &[u8]) -> Result<Transaction, Refusal> {
    let fields: TransactionFields =
        serde_json::from_slice(json).map_err(|error| bad(format!("TXN: {error}")))?;
    if fields.steps.is_empty() {
        return Err(bad("TXN: the list \"do\" is empty"));
    }
    if fields.tokens.len() > TOKENS_MAX {
        return Err(bad(format!("TXN: more than {TOKENS_MAX} tokens")));
    }
    let steps = fields.steps.into_iter().map(step).collect::<Result<Vec<Step>, Refusal>>()?;
    if steps.iter().map(content_bytes).sum::<usize>() > TRANSACTION_BYTES_MAX {
        let text = format!(
            "the contents exceed {TRANSACTION_BYTES_MAX} bytes in total: \
             `pickbox put` large files one by one"
        );
        return Err(Refusal::new(Code::TooLarge, text));
    }
    let check = |CheckFields { path, version }| {
        let expect = version.map_or(Expect::Absent, |index| Expect::Version(Index::new(index)));
        not_root(path).map(|path| Check { path, expect })
    };
    Ok(Transaction {
        checks: fields.checks.into_iter().map(check).collect::<Result<_, _>>()?,
        steps,
        tokens: fields.tokens.into_iter().map(Index::new).collect(),
    })
}

fn step(fields: StepFields) -> Result<Step, Refusal> {
    Ok(match fields {
        StepFields::Put { path, text, data, mode } => {
            let mode = mode.map(|mode| {
                let bits = parse_mode(mode.as_bytes());
                bits.ok_or_else(|| {
                    bad("put: mode must be a string of octal permissions such as \"640\"")
                })
            });
            let bytes = match (text, data) {
                (Some(text), None) => text.into_bytes(),
                (None, Some(data)) => BASE64
                    .decode(data)
                    .map_err(|error| bad(format!("data is not valid base64: {error}")))?,
                _ => {
                    return Err(bad(
                        "put: give exactly one of text and data, even for an empty file",
                    ));
                }
            };
            let content = Source::Bytes(bytes).with_mode(mode.transpose()?);
            Step::Put { path: not_root(path)?, content }
        }
        StepFields::Restore { path, version, from } => {
            let path = not_root(path)?;
            let from = from.map_or_else(|| Ok(path.clone()), |from| not_root(from.0))?;
            Step::Put { path, content: Source::Version(from, Index::new(version)) }
        }
        StepFields::Mkdir { path } => Step::MakeDirectory(not_root(path)?),
        StepFields::Delete { path } => Step::Remove(not_root(path)?),
        StepFields::Rename { path, to } => Step::Rename(not_root(path)?, not_root(to)?),
        StepFields::Set { path, state } => {
            let data =
                state.data().ok_or_else(|| bad("set: state is not an entry as TREE gives it"))?;
            let data = Box::new(FileData::new(data.body, data.attributes));
            Step::Put { path: not_root(path)?, content: Source::Past(data) }
        }
        StepFields::Attributes { path, attributes } => {
            let invalid = || bad("attributes: a field is not as TREE gives it");
            Step::Attributes(not_root(path)?, attributes.attributes().ok_or_else(invalid)?)
        }
        StepFields::Expect { path, hash } => {
            let hash = hash.map(|hex| u64::from_str_radix(&hex, 16).map(StateHash)).transpose();
            Step::Expect(
                not_root(path)?,
                hash.map_err(|_| bad("expect: hash must be 16 hex digits, or null"))?,
            )
        }
        StepFields::Job { job } => Step::Job(job),
        StepFields::Time { path, mtime, mtime_ns } => {
            Step::DirectoryTime(not_root(path)?, Time { secs: mtime, nanos: mtime_ns })
        }
    })
}

fn not_root(path: RelPath) -> Result<RelPath, Refusal> {
    if path.is_root() { Err(bad("path: must not be empty")) } else { Ok(path) }
}

fn content_bytes(step: &Step) -> usize {
    match step {
        Step::Put { content: Source::Past(data), .. } => {
            let target = if let Body::Symlink { target } = &data.body { target.len() } else { 0 };
            target + data.attributes.bytes()
        }
        Step::Attributes(_, attributes) => attributes.bytes(),
        Step::Put { content, .. } => {
            let from = content.version().map_or(0, |(path, _)| path.as_bytes().len());
            content.bytes().len() + from
        }
        _ => 0,
    }
}

/// Memory that a transaction needs while it waits, besides its own size.
pub(crate) fn held_bytes(transaction: &Transaction) -> usize {
    let step = |step: &Step| match step {
        Step::Rename(from, to) => from.as_bytes().len() + to.as_bytes().len(),
        _ => step.target().as_bytes().len() + content_bytes(step),
    };
    let check = |check: &Check| check.path.as_bytes().len();
    transaction.steps.iter().map(step).sum::<usize>()
        + transaction.checks.iter().map(check).sum::<usize>()
}

/// The JSON of a transaction. A step with a draft is left out, since no request line can have one.
pub(super) fn to_json(transaction: &Transaction) -> String {
    let steps = transaction.steps.iter().filter_map(step_fields).collect();
    let check = |Check { path, expect }: &Check| CheckFields {
        path: path.clone(),
        version: match expect {
            Expect::Absent => None,
            Expect::Version(index) => Some(index.get()),
        },
    };
    let checks = transaction.checks.iter().map(check).collect();
    let tokens = transaction.tokens.iter().map(|token| token.get()).collect();
    // Strings and numbers are always JSON.
    serde_json::to_string(&TransactionFields { checks, steps, tokens }).unwrap_or_default()
}

fn step_fields(step: &Step) -> Option<StepFields> {
    Some(match step.clone() {
        Step::Put { content, .. } if content.draft().is_some() => return None,
        Step::Put { path, content: Source::Version(from, version) } => StepFields::Restore {
            from: (from != path).then_some(ReportedPath(from)),
            path,
            version: version.get(),
        },
        Step::Put { path, content: Source::Past(data) } => {
            StepFields::Set { path, state: Box::new((*data).into()) }
        }
        Step::Put { path, content } => {
            let mode = match &content {
                Source::New(mode, _) => Some(format!("{mode:03o}")),
                _ => None,
            };
            let (text, data) = match std::str::from_utf8(content.bytes()) {
                Ok(text) => (Some(text.to_owned()), None),
                Err(_) => (None, Some(BASE64.encode(content.bytes()))),
            };
            StepFields::Put { path, text, data, mode }
        }
        Step::MakeDirectory(path) => StepFields::Mkdir { path },
        Step::Remove(path) => StepFields::Delete { path },
        Step::Rename(path, to) => StepFields::Rename { path, to },
        Step::Attributes(path, attributes) => {
            StepFields::Attributes { path, attributes: attributes.into() }
        }
        Step::Expect(path, hash) => {
            StepFields::Expect { path, hash: hash.map(|StateHash(hash)| format!("{hash:016x}")) }
        }
        Step::Job(job) => StepFields::Job { job },
        Step::DirectoryTime(path, Time { secs, nanos }) => {
            StepFields::Time { path, mtime: secs, mtime_ns: nanos }
        }
    })
}
