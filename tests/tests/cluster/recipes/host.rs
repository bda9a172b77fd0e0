//! A directory that stands for a web host. The commands and files of a recipe run there with only their paths and
//! ports replaced, and with the programs of `stand-ins` first in `PATH`.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use pickbox_tests::cluster::{Cluster, PATIENCE, free, tool_program};
use pickbox_tests::needs::find;
use pickbox_tests::sources;

use crate::conflicts::web_server::WebProcess;

/// The quiet time of all hooks.
pub(super) const QUIET: Duration = Duration::from_millis(100);
/// The worker processes of nginx.
pub(super) const WORKERS: usize = 2;
/// The directories that the packages would have made.
const DIRECTORIES: [&str; 14] = [
    "etc/cron.d",
    "etc/nginx/conf.d",
    "etc/nginx/sites-available",
    "etc/nginx/sites-enabled",
    "etc/nginx/snippets",
    "etc/ssl",
    "hooks",
    "run/php",
    "usr/local/bin",
    "var/log/nginx",
    "var/mail",
    "var/records",
    "var/tmp",
    "var/www",
];
/// The files of Debian's nginx that sites include.
const NGINX_FILES: [&str; 5] =
    ["mime.types", "fastcgi.conf", "fastcgi_params", "proxy_params", "snippets/fastcgi-php.conf"];
/// The lines of Debian's `nginx.conf` that matter here.
const NGINX_CONF: &str = "user www-data;
worker_processes auto;
pid /run/nginx.pid;
error_log /var/log/nginx/error.log;
include /etc/nginx/modules-enabled/*.conf;
events {}
http {
    sendfile on;
    include /etc/nginx/mime.types;
    default_type application/octet-stream;
    access_log /var/log/nginx/access.log;
    include /etc/nginx/conf.d/*.conf;
    include /etc/nginx/sites-enabled/*;
}
";
/// nginx runs in the top directory of its host. So with this in front, one path in a replicated file names another
/// file on each host, as it does on real hosts.
const OWN_TOP: &str = "/proc/self/cwd";

/// The host of one node.
pub(super) struct WebHost {
    top: PathBuf,
    /// Stands for port 80.
    pub(super) http_port: u16,
    /// Texts of the recipes, and what stands for them here.
    replacements: Vec<(String, String)>,
}

/// A `pickbox hook serve`. Dropping it kills it with SIGKILL.
pub(super) struct KilledOnDrop(Child);

impl Drop for KilledOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl WebHost {
    /// One for each node.
    pub(super) fn all(cluster: &Cluster) -> Vec<Self> {
        (0..cluster.count()).map(|node| Self::new(cluster, node)).collect()
    }

    fn new(cluster: &Cluster, node: usize) -> Self {
        let top = cluster.root().join(format!("host{}", node + 1));
        let mut host = Self { top, http_port: free(), replacements: Vec::new() };
        host.replace("/srv/shared", cluster.folder(node).to_str().unwrap());
        host.replace("/usr/bin/pickbox", tool_program().to_str().unwrap());
        host.replace("127.0.0.1:80/", &format!("127.0.0.1:{}/", host.http_port));
        host.replace("listen 80;", &format!("include {OWN_TOP}/listen.conf;"));
        host.replace("worker_processes auto", &format!("worker_processes {WORKERS}"));
        host.replace("hook add ", &format!("hook add --quiet-time {}ms ", QUIET.as_millis()));
        if !rustix::process::geteuid().is_root() {
            host.replace("-o www-data -g www-data", "");
            host.replace("--chown=:www-data", "");
        }
        host.install_packages();
        host
    }

    fn install_packages(&self) {
        for directory in DIRECTORIES {
            fs::create_dir_all(self.path(directory)).unwrap();
        }
        let stand_ins = fs::read_dir(sources::root().join("tests/tests/cluster/recipes/stand-ins"));
        for program in stand_ins.unwrap().map(|entry| entry.unwrap().path()).chain([tool_program()])
        {
            symlink(&program, self.path("usr/local/bin").join(program.file_name().unwrap()))
                .unwrap();
        }
        // Some recipes run without nginx.
        if find("nginx").is_some() {
            for name in NGINX_FILES {
                fs::copy(Path::new("/etc/nginx").join(name), self.path("etc/nginx").join(name))
                    .unwrap();
            }
        }
        self.write("etc/nginx/nginx.conf", &self.for_nginx(NGINX_CONF));
        let kinds = ["client_body", "fastcgi", "proxy", "uwsgi", "scgi"];
        let temporary = kinds.map(|kind| format!("{kind}_temp_path {OWN_TOP}/var/tmp/nginx;\n"));
        self.write("etc/nginx/conf.d/temporary.conf", &temporary.concat());
        self.write("listen.conf", &format!("listen 127.0.0.1:{};\n", self.http_port));
    }

    /// Lets `new` stand for `old` in all recipes.
    pub(super) fn replace(&mut self, old: &str, new: &str) {
        self.replacements.push((old.to_owned(), new.to_owned()));
    }

    /// A part of nginx's configuration, in a form that is right on every host.
    pub(super) fn for_nginx(&self, text: &str) -> String {
        self.relocate(text, OWN_TOP)
    }

    /// Makes the replacements, and moves the system's directories below `top`.
    fn relocate(&self, text: &str, top: &str) -> String {
        let moved = ["/etc/", "/run/", "/usr/local/", "/var/"];
        let moved = moved.map(|directory| (directory.to_owned(), format!("{top}{directory}")));
        let (mut done, mut rest) = (String::new(), text);
        loop {
            let all = self.replacements.iter().chain(&moved);
            let found = all.filter_map(|(old, new)| Some((rest.find(old)?, old.len(), new)));
            let Some((at, length, new)) = found.min() else { return done + rest };
            done.extend([&rest[..at], new.as_str()]);
            rest = &rest[at + length..];
        }
    }

    /// A path on this host, given without its first slash.
    pub(super) fn path(&self, path: &str) -> PathBuf {
        self.top.join(path)
    }

    /// Writes a file on this host, and the directories above it.
    pub(super) fn write(&self, path: &str, content: &str) {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), content).unwrap();
    }

    /// A program with this host's environment.
    pub(super) fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new(program);
        let programs = format!("{}:/usr/bin:/bin", self.path("usr/local/bin").display());
        command.env_clear().env("PATH", programs).env("PICKBOX_HOOKS", self.path("hooks"));
        command.current_dir(&self.top).stdin(Stdio::null());
        command
    }

    /// Runs commands as they would be typed on a real host. Returns what they print, as an error if one fails.
    /// A block of a recipe is one command, so it stops by itself as it would in a terminal.
    pub(super) fn try_run(&self, commands: &str) -> Result<String, String> {
        let commands = self.relocate(commands, self.top.to_str().unwrap());
        assert!(!commands.contains("https://chat"), "a test must stay on this machine: {commands}");
        let output = self.command("bash").args(["-euc", &commands]).output().unwrap();
        let printed =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(printed) } else { Err(printed) }
    }

    /// The same for commands that must succeed.
    #[track_caller]
    pub(super) fn run(&self, commands: &str) {
        if let Err(printed) = self.try_run(commands) {
            panic!("{commands}\n{printed}\neverything is in {}", self.top.display());
        }
    }

    /// Runs the commands under a heading of a recipe's README, which must succeed.
    #[track_caller]
    pub(super) fn follow(&self, recipe: &str, heading: &str) {
        self.run(&self.commands_of(recipe, heading));
    }

    /// Checks that no hook, copy or installed script is left.
    #[track_caller]
    pub(super) fn assert_no_recipe(&self) {
        let left = self.try_run("find hooks -name '*.toml'; find usr/local/bin etc/cron.d -type f; find etc/nginx etc/ssl var/www -name '.*.trees'");
        assert_eq!(left.as_deref(), Ok(""));
    }

    /// Copies a recipe to this host, and returns the commands under a heading of its README.
    pub(super) fn commands_of(&self, recipe: &str, heading: &str) -> String {
        // Other recipes use scripts of the one for nginx.
        let files = |name| sources::files(&format!("examples/{name}"));
        for path in [recipe, "nginx"].into_iter().flat_map(files) {
            self.write(&path, &self.relocate(&sources::read(&path), self.top.to_str().unwrap()));
            let permissions = sources::root().join(&path).metadata().unwrap().permissions();
            fs::set_permissions(self.path(&path), permissions).unwrap();
        }
        let readme = sources::read(&format!("examples/{recipe}/README.md"));
        let (_, section) = readme.split_once(&format!("\n## {heading}\n")).expect(heading);
        let block = section.split("```").nth(1).and_then(|block| block.strip_prefix("sh\n"));
        let block = block.expect("commands");
        let goes_on = |line: &str| line.ends_with("&&") || line.ends_with('\\');
        assert!(block.lines().rev().skip(1).all(goes_on), "it goes on after a failure:\n{block}");
        format!("cd examples/{recipe}\n{block}")
    }

    /// Starts a service, whose messages go to a log.
    fn start(&self, command: &mut Command, name: &str) -> Child {
        let log = self.path(&format!("var/log/{name}.log"));
        let log = File::options().create(true).append(true).open(log).unwrap();
        command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap()
    }

    /// Starts the runner of the hooks.
    pub(super) fn start_runner(&self) -> KilledOnDrop {
        KilledOnDrop(self.start(self.command("pickbox").args(["hook", "serve"]), "runner"))
    }

    /// Starts nginx as its unit says.
    pub(super) fn start_nginx(&self, cluster: &Cluster) -> WebProcess {
        let mut command = self.command(self.path("usr/local/bin/systemctl"));
        let nginx = WebProcess(self.start(command.args(["run", "nginx"]), "nginx"));
        // Before that, it would miss a reload.
        cluster.await_that("nginx has its workers", |_| self.workers("run/nginx.pid") == WORKERS);
        nginx
    }

    /// Starts PHP, as www-data if the test runs as root.
    pub(super) fn start_php(&self, cluster: &Cluster) -> WebProcess {
        let settings = "[global]\nerror_log = /var/log/php.log\ndaemonize = no\n\
             process_control_timeout = 1s\n[www]\nuser = www-data\ngroup = www-data\n\
             listen = /run/php/php-fpm.sock\nlisten.mode = 0666\npm = static\npm.max_children = 1\n";
        self.write("etc/php.conf", &self.relocate(settings, self.top.to_str().unwrap()));
        let mut command = self.command(find("php-fpm").unwrap());
        command.arg("--fpm-config").arg(self.path("etc/php.conf"));
        let php = WebProcess(self.start(&mut command, "php"));
        // PHP's own pid file would be missing for a moment in each reload.
        self.write("run/php/pid", &php.0.id().to_string());
        cluster.await_that("PHP has its worker", |_| self.workers("run/php/pid") == 1);
        php
    }

    /// The number of children of the process with this pid file.
    pub(super) fn workers(&self, pid_file: &str) -> usize {
        let pid = fs::read_to_string(self.path(pid_file)).unwrap_or_default();
        let output = self.command("pgrep").args(["--parent", pid.trim()]).output().unwrap();
        String::from_utf8_lossy(&output.stdout).lines().count()
    }

    /// Sends a request on a new connection. `head` is its first line without the version, and `rest` are further
    /// fields, the empty line and the body. Returns the status and the body of the answer.
    pub(super) fn request(&self, head: &str, rest: &[u8]) -> io::Result<(u16, Vec<u8>)> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.http_port))?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let head = format!("{head} HTTP/1.0\r\nHost: www.example.org\r\n");
        stream.write_all(&[head.as_bytes(), rest].concat())?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer)?;
        let parts = || {
            let status = str::from_utf8(answer.get(9..12)?).ok()?.parse().ok()?;
            let end = answer.windows(4).position(|bytes| bytes == b"\r\n\r\n")?;
            Some((status, answer[end + 4..].to_vec()))
        };
        parts().ok_or_else(|| io::Error::other(format!("not HTTP: {}", answer.escape_ascii())))
    }

    /// The text at a path. Any other status than 200 is an error.
    pub(super) fn get(&self, path: &str) -> Result<String, String> {
        match self.request(&format!("GET {path}"), b"\r\n") {
            Ok((200, body)) => Ok(String::from_utf8_lossy(&body).into_owned()),
            Ok((status, _)) => Err(format!("status {status}")),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Waits until the front page is this text. Old workers accept connections for a moment after a reload.
    pub(super) fn await_page(&self, cluster: &Cluster, text: &str) {
        let what = format!("{} serves {text}", self.top.display());
        cluster.await_that(&what, |_| self.get("/").as_deref() == Ok(text));
    }
}
