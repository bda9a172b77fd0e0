//! A real browser without a window, driven over `WebDriver` (<https://www.w3.org/TR/webdriver2/>).

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pickbox_support::clock;
use serde_json::{Value, json};

use super::{LOOK_AGAIN, PATIENCE};

/// How long the driver may take for one command.
const ANSWER: Duration = Duration::from_mins(1);

/// Flags of a browser that is to ask nobody but the pages of a test.
const FLAGS: [&str; 8] = [
    "--headless=new",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--window-size=1180,900",
];

/// One window. It ends with this value.
#[derive(Debug)]
pub struct Browser {
    driver: Child,
    address: SocketAddr,
    session: String,
}

impl Browser {
    /// Starts one, with further flags. It fails with what to install if there is none.
    #[must_use]
    pub fn start(flags: &[&str]) -> Self {
        Self::start_by(Command::new("chromedriver"), flags)
    }

    /// Starts one as another user, which only root can do. `home` is created for it.
    #[must_use]
    pub fn start_as(uid: u32, home: &Path) -> Self {
        std::fs::create_dir(home).expect("a new directory");
        std::os::unix::fs::chown(home, Some(uid), Some(uid)).expect("this is root");
        let mut driver = Command::new("chromedriver");
        driver.uid(uid).gid(uid).current_dir(home).env("HOME", home).env_remove("TMPDIR");
        Self::start_by(driver, &[])
    }

    fn start_by(mut driver: Command, flags: &[&str]) -> Self {
        let mut driver = driver
            .arg("--port=0")
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap_or_else(|error| panic!("chromedriver: {error}; see `make setup`"));
        let said = BufReader::new(driver.stdout.take().expect("its output"));
        // "ChromeDriver was started successfully on port 12345."
        let port = said.lines().find_map(|line| {
            let line = line.expect("a line of chromedriver");
            line.split_once("successfully on port ")?.1.trim_end_matches('.').parse().ok()
        });
        let address =
            SocketAddr::from(([127, 0, 0, 1], port.expect("chromedriver tells its port")));
        let mut browser = Self { driver, address, session: String::new() };
        let mut flags: Vec<&str> = FLAGS.iter().chain(flags).copied().collect();
        if rustix::process::geteuid().is_root() {
            // It does not start otherwise.
            flags.push("--no-sandbox");
        }
        let wanted = json!({ "browserName": "chrome", "pageLoadStrategy": "eager", "goog:chromeOptions": { "args": flags } });
        let made = browser.command(
            "POST",
            "/session",
            &json!({ "capabilities": { "alwaysMatch": wanted } }),
        );
        browser.session = format!("/session/{}", made["sessionId"].as_str().expect("a session"));
        browser
    }

    /// Opens a page and waits until it is loaded.
    pub fn open(&self, url: &str) {
        self.command("POST", &format!("{}/url", self.session), &json!({ "url": url }));
    }

    /// Runs a function body in the page; what it returns, also if that is a promise.
    #[must_use]
    pub fn run(&self, script: &str) -> Value {
        let body = json!({ "script": script, "args": [] });
        self.command("POST", &format!("{}/execute/sync", self.session), &body)
    }

    /// All text that a person sees.
    #[must_use]
    pub fn text(&self) -> String {
        let text = self.run("return document.body ? document.body.innerText : ''");
        text.as_str().unwrap_or_default().to_owned()
    }

    /// Waits until this expression is true in the page.
    pub fn await_that(&self, expression: &str) {
        let end = clock::now() + PATIENCE;
        let script = format!("return Boolean({expression})");
        while self.run(&script) != Value::Bool(true) {
            assert!(clock::now() < end, "not within {PATIENCE:?}: {expression}\n{}", self.text());
            std::thread::sleep(LOOK_AGAIN);
        }
    }

    /// Waits until the page shows this text.
    pub fn await_text(&self, text: &str) {
        self.await_that(&format!("document.body.innerText.includes({})", json!(text)));
    }

    /// Presses keys on the element that has the focus.
    pub fn type_keys(&self, keys: &str) {
        let strokes = |key| ["keyDown", "keyUp"].map(|kind| json!({ "type": kind, "value": key }));
        let strokes: Vec<Value> = keys.chars().flat_map(strokes).collect();
        let body = json!({ "actions": [{ "type": "key", "id": "keys", "actions": strokes }] });
        self.command("POST", &format!("{}/actions", self.session), &body);
    }

    /// Sends a command of Chromium's own protocol.
    pub fn devtools(&self, command: &str, parameters: &Value) {
        let body = json!({ "cmd": command, "params": parameters });
        self.command("POST", &format!("{}/goog/cdp/execute", self.session), &body);
    }

    /// What the browser reported of errors since the last call, a line each.
    #[must_use]
    pub fn errors(&self) -> String {
        let log = self.command(
            "POST",
            &format!("{}/se/log", self.session),
            &json!({ "type": "browser" }),
        );
        let lines = log.as_array().expect("lines").iter();
        let lines: Vec<String> = lines.map(|line| line["message"].to_string()).collect();
        lines.join("\n")
    }

    /// Keeps a picture of the page in the directory `SCREENSHOTS`, if that is set.
    pub fn picture(&self, name: &str) {
        let Some(directory) = std::env::var_os("SCREENSHOTS") else { return };
        let picture = self.command("GET", &format!("{}/screenshot", self.session), &Value::Null);
        let bytes = STANDARD.decode(picture.as_str().expect("base64")).expect("base64");
        std::fs::write(PathBuf::from(directory).join(format!("{name}.png")), bytes)
            .expect("a file");
    }

    /// One command of `WebDriver`, and its value.
    fn command(&self, method: &str, path: &str, body: &Value) -> Value {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let head = format!(
            "{method} {path} HTTP/1.1\r\nHost: {}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
            self.address,
            body.len()
        );
        let mut stream = TcpStream::connect(self.address).expect("chromedriver answers");
        stream.set_read_timeout(Some(ANSWER)).expect("a timeout");
        stream.write_all((head + &body).as_bytes()).expect("chromedriver listens");
        let mut answer = BufReader::new(stream);
        let mut length = 0;
        loop {
            let mut line = String::new();
            answer.read_line(&mut line).expect("a head");
            match line.trim_end().split_once(':') {
                Some((name, value)) if name.eq_ignore_ascii_case("content-length") => {
                    length = value.trim().parse().expect("a length");
                }
                None if line.trim_end().is_empty() => break,
                _ => {}
            }
        }
        let mut bytes = vec![0; length];
        answer.read_exact(&mut bytes).expect("a body");
        let value: Value = serde_json::from_slice(&bytes).expect("JSON");
        assert!(value["value"]["error"].is_null(), "{path}: {value}");
        value["value"].clone()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        if !std::thread::panicking() && !self.session.is_empty() {
            self.command("DELETE", &self.session, &Value::Null);
        }
        // The driver takes a browser that is left along.
        let _ = rustix::process::kill_process(
            rustix::process::Pid::from_child(&self.driver),
            rustix::process::Signal::TERM,
        );
        let _ = self.driver.wait();
    }
}
