//! The plan of the house, read from the sources: which crate may know which, and which file is the
//! daemon's one door to what. Fast, and needs nothing but the checkout.
//!
//! A door is a file (or a directory of them) in which certain words may stand. Tests may use what
//! they need: modules under `#[cfg(test)]`, `tests/` directories and the crate `tests` are not
//! looked at, except for `unsafe`. An exception from a rule has a reason, which is read as part of
//! the design; one that is not needed any more fails the test.

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::fs;

    use pickbox_tests::sources::{
        ROOMS, code, files, is_at, module_dir, production, read, root, sources, test_modules,
        without_comment,
    };

    /// Each crate with those of the house that it may name, from the bottom up. Arrows go down.
    const CRATES: [(&str, &str, &[&str]); 20] = [
        ("store/support", "pickbox-support", &[]),
        ("raft/core", "pickbox-raft-core", &[]),
        ("raft", "pickbox-raft", &["pickbox-raft-core", "pickbox-support"]),
        ("store/types", "pickbox-types", &["pickbox-raft-core", "pickbox-support"]),
        ("store/fs", "pickbox-fs", &["pickbox-support", "pickbox-types"]),
        (
            "store",
            "pickbox-store",
            &[
                "pickbox-fs",
                "pickbox-raft",
                "pickbox-raft-core",
                "pickbox-support",
                "pickbox-types",
            ],
        ),
        ("watch", "pickbox-watch", &["pickbox-fs", "pickbox-support", "pickbox-types"]),
        (
            "admin",
            "pickbox-admin",
            &["pickbox-raft", "pickbox-raft-core", "pickbox-support", "pickbox-types"],
        ),
        ("cli/restore", "pickbox-restore", &["pickbox-raft-core", "pickbox-types"]),
        (
            "cli/checkout",
            "pickbox-checkout",
            &[
                "pickbox-admin",
                "pickbox-fs",
                "pickbox-raft-core",
                "pickbox-store",
                "pickbox-support",
                "pickbox-types",
            ],
        ),
        (
            "cli/base",
            "pickbox-base",
            &[
                "pickbox-admin",
                "pickbox-fs",
                "pickbox-raft",
                "pickbox-restore",
                "pickbox-store",
                "pickbox-support",
                "pickbox-types",
                "pickbox-watch",
            ],
        ),
        (
            "cli/client",
            "pickbox-client",
            &[
                "pickbox-admin",
                "pickbox-base",
                "pickbox-fs",
                "pickbox-raft",
                "pickbox-raft-core",
                "pickbox-restore",
                "pickbox-support",
                "pickbox-types",
            ],
        ),
        (
            "cli/supervisor",
            "pickbox-supervisor",
            &[
                "pickbox-admin",
                "pickbox-base",
                "pickbox-client",
                "pickbox-fs",
                "pickbox-raft",
                "pickbox-raft-core",
                "pickbox-support",
                "pickbox-types",
            ],
        ),
        (
            "cli/daemon",
            "pickbox-daemon",
            &[
                "pickbox-admin",
                "pickbox-base",
                "pickbox-client",
                "pickbox-fs",
                "pickbox-raft",
                "pickbox-raft-core",
                "pickbox-restore",
                "pickbox-store",
                "pickbox-support",
                "pickbox-types",
                "pickbox-watch",
            ],
        ),
        (
            "cli/mirror",
            "pickbox-mirror",
            &[
                "pickbox-admin",
                "pickbox-base",
                "pickbox-checkout",
                "pickbox-client",
                "pickbox-fs",
                "pickbox-raft",
                "pickbox-raft-core",
                "pickbox-support",
                "pickbox-types",
                "pickbox-watch",
            ],
        ),
        (
            "cli/hooks",
            "pickbox-hooks",
            &[
                "pickbox-admin",
                "pickbox-base",
                "pickbox-checkout",
                "pickbox-client",
                "pickbox-fs",
                "pickbox-raft",
                "pickbox-raft-core",
                "pickbox-restore",
                "pickbox-supervisor",
                "pickbox-support",
                "pickbox-types",
            ],
        ),
        (
            "cli/setup",
            "pickbox-setup",
            &[
                "pickbox-admin",
                "pickbox-base",
                "pickbox-client",
                "pickbox-daemon",
                "pickbox-fs",
                "pickbox-hooks",
                "pickbox-mirror",
                "pickbox-raft",
                "pickbox-raft-core",
                "pickbox-store",
                "pickbox-support",
                "pickbox-types",
                "pickbox-watch",
            ],
        ),
        (
            "cli/provision",
            "pickbox-provision",
            &[
                "pickbox-admin",
                "pickbox-base",
                "pickbox-client",
                "pickbox-fs",
                "pickbox-hooks",
                "pickbox-raft",
                "pickbox-raft-core",
                "pickbox-setup",
                "pickbox-supervisor",
                "pickbox-support",
                "pickbox-types",
            ],
        ),
        (
            "cli",
            "pickbox-cli",
            &[
                "pickbox-admin",
                "pickbox-base",
                "pickbox-checkout",
                "pickbox-client",
                "pickbox-daemon",
                "pickbox-fs",
                "pickbox-hooks",
                "pickbox-mirror",
                "pickbox-provision",
                "pickbox-raft",
                "pickbox-raft-core",
                "pickbox-restore",
                "pickbox-setup",
                "pickbox-store",
                "pickbox-supervisor",
                "pickbox-support",
                "pickbox-types",
                "pickbox-watch",
            ],
        ),
        (
            "tests",
            "pickbox-tests",
            &[
                "pickbox-admin",
                "pickbox-base",
                "pickbox-checkout",
                "pickbox-cli",
                "pickbox-client",
                "pickbox-daemon",
                "pickbox-fs",
                "pickbox-raft",
                "pickbox-raft-core",
                "pickbox-restore",
                "pickbox-store",
                "pickbox-supervisor",
                "pickbox-support",
                "pickbox-types",
                "pickbox-watch",
            ],
        ),
    ];

    /// What must never come in, in which form ever: the loops, the threads and the consensus of
    /// Pickbox are its own.
    const BANNED: [&str; 24] = [
        "actix-rt",
        "async-executor",
        "async-global-executor",
        "async-io",
        "async-raft",
        "async-std",
        "embassy-executor",
        "futures-executor",
        "glommio",
        "hotstuff_rs",
        "little_raft",
        "monoio",
        "omnipaxos",
        "openraft",
        "paxos",
        "pollster",
        "raft",
        "raft-engine",
        "raft-proto",
        "riteraft",
        "smol",
        "tikv-raft",
        "tokio",
        "tokio-uring",
    ];

    /// Words that may stand behind one door only.
    struct Door {
        /// What is kept behind it.
        of: &'static str,
        /// Any of these words opens it.
        words: &'static [&'static str],
        /// Where it is looked for.
        within: &'static [&'static str],
        /// Where the words may stand: files, or directories ending with a slash.
        at: &'static [&'static str],
        /// Where else, and why.
        except: &'static [(&'static str, &'static str)],
    }

    /// The code of clients. The doors are the daemon's, which runs for long, in a sandbox and in simulations.
    const CLIENTS: [&str; 15] = [
        "admin/src/client/",
        "admin/src/files/client/",
        "cli/checkout/",
        "cli/client/",
        "cli/hooks/",
        "cli/base/src/files/",
        "cli/base/src/installed/",
        "cli/base/src/host.rs",
        "cli/base/src/systemd.rs",
        "cli/mirror/",
        "cli/setup/",
        "cli/provision/",
        "cli/src/commands/",
        "cli/src/shared/",
        "cli/supervisor/",
    ];

    const FOLDER: &str = "store/fs/src/";
    const DISK: &str = "raft/src/disk/";

    /// Calls that find a file by its name, or change what a name means.
    const BY_NAME: &[&str] = &[
        "std::fs::{",
        "std::fs;",
        "fs::read",
        "fs::write",
        "fs::create_dir",
        "fs::remove",
        "fs::rename",
        "fs::copy",
        "fs::hard_link",
        "fs::metadata",
        "fs::symlink",
        "fs::canonicalize",
        "fs::set_permissions",
        "File::open",
        "File::create",
        "File::options",
        "OpenOptions",
        "DirBuilder",
        "WalkDir",
        ".exists()",
        ".is_dir()",
        ".is_file()",
        ".metadata()",
        ".symlink_metadata()",
        ".read_dir()",
        ".canonicalize()",
    ];

    const DOORS: [Door; 18] = [
        Door {
            of: "files by name: users' in the folder, ours beside it",
            words: BY_NAME,
            within: &["raft", "store/types", "store", "watch", "admin"],
            at: &[FOLDER, DISK],
            except: &[
                (
                    "watch/src/limits.rs",
                    "reads the kernel's limits below /proc/sys, no file of anybody",
                ),
                (
                    "raft/src/credentials/table.rs",
                    "reads the kernel's table of sockets below /proc/net, no file of anybody",
                ),
                (
                    "store/src/index.rs",
                    "opens the index in the state directory for redb, which locks it",
                ),
            ],
        },
        Door {
            of: "files by name in cli",
            words: BY_NAME,
            within: &["cli", "cli/daemon", "cli/base"],
            at: &[],
            except: &[
                (
                    "cli/base/src/settings/config/file.rs",
                    "reads the configuration that the command line names",
                ),
                (
                    "cli/daemon/src/state_guard.rs",
                    "checks what the paths of our own directories lead to",
                ),
                (
                    "cli/daemon/src/opening.rs",
                    "makes the folder and the state directory at the first start: there is nothing \
                     yet that a door could be opened on",
                ),
                (
                    "cli/daemon/src/process_usage.rs",
                    "reads what the kernel tells of this process below /proc, no file of anybody",
                ),
                (
                    "cli/base/src/settings/secret_file.rs",
                    "reads or makes a secret that the command line names",
                ),
                (
                    "cli/base/src/private_directory.rs",
                    "makes the work directory, and checks that it is no link",
                ),
                ("cli/base/src/logging.rs", "the metadata of a log record, not of a file"),
                ("cli/daemon/src/accounts/groups.rs", "reads the groups of processes below /proc"),
            ],
        },
        Door {
            of: "system calls on files",
            words: &["rustix::fs"],
            within: &ROOMS,
            at: &[FOLDER, DISK],
            except: &[
                ("cli/daemon/src/kernel.rs", "tests whether the kernel has openat2; reads no file"),
                ("cli/daemon/src/sandbox.rs", "the type of a umask"),
                ("watch/src/source.rs", "takes an inotify watch off, by its number"),
                (
                    "admin/src/server/socket_file.rs",
                    "makes and removes the admin socket, no file of anybody",
                ),
            ],
        },
        Door {
            of: "devices, pipes and sockets in a directory: nobody makes any",
            words: &["mknodat", "mknod", "mkfifoat", "mkfifo"],
            within: &ROOMS,
            at: &[],
            except: &[],
        },
        Door {
            of: "users and groups of the host, and fanotify",
            words: &["nix::"],
            within: &ROOMS,
            at: &[FOLDER],
            except: &[(
                "admin/src/server/admin_group.rs",
                "whether a client's user is in the admin group",
            )],
        },
        Door {
            of: "the opening of directory trees",
            words: &["Folder::open("],
            within: &ROOMS,
            at: &[
                "cli/daemon/src/lib.rs",
                "cli/daemon/src/opening.rs",
                "cli/daemon/src/state_guard.rs",
                "cli/base/src/private_directory.rs",
            ],
            except: &[(
                "store/src/engine/disk/state_dir.rs",
                "StateDir: the store's door to our own files",
            )],
        },
        Door {
            of: "the opening of the state directory for the log",
            words: &["RealDisk::open("],
            within: &ROOMS,
            at: &["cli/daemon/src/opening.rs"],
            except: &[(
                "raft/src/guest/dial.rs",
                "the directory of a mirror's key; a mirror has no log",
            )],
        },
        Door {
            of: "the index file",
            words: &["Database::"],
            within: &ROOMS,
            at: &["store/src/index.rs", "store/src/contents/chunk_index/file.rs"],
            except: &[(
                "store/src/index/simulated.rs",
                "in a file of a simulated volume: compiled for tests and the simulator alone",
            )],
        },
        Door {
            of: "tables of the index",
            words: &["redb::", "TableDefinition"],
            within: &ROOMS,
            at: &[
                "store/src/index.rs",
                "store/src/index/",
                "store/src/placed/tables.rs",
                "store/src/placed/schema.rs",
                "store/src/placed/stored.rs",
                "store/src/contents/chunk_index/",
                "store/src/redb_file.rs",
            ],
            except: &[
                (
                    "store/src/engine/lifecycle/engine_tables.rs",
                    "what the engine keeps for itself: marks, and what changed",
                ),
                ("store/src/agreed/namespace.rs", "reads and writes the tables that index opens"),
                ("store/src/agreed/tree.rs", "reads the tables that index opens"),
            ],
        },
        Door {
            of: "inotify",
            words: &["inotify"],
            within: &ROOMS,
            at: &["watch/src/"],
            except: &[
                ("admin/src/monitor/metrics.rs", "names it in the help of two metrics"),
                (
                    "store/fs/src/write_watch.rs",
                    "the history notices writes to its own files, which the watcher does not know",
                ),
            ],
        },
        Door {
            of: "the clock",
            words: &["Instant::now", "SystemTime", "UNIX_EPOCH", "clock_gettime", ".elapsed()"],
            within: &ROOMS,
            at: &["store/support/src/clock.rs"],
            except: &[(
                "store/src/engine/run.rs",
                "Instant::elapsed, the time of one turn: the same clock, asked past its door",
            )],
        },
        Door {
            of: "sleep without an event",
            words: &["thread::sleep", "park_timeout"],
            within: &ROOMS,
            at: &[],
            except: &[
                (
                    "store/src/sqlite/exclusive.rs",
                    "waits for the readers of a database, whose locks have no events",
                ),
                ("raft/src/join.rs", "waits to be let in, before any thread is born"),
                ("raft/src/guest/dial.rs", "a mirror, waiting for a name or for a crowded node"),
                (
                    "cli/daemon/src/mirror_server/feed/journal.rs",
                    "the thread of a mirror, to gather changes",
                ),
                (
                    "cli/base/src/threads.rs",
                    "waits for threads that have no channel left, at the end",
                ),
                (
                    "cli/daemon/src/member_admin.rs",
                    "its own thread, waiting for a member to be gone",
                ),
            ],
        },
        Door {
            of: "the birth of threads",
            words: &[
                "thread::spawn",
                "thread::scope",
                "thread::Builder",
                "thread::{Builder",
                "thread::*",
                "rayon",
            ],
            within: &ROOMS,
            at: &["cli/base/src/threads.rs"],
            except: &[
                ("raft/src/names.rs", "one for each look-up of a host name, which may hang"),
                ("store/src/engine/uneven_rows.rs", "they only read, and end within the call"),
                ("store/src/contents/worker/syncs.rs", "they only sync, and end within the call"),
                (
                    "store/src/background.rs",
                    "one for each open database that is being written, and for each job of a cut or a patch",
                ),
                ("store/src/sqlite/exclusive.rs", "takes a lock in time, and ends within the call"),
                ("cli/daemon/src/founding.rs", "answers while it asks, and ends within the call"),
            ],
        },
        Door {
            of: "the birth of processes",
            words: &["process::Command", "Command::new", "process::{Child"],
            within: &ROOMS,
            at: &[],
            except: &[
                (
                    "cli/daemon/src/lib.rs",
                    "exec: the daemon becomes itself anew, no process is born",
                ),
                ("cli/daemon/src/dashboard/tool.rs", "this program as the tool, in the sandbox"),
                (
                    "cli/daemon/src/accounts.rs",
                    "before the sandbox: the process that may see what accounts there are now",
                ),
            ],
        },
        Door {
            of: "randomness",
            words: &["getrandom", "rustix::rand"],
            within: &ROOMS,
            at: &["raft/src/identity.rs"],
            except: &[],
        },
        Door {
            of: "peer sockets, in the log's room",
            words: &["std::net", "mio"],
            within: &["raft/core", "raft", "store"],
            at: &["raft/src/net/"],
            except: &[
                ("raft/src/address.rs", "parses addresses; opens no socket"),
                ("raft/src/names.rs", "looks up host names"),
                ("raft/src/bulk.rs", "the connections of contents, a loop of their own"),
                ("raft/src/credentials.rs", "asks whose a socket is, by its addresses; opens none"),
                ("raft/src/credentials/", "the same"),
                ("raft/src/join.rs", "one connection, before there is a loop"),
                ("raft/src/guest/", "the connection of a mirror, which has a thread of its own"),
                ("raft/src/open.rs", "listens: the port must be had before anything is written"),
            ],
        },
        Door {
            of: "what the daemon may do",
            words: &["landlock", "rustix::thread", "umask"],
            within: &ROOMS,
            at: &["cli/daemon/src/sandbox.rs", "cli/daemon/src/sandbox/"],
            except: &[],
        },
        Door {
            of: "standard output and error",
            words: &["io::stdout", "io::stderr", "println!", "eprintln!", "print!("],
            within: &ROOMS,
            at: &["cli/base/src/text/output.rs"],
            except: &[],
        },
    ];

    /// The section headers and keys of a manifest: as much of TOML as manifests here use.
    fn manifest(dir: &str) -> BTreeMap<String, Vec<String>> {
        let mut sections: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let mut section = String::new();
        for line in read(&format!("{dir}/Cargo.toml")).lines() {
            if let Some(name) = line.strip_prefix('[') {
                name.trim_end_matches(']').clone_into(&mut section);
            } else if let Some((key, _)) = line.split_once('=') {
                let key = key.trim().split('.').next().unwrap().to_owned();
                sections.entry(section.clone()).or_default().push(key);
            }
        }
        sections
    }

    /// Source: the design's rooms: a crate names only those below it.
    #[test]
    fn arrows_between_crates_go_down() {
        let members = read("Cargo.toml");
        let mut below: BTreeSet<&str> = BTreeSet::new();
        for (dir, name, may) in CRATES {
            assert!(members.contains(&format!("\"{dir}\"")), "{dir} is no member");
            // The table itself has no arrow upwards; `cli` is above `tests` in nothing.
            assert!(may.iter().all(|one| below.contains(one)), "{name}: the table is wrong");
            below.insert(name);
            for (section, keys) in manifest(dir) {
                if !section.ends_with("dependencies") {
                    continue;
                }
                for key in keys.iter().filter(|key| key.starts_with("pickbox-")) {
                    let allowed = may.contains(&key.as_str());
                    assert!(allowed, "{dir}/Cargo.toml, {section}: {name} may not know {key}");
                }
            }
        }
        let count = members.lines().find(|line| line.starts_with("members")).unwrap();
        assert_eq!(count.matches('"').count() / 2, CRATES.len(), "a crate is not in the table");
    }

    /// Source: consensus is a machine: no I/O, no clock, no threads.
    #[test]
    fn consensus_needs_no_std() {
        let root = read("raft/core/src/lib.rs");
        assert!(root.lines().any(|line| line == "#![no_std]"));
        let dependencies = manifest("raft/core").remove("dependencies").unwrap_or_default();
        assert_eq!(dependencies, ["serde"], "what else does consensus need?");
        for path in production("raft/core") {
            for (number, line) in code(&read(&path)).iter().enumerate() {
                let std = line.contains("std::") || line.contains("extern crate std");
                assert!(!std, "{path}:{}: {line}", number + 1);
            }
        }
    }

    /// A simulator can drive the supervisor only while its decisions reach nothing outside.
    #[test]
    fn the_machine_of_the_supervisor_is_pure() {
        let outside = [
            "crate::",
            "pickbox_client",
            "clock",
            "Instant",
            "RandomState",
            "rustix",
            "say",
            "Command",
            "std::env",
            "std::fs",
            "std::io",
            "std::thread",
        ];
        for path in sources("cli/supervisor/src/machine") {
            for line in code(&read(&path)) {
                assert!(!outside.iter().any(|word| has_word(&line, word)), "{path}: {line}");
            }
        }
    }

    /// Source: no async runtime anywhere, and Raft is hand-written.
    #[test]
    fn no_runtime_and_no_consensus_library_comes_in() {
        let lock = read("Cargo.lock");
        let names: BTreeSet<&str> =
            lock.lines().filter_map(|line| line.strip_prefix("name = ")).collect();
        assert!(names.contains("\"mio\""), "the lock file is not read right");
        let deny = read("deny.toml");
        for name in BANNED {
            assert!(!names.contains(format!("\"{name}\"").as_str()), "Cargo.lock has {name}");
            assert!(deny.contains(&format!("\"{name}\"")), "deny.toml does not ban {name}");
        }
        let registry = "source = \"registry+https://github.com/rust-lang/crates.io-index\"";
        let foreign = |line: &&str| line.starts_with("source = ") && *line != registry;
        assert_eq!(lock.lines().find(foreign), None, "a source other than crates.io");
    }

    /// Source: one door per resource.
    #[test]
    fn each_resource_of_the_daemon_has_one_door() {
        let mut broken = Vec::new();
        for door in &DOORS {
            let mut used: BTreeSet<&str> = BTreeSet::new();
            for path in door.within.iter().flat_map(|room| production(room)) {
                if door.at.iter().chain(&CLIENTS).any(|place| is_at(&path, place)) {
                    continue;
                }
                for (number, line) in code(&read(&path)).iter().enumerate() {
                    let Some(word) = door.words.iter().find(|word| has_word(line, word)) else {
                        continue;
                    };
                    match door.except.iter().find(|(place, _)| is_at(&path, place)) {
                        Some((place, _)) => drop(used.insert(place)),
                        None => broken.push(format!(
                            "{path}:{}: `{word}` belongs behind the door of {}",
                            number + 1,
                            door.of
                        )),
                    }
                }
            }
            for (place, reason) in door.except.iter().filter(|(place, _)| !used.contains(place)) {
                broken.push(format!("{}: {place} is no exception any more ({reason})", door.of));
            }
            for place in door.at {
                assert!(root().join(place).exists(), "{place} is not there");
            }
        }
        assert!(broken.is_empty(), "\n{}", broken.join("\n"));
    }

    /// The code that runs as root in places where other accounts can rename things.
    const AS_ROOT: [&str; 12] = [
        "cli/hooks/src/",
        "cli/base/src/installed/",
        "cli/base/src/settings/secret_file.rs",
        "cli/setup/src/",
        "cli/provision/src/",
        "cli/base/src/host.rs",
        "cli/src/commands/export/",
        "cli/src/commands/get.rs",
        "cli/src/commands/hook/",
        "cli/src/commands/token.rs",
        "cli/src/shared/local_files.rs",
        "cli/supervisor/src/marker.rs",
    ];

    /// Calls and programs that change a file which they find by its path.
    const WRITES_BY_PATH: [&str; 27] = [
        "fs::write",
        "fs::create_dir",
        "fs::remove_",
        "fs::rename",
        "fs::copy",
        "fs::hard_link",
        "fs::set_permissions",
        "fs::chmod",
        "fs::mkdir",
        "fs::unlink",
        "File::create",
        "File::options",
        "OpenOptions",
        "DirBuilder",
        "symlink(",
        "chown(",
        "lchown(",
        "at(CWD",
        "at_with(CWD",
        "\"chmod\"",
        "\"chown\"",
        "\"cp\"",
        "\"install\"",
        "\"mkdir\"",
        "\"mv\"",
        "\"rm\"",
        "\"tar\"",
    ];

    fn writes_by_path(line: &str) -> bool {
        // These stand for `renameat`, `mkdirat` and the like.
        let is_part = |word: &str| word.starts_with("at");
        WRITES_BY_PATH
            .iter()
            .any(|word| if is_part(word) { line.contains(word) } else { has_word(line, word) })
    }

    /// Source: SECURITY.md, root never follows a name that an account controls.
    #[test]
    fn commands_of_root_write_files_only_through_descriptors() {
        assert!(
            writes_by_path("renameat(CWD, a, CWD, b)") && writes_by_path("run(\"cp\", &words)")
        );
        assert!(!writes_by_path("files::remove_file(path)") && !writes_by_path("it.is_symlink()"));
        let (mut broken, mut seen) = (Vec::new(), BTreeSet::new());
        for path in ROOMS.into_iter().flat_map(production) {
            let Some(place) = AS_ROOT.iter().find(|place| is_at(&path, place)) else { continue };
            seen.insert(place);
            for (number, line) in code(&read(&path)).iter().enumerate() {
                if writes_by_path(line) {
                    broken.push(format!("{path}:{}: use pickbox_base::files: {line}", number + 1));
                }
            }
        }
        assert_eq!(seen.len(), AS_ROOT.len(), "a place has moved");
        assert!(broken.is_empty(), "\n{}", broken.join("\n"));
    }

    /// Whether a word stands in a line, not as the end of a longer one.
    fn has_word(line: &str, word: &str) -> bool {
        let joins = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        let starts_name = word.bytes().next().is_some_and(joins);
        let ends_name = word.ends_with(joins_char);
        line.match_indices(word).any(|(at, _)| {
            let before = line.as_bytes().get(at.wrapping_sub(1)).copied().unwrap_or(b' ');
            let after = line.as_bytes().get(at + word.len()).copied().unwrap_or(b' ');
            // `fs::read` stands for `fs::read_dir` too; a lone name does not.
            let cut = ends_name && !word.contains("::") && joins(after);
            !(starts_name && joins(before) || cut)
        })
    }

    fn joins_char(char: char) -> bool {
        char.is_ascii_alphanumeric() || char == '_'
    }

    /// Source: `watch` knows nothing of Raft, `admin` asks the node through one trait, and must
    /// know who asks. Its protocols carry identifiers and check one limit, which are plain values.
    #[test]
    fn watch_and_admin_take_only_credentials_and_values_from_the_log() {
        let may: [(&str, &[&str]); 2] = [
            ("watch", &[]),
            (
                "admin",
                &[
                    "pickbox_raft::credentials",
                    "pickbox_raft_core::ids",
                    "pickbox_raft::token::USES_MAX",
                ],
            ),
        ];
        for (room, may) in may {
            for path in production(room) {
                for (number, line) in code(&read(&path)).iter().enumerate() {
                    let rest = may.iter().fold(line.clone(), |rest, word| rest.replace(word, ""));
                    assert!(!rest.contains("pickbox_raft"), "{path}:{}: {line}", number + 1);
                }
            }
        }
    }

    /// Source: one audited module of unsafe code, tests included.
    #[test]
    fn unsafe_code_is_in_the_lease_probe_only() {
        let lease = "store/fs/src/lease.rs";
        assert!(code(&read(lease)).iter().any(|line| has_word(line, "unsafe")));
        for path in ROOMS.into_iter().chain(["tests"]).flat_map(sources) {
            if path == lease || path == "tests/tests/house.rs" {
                continue;
            }
            for (number, line) in read(&path).lines().enumerate() {
                let line = without_comment(line);
                for word in ["unsafe", "unsafe_code", "libc::"] {
                    assert!(!has_word(line, word), "{path}:{}: {word}", number + 1);
                }
            }
        }
        assert!(read("Cargo.toml").contains("unsafe_code = \"deny\""));
        for (dir, name, _) in CRATES {
            let inherits = read(&format!("{dir}/Cargo.toml")).contains("[lints]\nworkspace = true");
            assert!(inherits, "{name} does not take the lints of the workspace");
        }
    }

    /// Source: nothing in the repository knows the machine that it was written on.
    #[test]
    fn no_path_of_a_machine_stands_anywhere() {
        let banned = [concat!("/wo", "rk/"), concat!("/ho", "me/"), concat!("/ro", "ot/")];
        for path in files("") {
            let Ok(text) = fs::read_to_string(root().join(&path)) else { continue };
            for (number, line) in text.lines().enumerate() {
                let found = banned.iter().find(|word| line.contains(**word));
                assert_eq!(found, None, "{path}:{}", number + 1);
            }
        }
    }

    /// The forge runs what a person runs, and no action that somebody can change behind its name.
    #[test]
    fn workflows_call_targets_that_are_there_and_pinned_actions() {
        let makefile = read("Makefile");
        for path in files(".github") {
            let text = read(&path);
            let after = |word| text.lines().filter_map(move |line| line.split(word).nth(1));
            for target in after("make ").filter_map(|rest| rest.split(' ').next()) {
                let is_there = makefile.lines().any(|line| line.starts_with(&format!("{target}:")));
                assert!(is_there, "{path}: make {target}");
            }
            for action in after("uses: ") {
                let pin = action.split(['@', ' ']).nth(1).unwrap_or_default();
                let is_commit = pin.len() == 40 && pin.bytes().all(|byte| byte.is_ascii_hexdigit());
                assert!(is_commit, "{path}: {action} is not pinned to a commit");
            }
        }
    }

    /// A test that cannot fail is a defect: what the rules above are made of sees what it must.
    /// docs/internals/format.md names for each format its version and the constant that says it.
    #[test]
    fn versions_of_formats_are_told_as_they_are() {
        let text = read("docs/internals/format.md");
        let mut count = 0;
        for line in text.lines().filter(|line| line.contains(".rs` `")) {
            let cells: Vec<&str> = line.split('|').map(str::trim).collect();
            let [_, format, version, place, ..] = cells.as_slice() else { panic!("{line}") };
            let place: Vec<&str> = place.split('`').collect();
            let [_, path, _, name, _] = place.as_slice() else { panic!("{line}") };
            let found = read(path).lines().find_map(|line| {
                let (_, rest) = line.split_once(&format!("const {name}: "))?;
                let (_, value) = rest.split_once(" = ")?;
                Some(value.trim_end_matches(';').to_owned())
            });
            assert_eq!(found.as_deref(), Some(*version), "{format}: `{name}` in {path}");
            count += 1;
        }
        assert!(count >= 8, "the table is not where it was");
    }

    #[test]
    fn words_are_found_where_they_stand() {
        assert!(has_word("use rustix::fs::{self};", "rustix::fs"));
        assert!(has_word("let x = fs::read_dir(p);", "fs::read"));
        assert!(has_word("unsafe { f() }", "unsafe"));
        assert!(!has_word("#![expect(unsafe_code)]", "unsafe"));
        assert!(!has_word("let offs::read = 1;", "fs::read"));
        assert!(!has_word("self.exists_here()", ".exists()"));
        assert_eq!(without_comment("f(); // std::fs"), "f(); ");
        assert_eq!(without_comment("\"http://x\""), "\"http://x\"");
        assert_eq!(module_dir("store/src/index.rs"), "store/src/index");
        assert_eq!(module_dir("watch/src/lib.rs"), "watch/src");
        let text = "a\n#[cfg(test)]\nmod tests {\n    b\n}\n";
        assert_eq!(code(text), ["a"]);
        let tests = test_modules();
        assert!(
            tests.contains("watch/src/chaos.rs")
                && tests.contains("store/src/index/index_tests.rs")
        );
        assert!(production("store").len() > 50, "the sources are not found");
    }
}
