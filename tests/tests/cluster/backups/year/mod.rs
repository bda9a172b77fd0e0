//! `make year`: a year of a small shop on three members and a mirror, with default settings.
//!
//! Each night the backup is unpacked and compared, the files of a week ago are read, and no node may report a problem.
//! The limits of the history are shares of the disk, so small disks stand for large ones.

mod calendar;

use std::fs;

use pickbox_tests::cluster::{
    Cluster, MirrorProcess, Place, SmallDisk, Tree, differences, env_number, read_tree,
};
use pickbox_tests::needs::{ROOT, lacks};
use pickbox_tests::sqlite_transactions::SqliteShell;

use self::calendar::Calendar;
use crate::guarantees::files::noise;
use crate::locks::{finish, start};

const DISK_MIB: u64 = 512;
/// After ten deleted dumps the history is full.
const DUMP_BYTES: usize = 5_000_000;
const DUMPS_KEPT: usize = 3;
const WEEK: usize = 7;
/// The files that are read a week later.
const PROBED: [&str; 4] = ["db/shop.db", "docs/prices.ods", "docs/terms.pdf", "style.css"];

/// The cluster at the end of a day.
struct Evening {
    index: String,
    probed: [Vec<u8>; 4],
}

struct Shop {
    database: SqliteShell,
    mirror: MirrorProcess,
    cluster: Cluster,
    calendar: Calendar,
    evenings: Vec<Evening>,
    _disks: Vec<SmallDisk>,
}

impl Shop {
    fn open() -> Self {
        let mut place = Place::new();
        let calendar = Calendar::new(&place.root);
        place.launcher.clone_from(&calendar.launcher);
        let mut cluster = Cluster::start_in(place, 3);
        let mut disks = Vec::new();
        for node in 0..3 {
            disks.push(SmallDisk::mount(
                &cluster.root().join(format!("disk{node}")),
                DISK_MIB,
                &[],
            ));
            cluster.move_to(node, &disks[node]);
            cluster.await_members();
        }
        let script = "cd $F; mkdir db docs dumps exports releases sessions uploads; echo cache/ >.pickboxignore
            seq 600 | split -l 1 - uploads/old; $P snapshot schedule --daily 2 $A";
        finish(start(&cluster, 0, script), 0, "");
        let mut database = SqliteShell::open(&cluster.path(0, PROBED[0]));
        let made = database.run(
            "pragma journal_mode=wal; pragma synchronous=off; pragma wal_autocheckpoint=50; create table stock(note);
             insert into stock select randomblob(900) from generate_series(1, 400);",
        );
        assert_eq!(made, "wal 50");
        let mut mirror = MirrorProcess::new(&cluster, "edge", ".");
        mirror.start(&[]);
        Self { database, mirror, cluster, calendar, evenings: Vec::new(), _disks: disks }
    }

    #[track_caller]
    fn run(&self, node: usize, script: &str) -> String {
        finish(start(&self.cluster, node, &format!("set -e; {script}")), 0, "")
    }

    fn sync(&self) {
        (0..3).for_each(|node| drop(self.run(node, "$P sync $A")));
    }

    fn work(&mut self, day: usize) {
        let bytes = |kind: usize, size| noise((100 * day + kind).try_into().unwrap(), size);
        for number in 0..40 {
            self.cluster.write(0, &format!("sessions/{day}-{number}"), bytes(number, 300));
            let update = format!(
                "update stock set note = randomblob(900) where rowid = {};",
                (day + 10 * number) % 400
            );
            assert_eq!(self.database.run(&update), "");
        }
        self.cluster.write(0, &format!("uploads/{day}.jpg"), bytes(50, 80_000));
        self.cluster.write(0, &format!("exports/{day}-orders.csv"), bytes(51, 50_000));
        for (path, every) in PROBED[1..].iter().zip([1, 14, 5]) {
            if day.is_multiple_of(every) {
                self.cluster.write(0, path, bytes(60 + every, 60_000));
            }
        }
        self.sync();
        if day.is_multiple_of(WEEK) {
            self.deploy(day / WEEK);
        }
    }

    /// The hosts take turns. Each has a cache in each release, so it keeps the remains of the pruned ones.
    fn deploy(&self, release: usize) {
        let script = format!(
            "cd $F; mkdir -p releases/{release}/var; seq {release}00 {release}30 | split -l 1 - releases/{release}/
             ln -sfn releases/{release} current; $P sync $A; cd releases
             ls | sort -rn | tail -n +4 | xargs -r rm -r; $P sync $A"
        );
        self.run(release % 3, &script);
        for node in 0..3 {
            self.run(
                node,
                "mkdir -p $F/current/var/cache; echo compiled >$F/current/var/cache/view",
            );
        }
    }

    /// What the same crontab does on all hosts.
    fn run_cron(&self, day: usize) {
        let expired = day.wrapping_sub(2);
        let rotated = day.wrapping_sub(DUMPS_KEPT);
        let script = format!(
            "set -e; rm -f $F/sessions/{expired}-* $F/exports/{expired}-*
             $P once $A --strict dump-{day} -- sh -c 'head -c {DUMP_BYTES} /dev/urandom >$F/dumps/{day}.sql.gz
                 rm -f $F/dumps/{rotated}.sql.gz'"
        );
        for job in [0, 1, 2].map(|node| start(&self.cluster, node, &script)) {
            finish(job, 0, "");
        }
        self.sync();
    }

    /// The host that writes the database makes the backup.
    fn check_backup(&mut self) {
        self.run(0, "$P export $A . >backup.tar; rm -rf backup; mkdir backup; tar -C backup -xpmf backup.tar; $P sync $A --mirrors");
        let backup = self.cluster.root().join("backup");
        let files = |mut tree: Tree| {
            tree.retain(|path, it| it.mtime.take().is_some() && !path.ends_with(b"cache/view"));
            tree
        };
        let unpacked = files(read_tree(&backup));
        for copy in [self.cluster.folder(1), &self.mirror.folder] {
            assert_eq!(differences(&unpacked, &files(read_tree(copy))), [""; 0]);
        }
        let probed = PROBED.map(|path| fs::read(backup.join(path)).unwrap());
        assert_eq!(
            SqliteShell::open(&backup.join(PROBED[0])).run(".sha3sum"),
            self.database.run(".sha3sum")
        );
        self.evenings.push(Evening { index: self.run(0, "$P flush $A").trim().to_owned(), probed });
    }

    fn check_last_week(&self, day: usize) {
        let Some(Evening { index, probed }) = day.checked_sub(WEEK).map(|it| &self.evenings[it])
        else {
            return;
        };
        for (path, expected) in PROBED.iter().zip(probed) {
            self.run(day % 3, &format!("$P get $A {path} --at @{index} >probed"));
            assert!(fs::read(self.cluster.root().join("probed")).unwrap() == *expected, "{path}");
        }
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn backups_work_and_last_week_is_there() {
    if lacks(&[ROOT, "mkfs.ext4", "sqlite3"]) {
        return;
    }
    let (mut shop, days) = (Shop::open(), env_number("DAYS", 22));
    for day in 0..days {
        println!("day {day}");
        shop.work(day);
        if day % 16 == 10 {
            let node = 1 + day / 16 % 2;
            shop.cluster.terminate(node);
            shop.cluster.write(0, &format!("uploads/{day}-meanwhile"), "uploaded");
            shop.cluster.restart(node);
            shop.cluster.await_members();
        }
        shop.run_cron(day);
        shop.check_backup();
        shop.check_last_week(day);
        for node in 0..3 {
            assert_eq!(shop.cluster.status(node).unwrap().reasons, []);
        }
        shop.calendar.next_day();
    }
    let trims = (0..3).map(|node| {
        shop.cluster.daemon(node).log_text().matches("history_evicted why=share").count()
    });
    let trims: usize = trims.sum();
    assert!(trims > 0, "the history was never full");
    assert_eq!(shop.cluster.fsck(), [""; 0]);
    println!(
        "{days} sound backups, no problem, and each file of a week before; a full history was trimmed {trims} times"
    );
}
