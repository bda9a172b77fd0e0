//! Join tokens for several folders: one on each line, with the path of its folder after it.

use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::settings::secret_file;
use pickbox_base::text::output::say;
use pickbox_client::ask::ask_ok;
use pickbox_raft::token::{Token, TokenKind};
use zeroize::Zeroizing;

use super::installed_folder::InstalledFolder;

/// Room for a thousand folders.
const BYTES_MAX: u64 = 1024 * 1024;

/// Sends a request for a token to each folder of which this host is a member, and returns the lines.
///
/// # Errors
/// If a node refuses, or cannot be reached.
pub fn create(request: &str) -> Result<Zeroizing<String>, CliError> {
    let mut lines = Zeroizing::new(String::new());
    for folder in InstalledFolder::in_use()? {
        let top = folder.top().display().to_string();
        if folder.is_mirror() {
            say(format_args!(
                "pickbox: warning: {top} is a mirror. Create its token on a host of the cluster, with --mirror."
            ));
            continue;
        }
        let token = ask_ok(folder.target(), request)
            .inspect_err(|_| say(format_args!("pickbox: cannot create a token for {top}.")));
        lines.extend([Zeroizing::new(token?).as_str(), " ", &top, "\n"]);
    }
    if lines.is_empty() {
        return Err(CliError::Cluster(
            "This host has only mirrors, which cannot create tokens.".to_owned(),
        ));
    }
    Ok(lines)
}

#[derive(Debug)]
struct FolderToken {
    token: Token,
    folder: Option<PathBuf>,
}

/// The tokens that a command was given.
#[derive(Debug, Default)]
pub(crate) struct FolderTokens(Vec<FolderToken>);

impl FolderTokens {
    /// Reads files, of which `-` is standard input.
    pub(crate) fn read(files: &[PathBuf]) -> Result<Self, CliError> {
        let mut tokens = Self::default();
        for file in files {
            let bytes = if file == Path::new("-") {
                from_stdin()
            } else {
                secret_file::read_up_to(file, BYTES_MAX)
            };
            tokens.add(&String::from_utf8_lossy(&Zeroizing::new(bytes?))).map_err(|line| CliError::Usage(format!(
                "Line {line} of --token-file {} is not a whole join token. To get the tokens, run `pickbox token create \
                 --all-folders` on a host of the cluster.", file.display()
            )))?;
        }
        Ok(tokens)
    }

    /// The error is the number of a line, since its text may be a secret.
    fn add(&mut self, text: &str) -> Result<(), usize> {
        let lines = (1_usize..).zip(text.lines().map(str::trim));
        for (number, line) in lines.filter(|(_, line)| !line.is_empty()) {
            let (token, folder) = match line.split_once(char::is_whitespace) {
                Some((token, folder)) => (token, Some(folder.trim().into())),
                None => (line, None),
            };
            self.0.push(FolderToken { token: Token::parse(token).ok_or(number)?, folder });
        }
        if text.trim().is_empty() { Err(1) } else { Ok(()) }
    }

    /// The token for a folder that was saved in this cluster. After a restore the cluster is a new one, and the path
    /// decides. No other token is tried: it would fill the folder, which may be a web root, with the files of another.
    pub(crate) fn find(&self, cluster: &str, folder: &Path) -> Option<&Token> {
        let fit = |it: &&FolderToken| {
            (it.token.cluster.to_string() == cluster, it.folder.as_deref() == Some(folder))
        };
        let usable = || self.0.iter().filter(|it| it.token.kind() != TokenKind::Witness);
        let best = usable().map(|it| fit(&it)).max().filter(|best| *best != (false, false))?;
        let mut fitting = usable().filter(|it| fit(it) == best);
        // Two mirrors of one cluster have different directories, and only the path tells their tokens apart.
        match (fitting.next(), fitting.next()) {
            (Some(only), None) => Some(&only.token),
            _ => None,
        }
    }

    /// The token for the witness of this cluster.
    pub(crate) fn for_witness(&self, cluster: &str) -> Option<&Token> {
        let mut tokens = self.0.iter().map(|it| &it.token);
        tokens.find(|it| it.kind() == TokenKind::Witness && it.cluster.to_string() == cluster)
    }
}

fn from_stdin() -> Result<Vec<u8>, CliError> {
    if io::stdin().is_terminal() {
        say("Paste the join tokens, then press Enter and Ctrl-D:");
    }
    let mut bytes = Vec::new();
    io::stdin()
        .lock()
        .take(BYTES_MAX)
        .read_to_end(&mut bytes)
        .map_err(CliError::local("Cannot read standard input"))?;
    Ok(secret_file::plain(bytes))
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::{ClusterId, Fingerprint};
    use proptest::prelude::*;

    use super::*;

    fn token(cluster: u8) -> Token {
        Token::generate("10.0.0.1:8001".to_owned(), Fingerprint([1; 32]), ClusterId([cluster; 16]))
            .unwrap()
    }

    #[test]
    fn a_token_belongs_to_its_cluster_or_else_to_its_path() {
        let [site, restored, stray, lost] = [1, 2, 3, 4].map(token);
        let mut tokens = FolderTokens::default();
        let text = format!(
            "{} /other\r\n\r\n {}\t/srv/my files \n{}",
            *site.line(),
            *restored.line(),
            *stray.line()
        );
        tokens.add(&text).unwrap();
        let found = |of: &Token, path| {
            tokens.find(&of.cluster.to_string(), Path::new(path)).map(|it| it.cluster)
        };
        assert_eq!(found(&site, "/srv/my files"), Some(site.cluster));
        assert_eq!(found(&lost, "/srv/my files"), Some(restored.cluster));
        assert_eq!(found(&lost, "/var/www"), None);
    }

    #[test]
    fn a_folder_and_a_witness_never_get_the_token_of_the_other() {
        let mut tokens = FolderTokens::default();
        let text = format!("{} /a\n{} /b", *token(1).for_witness().line(), *token(2).line());
        tokens.add(&text).unwrap();
        let [first, second] = [1, 2].map(|it| token(it).cluster.to_string());
        assert!(tokens.find(&first, Path::new("/a")).is_none());
        assert!(tokens.for_witness(&first).is_some());
        assert!(tokens.for_witness(&second).is_none());
    }

    proptest! {
        #[test]
        fn a_line_that_is_no_token_is_named(damage in "[!-~]\\PC{0,40}") {
            let text = format!("{} /a\n{damage}", *token(1).line());
            prop_assert_eq!(FolderTokens::default().add(&text), Err(2));
        }
    }
}
