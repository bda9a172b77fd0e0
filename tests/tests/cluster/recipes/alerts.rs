//! `examples/alerts`.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pickbox_tests::cluster::{Cluster, PATIENCE};
use pickbox_tests::needs::lacks;

use super::host::WebHost;

/// Text that a shell would expand, and that would end a JSON string and a field of a mail.
const SUBJECT: &str =
    "$(echo a) `echo b` \"größer\" \\ 一二三四五六七八九十\rBcc: other@example.org";

/// Answers a waiting request, and returns its JSON.
fn receive(listener: &TcpListener) -> Option<serde_json::Value> {
    let (stream, _) = listener.accept().ok()?;
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut reader = BufReader::new(&stream);
    let lines = reader.by_ref().lines().map(Result::unwrap);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    assert_eq!(head[0], "POST /hooks/SECRET HTTP/1.1");
    let length = head.iter().find_map(|line| line.strip_prefix("Content-Length: ")).unwrap();
    let mut body = vec![0; length.parse().unwrap()];
    reader.read_exact(&mut body).unwrap();
    (&stream).write_all(b"HTTP/1.0 204 No Content\r\n\r\n").unwrap();
    Some(serde_json::from_slice(&body).unwrap())
}

/// The decoded subject and body of each mail.
fn mails(host: &WebHost) -> Vec<(String, String)> {
    let decode = |text: &str| String::from_utf8(STANDARD.decode(text).unwrap()).unwrap();
    let read = |entry: std::io::Result<fs::DirEntry>| {
        let mail = fs::read_to_string(entry.unwrap().path()).unwrap();
        let start = "-i -- ops@example.org\nTo: ops@example.org\nSubject: ";
        let rest = mail.strip_prefix(start).filter(|rest| rest.is_ascii()).expect(&mail);
        let (subject, rest) = rest.split_once("\nAuto-Submitted: ").unwrap();
        let decode_word = |word: &str| match word.strip_prefix("=?UTF-8?B?") {
            Some(encoded) => decode(encoded.strip_suffix("?=").unwrap()),
            None => word.to_owned(),
        };
        let body = rest.split_once("\n\n").unwrap().1.replace('\n', "");
        (subject.split("\n ").map(decode_word).collect(), decode(&body).replace("\r\n", "\n"))
    };
    fs::read_dir(host.path("var/mail")).unwrap().map(read).collect()
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_conflict_is_mailed_and_posted_and_any_text_arrives_intact() {
    if lacks(&["curl", "jq"]) {
        return;
    }
    let cluster = Cluster::start(2);
    let mut host = WebHost::all(&cluster).remove(0);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    host.replace("https://chat.example.org", &format!("http://{}", listener.local_addr().unwrap()));
    // These daemons have no settings in /etc/pickbox.
    host.replace("--all-folders", &format!("--folder {}", cluster.folder(0).display()));
    let _runner = host.start_runner();
    host.follow("alerts", "Mail");
    host.follow("alerts", "Web hook");
    let await_post = |is_wanted: &dyn Fn(&serde_json::Value) -> bool| {
        let mut post = None;
        cluster.await_that("the post arrives", |_| {
            post = receive(&listener).filter(is_wanted);
            post.is_some()
        });
        post.unwrap()
    };

    cluster.make_conflicts(&["plan"], |node, path| cluster.write(node, path, node.to_string()));
    let post = await_post(&|post| post["events"].as_array().unwrap().contains(&"conflict".into()));
    assert_eq!(post["node"], "node1");
    assert_eq!(post["folder"].as_str(), cluster.folder(0).to_str());
    assert!(post["text"].as_str().unwrap().contains("pickbox conflicts"), "{post}");
    cluster.await_that("the conflict is mailed", |_| {
        mails(&host)
            .iter()
            .any(|(subject, body)| subject.contains("conflict") && body.starts_with(subject))
    });

    let text = format!("{SUBJECT}\n.\nthe end\n");
    host.write("var/tmp/text", &text);
    host.run("mail-status ops@example.org < /var/tmp/text");
    assert!(mails(&host).contains(&(SUBJECT.to_owned(), text.clone())), "{:?}", mails(&host));
    std::thread::scope(|scope| {
        scope.spawn(|| host.run("post-status /etc/pickbox-webhook.conf < /var/tmp/text"));
        await_post(&|post| post["text"] == text);
    });

    drop(listener);
    host.follow("alerts", "Removing the mail");
    host.follow("alerts", "Removing the web hook");
    host.assert_no_recipe();
    assert!(!host.path("etc/pickbox-webhook.conf").exists());
}
