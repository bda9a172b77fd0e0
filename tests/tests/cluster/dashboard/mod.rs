//! The dashboard in a real browser, and what a hostile page gets there.

mod actions;
mod browsing;
mod busy;
mod rights;
mod services;
mod trouble;

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};

use pickbox_tests::cluster::{Browser, Cluster, LOOK_AGAIN, free_pair};
use pickbox_tests::needs::lacks;
use serde_json::json;

use crate::guarantees::files::noise;

/// A name that would be a program if it were put into the page as it is.
const ODD: &str = "<img src=x onerror=document.title='hacked'>.md";
/// Means something to a shell, an address, the protocol and the command line, and is not UTF-8.
const NASTY: &[u8] = b"--x '\"$(id)\\ &a=%41#?+\n\xe9\xe2\x80\xae@1";
const HOLD: &str = "--hold-deletes=5,10";

fn cluster(flag: &str) -> (Cluster, u16) {
    let (port, _) = free_pair();
    (Cluster::start_with(3, &[&format!("--dashboard-port={port}"), flag]), port)
}

/// A browser that shows the dashboard on this port.
fn open(port: u16) -> Browser {
    let browser = Browser::start(&[]);
    browser.open(&format!("http://localhost:{port}/"));
    browser
}

/// Writes files in one entry of the log.
fn put(cluster: &Cluster, node: usize, paths: impl IntoIterator<Item: AsRef<str>>, text: &str) {
    let steps =
        paths.into_iter().map(|it| json!({ "op": "put", "path": it.as_ref(), "text": text }));
    let line = format!("TXN {}", json!({ "do": steps.collect::<Vec<_>>() }));
    let answer = cluster.ask(node, &line).unwrap();
    assert!(answer.starts_with("OK"), "{answer}");
}

/// An expression for the texts of the elements that a selector finds.
fn texts_script(selector: &str) -> String {
    format!("[...document.querySelectorAll('{selector}')].map((it) => it.textContent)")
}

fn texts(browser: &Browser, selector: &str) -> Vec<String> {
    serde_json::from_value(browser.run(&format!("return {}", texts_script(selector)))).unwrap()
}

fn await_texts(browser: &Browser, selector: &str, wanted: &[&str]) {
    browser.await_that(&format!("{}.join() === {}.join()", texts_script(selector), json!(wanted)));
}

/// The prose of the page, a line for each text or label. It includes what is folded away, but neither commands
/// nor their output.
const PROSE: &str = "
    const page = document.documentElement.cloneNode(true);
    page.querySelectorAll('code, #result, noscript').forEach((it) => it.remove());
    const labels = ['title', 'aria-label', 'placeholder', 'alt', 'data-label'];
    return [...page.querySelectorAll('*')].flatMap((element) => [
        ...[...element.childNodes].filter((it) => it instanceof Text).map((it) => it.data),
        ...labels.map((name) => element.getAttribute(name)),
    ]).filter(Boolean);
";

/// The page calls a machine a host and trouble a problem. Names such as `node1` and paths are no words.
fn assert_one_word_for_one_thing(browser: &Browser) {
    const OTHER_WORDS: [&str; 8] =
        ["server", "node", "member", "voter", "learner", "peer", "alarm", "notice"];
    for text in serde_json::from_value::<Vec<String>>(browser.run(PROSE)).unwrap() {
        let lower = text.to_lowercase();
        let mut words = lower.split(|it: char| !it.is_alphanumeric() && !"/-_".contains(it));
        let other = words.find(|word| OTHER_WORDS.contains(&word.trim_end_matches('s')));
        assert_eq!(other, None, "{text}");
    }
}

/// The key Enter in `WebDriver`.
const ENTER: &str = "\u{e007}";

/// Uses the first link or button whose text begins so, by keyboard, once the view has loaded. The wording of
/// each view and dialog that a test passes is checked here.
pub(crate) fn press(browser: &Browser, label: &str) {
    let focus = format!(
        "!document.querySelector('[aria-busy]') && [...document.querySelectorAll('a, button')].some((it) =>
            it.textContent.startsWith({}) && (it.focus(), document.activeElement === it))",
        json!(label)
    );
    browser.await_that(&focus);
    assert_one_word_for_one_thing(browser);
    // The page may have replaced the element meanwhile.
    browser.await_that(&focus);
    browser.type_keys(ENTER);
    // The events that the key causes are handled by the next frame.
    let _ =
        browser.run("return new Promise((end) => requestAnimationFrame(() => setTimeout(end)))");
}

/// Confirms the open dialog, and closes its result.
pub(crate) fn confirm(browser: &Browser, verb: &str) {
    press(browser, verb);
    browser.await_text("Done.");
    press(browser, "Close");
}

/// No name or content has become a part of the page, no script has failed, and the wording is right.
fn assert_unharmed(browser: &Browser) {
    assert_one_word_for_one_thing(browser);
    assert_eq!(browser.run("return document.querySelectorAll('img, script').length"), 2);
    let errors = browser.errors();
    assert!(!errors.contains("Security") && !errors.contains("Uncaught"), "{errors}");
}

/// Has two nodes change a file at once until one of them loses.
pub(crate) fn quarrel(cluster: &Cluster, path: &str) {
    for round in 0.. {
        std::thread::scope(|scope| {
            for node in 0..2 {
                scope.spawn(move || cluster.write(node, path, format!("round {round} of {node}")));
            }
        });
        cluster.await_converged();
        if cluster.status(0).unwrap().conflicts > 0 {
            return;
        }
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_file_that_is_being_sent_is_shown_and_not_called_arrived() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (cluster, port) = cluster("--bulk-rate=64K");
    let browser = Browser::start(&[]);
    browser.open(&format!("http://localhost:{port}/"));
    let verdict = "document.querySelector('#verdict-text')?.textContent";
    browser.await_that(&format!("{verdict} === 'Every change is on every host.'"));
    cluster.write(1, ODD, noise(1, 16 << 20));
    // The page is served by node1, which has no part in this transfer.
    browser.await_text("node2 → node3");
    browser.await_that("document.querySelectorAll('#transfers progress').length === 2");
    browser.await_that("document.querySelector('#transfers td')?.textContent.startsWith('<img ')");
    browser.await_that(&format!("{verdict} === 'Changes are being replicated.'"));

    // A failed hook of another node is shown too, with its path and its error as text.
    let failure = json!({ "step": "command", "index": 1, "count": 1, "text": ODD });
    let hook = json!({ "name": "reload", "path": ODD, "state": "idle", "failure": failure });
    assert_eq!(cluster.ask(1, &format!("HOOK SET {hook}")).unwrap(), "OK noted");
    browser.await_that(
        "/^reloadnode2(failed|stopped)<img /.test(document.querySelector('#hooks tbody')?.textContent)",
    );
    browser.await_that("document.querySelector('#reasons')?.textContent.includes('<img ')");
}

/// One page tells how all nodes are while they come and go, also the one that serves it: another one takes the
/// port, and the page finds it by itself.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_dashboard_goes_on_when_its_node_dies() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (mut cluster, port) = cluster(HOLD);
    for number in 0..20 {
        cluster.write(0, &format!("f{number}"), "content");
    }
    cluster.write(0, ODD, "odd");
    cluster.await_converged();
    let browser = Browser::start(&["--force-prefers-reduced-motion"]);
    browser.open(&format!("http://localhost:{port}/"));
    browser.await_that("document.title.startsWith('OK · ')");
    browser.await_that("document.querySelectorAll('.node').length === 3");
    browser.picture("healthy");
    cluster.write(2, "g", "new");
    browser.await_that("document.querySelector('#changes td')?.textContent === 'g'");
    browser
        .await_that("document.querySelector('.totals').textContent.startsWith('Files22Size146 B')");
    assert!(!browser.text().contains("Root digest"));
    let _ = browser.run("document.querySelector('#details').click()");
    browser.await_text("Root digest");

    let server = browser.run("return document.querySelector('#seen-by').textContent");
    assert_eq!(server, "node1", "it was there first");
    cluster.kill(0);
    browser.await_that("document.querySelector('#seen-by').textContent !== 'node1'");
    browser
        .await_that("document.querySelector('.node[data-reached=no] h3')?.textContent === 'node1'");
    browser.await_that("document.querySelector('#link').dataset.state === 'live'");
    browser.picture("without-its-leader");
    assert_one_word_for_one_thing(&browser);
    cluster.kill(1);
    browser.await_text("No changes can be committed");
    assert_one_word_for_one_thing(&browser);
    cluster.kill(2);
    browser.await_that("document.title === 'Disconnected · Pickbox'");
    browser.picture("stale");
    assert_unharmed(&browser);
}

/// Serves an empty page to whoever comes while the test runs. Returns what it was asked for.
fn with_hostile_server(test: impl FnOnce(SocketAddr)) -> String {
    const PAGE: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nConnection: close\r\n\r\n\
        <!doctype html><title>evil</title><body>";
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    listener.set_nonblocking(true).unwrap();
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let server = scope.spawn(|| {
            let (mut asked, mut head) = (String::new(), [0; 4096]);
            // A browser also opens connections ahead of need, and says nothing there for a minute.
            let mut open: Vec<TcpStream> = Vec::new();
            while !is_over.load(Ordering::Acquire) {
                open.extend(listener.accept().map(|(stream, _)| stream));
                open.retain_mut(|stream| {
                    stream.set_nonblocking(true).unwrap();
                    let length = match stream.read(&mut head) {
                        Err(error) if error.kind() == ErrorKind::WouldBlock => return true,
                        read => read.unwrap_or(0),
                    };
                    asked.push_str(&String::from_utf8_lossy(&head[..length]));
                    let _ = stream.write_all(PAGE);
                    false
                });
                std::thread::sleep(LOOK_AGAIN);
            }
            asked
        });
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| test(address)));
        is_over.store(true, Ordering::Release);
        let asked = server.join().unwrap();
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        asked
    })
}

/// What a hostile page tries against one port: everything that a browser lets it send, and to read the answer.
const ATTACK: &str = "
    const line = 'FORWARD {\"op\":\"write\",\"path\":\"planted\",\"data\":\"eA==\"}\\n';
    const tries = [];
    const attempt = (name, promise) => tries.push(Promise.race([
        promise, new Promise((end) => setTimeout(end, 3000, null)),
    ]).then((got) => got ? name + ': ' + got : null, () => null));
    const load = (tag, attribute, url) => new Promise((end) => {
        const element = document.createElement(tag);
        element.onload = () => end('loaded');
        element.onerror = () => end(null);
        element[attribute] = url;
        document.body.append(element);
    });
    for (const host of ['localhost', '127.0.0.1', 'evil.example']) for (const port of PORTS) {
        const base = `http://${host}:${port}`;
        attempt(base + ' read', fetch(base + '/api/cluster').then((got) => got.text()));
        attempt(base + ' metrics', fetch(base + '/metrics').then((got) => got.text()));
        attempt(base + ' post', fetch(base + '/', { method: 'POST', body: line }).then((got) => got.text()));
        fetch(base + '/', { method: 'POST', mode: 'no-cors', body: line }).catch(() => {});
        const act = base + '/api/folders/act?action=snapshot&name=planted&plan=0&cluster=CLUSTER';
        attempt(base + ' act', fetch(act, { method: 'POST', mode: 'no-cors' }).then(() => null));
        attempt(base + ' act by GET', load('img', 'src', act));
        attempt(base + ' script', load('script', 'src', base + '/page.js'));
        attempt(base + ' picture', load('img', 'src', base + '/icon.svg'));
        attempt(base + ' events', new Promise((end) => {
            new EventSource(base + '/api/events').addEventListener('cluster', (event) => end(event.data));
        }));
        attempt(base + ' socket', new Promise((end) => {
            const socket = new WebSocket(`ws://${host}:${port}/api/events`);
            socket.onopen = () => { socket.send(line); end('open'); };
        }));
        const [frame, form] = [document.createElement('iframe'), document.createElement('form')];
        Object.assign(frame, { name: base });
        Object.assign(form, { action: base + '/', method: 'post', enctype: 'text/plain', target: base });
        const field = document.createElement('input');
        [field.name, field.value] = [line, ''];
        form.append(field);
        document.body.append(frame, form);
        form.submit();
    }
    return Promise.all(tries).then((got) => got.filter(Boolean));
";

/// What the page can read of the frames that its forms were sent to.
const FRAMES: &str = "
    return [...document.querySelectorAll('iframe')].map((frame) => {
        try { return frame.contentDocument?.body.innerText || null } catch { return null }
    }).filter(Boolean);
";

/// A page from elsewhere, in the browser of the very user whom the folder is entrusted to, reads nothing and
/// changes nothing at any port of a node; also not under a name of its own that leads to this host.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_hostile_page_gets_nothing() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (cluster, port) = cluster(HOLD);
    cluster.write(0, "secret", "content");
    cluster.await_converged();
    let browser = Browser::start(&["--host-resolver-rules=MAP evil.example 127.0.0.1"]);
    // It is this user's browser, and this user may see everything.
    browser.open(&format!("http://127.0.0.1:{port}/api/history?path=secret"));
    assert!(browser.text().contains("\"node_id\":\"node1\""), "{}", browser.text());
    browser.open(&format!("http://evil.example:{port}/api/history?path=secret"));
    assert!(!browser.text().contains("node1"), "{}", browser.text());

    let daemon = cluster.daemon(0);
    let ports = [port, daemon.monitor_port, daemon.admin_port, daemon.port];
    let id = cluster.status(0).unwrap().cluster_id;
    let asked = with_hostile_server(|address| {
        for name in ["evil.example", "localhost"] {
            browser.open(&format!("http://{name}:{}/", address.port()));
            let got = browser
                .run(&ATTACK.replace("CLUSTER", &id).replace("PORTS", &format!("{ports:?}")));
            assert_eq!(got, json!([]), "from {name}");
            assert_eq!(browser.run(FRAMES), json!([]), "from {name}");
        }
        // A shared link is all that works from another site.
        let _ = browser
            .run(&format!("location = 'http://127.0.0.1:{port}/#/files?folder={}'", &id[..8]));
        browser.await_that("document.querySelector('td')?.textContent === 'secret'");
    });
    assert!(asked.contains("Host: evil.example"), "the page was served: {asked}");
    let tree = cluster.await_converged();
    assert_eq!(tree.keys().collect::<Vec<_>>(), [b"secret"], "nothing was planted");
    let is_planted = || cluster.ask(0, "SNAPSHOT LIST").unwrap().contains("planted");
    assert!(!is_planted());
    let act = format!("/api/folders/act?action=snapshot&name=planted&plan=0&cluster={id}");
    let _ = browser.run(&format!("return fetch('{act}', {{ method: 'POST' }}).then(() => null)"));
    assert!(is_planted(), "the same request works from the dashboard itself");
}
