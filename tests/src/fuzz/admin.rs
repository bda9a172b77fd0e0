//! What a client says to the admin port.

use pickbox_admin::probe;

/// A short line limit is reached sooner.
const LINE_BYTES_MAX: usize = 8 * 1024;

/// A stream of bytes; the first byte says in which pieces it comes.
pub(super) fn lines(bytes: &[u8]) {
    let Some((piece, stream)) = bytes.split_first() else { return };
    let _commands = probe::stream(stream, usize::from(*piece), LINE_BYTES_MAX);
}

/// The requests that programs and commands make on their own.
const REPORTS: [&str; 9] = [
    "FLUSH_HOST node3 timeout 5",
    "REMOVE node3 force",
    "HOOK ALERTS",
    r#"HOOK SENT {"hook":"a","is_open":true,"conflicts":0,"facts":[7]}"#,
    r#"SERVICE CHANGE {"directory":"a/b","action":{"report":[7,{"crashed":2}]}}"#,
    r#"SERVICE CHANGE {"directory":"a","action":{"maintain":{"begin":60000}}}"#,
    r#"SERVICE LOST {"directory":"a/b","action":"discard"}"#,
    r#"SERVICE PAUSE {"directory":"a","token":7,"step":{"paused":{"number":1,"open":[{"ino":9,"access":"maps"}]}}}"#,
    r#"HOOK SET {"name":"a","path":"b\u0000e9","failure":{"step":"check","index":7,"count":1,"text":"c"}}"#,
];

/// Every command.
pub(super) fn examples() -> Vec<Vec<u8>> {
    let hash = "2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824";
    let lines = [
        "STATUS".to_owned(),
        "status  JSON\r".to_owned(),
        "MEMBERS".to_owned(),
        "MEMBERS json".to_owned(),
        r#"FORWARD {"op":"write","path":"a/b","data":"aGVsbG8="}"#.to_owned(),
        format!(r#"FORWARD {{"op":"write","path":"a","data":"aGVsbG8","hash":"{hash}"}}"#),
        r#"FORWARD {"op":"delete","path":"caf\u0000e9","node_id":"web","sequence":7}"#.to_owned(),
        r#"FORWARD {"node_id":7,"op":"write","data":"","path":"\ud83d\ude00"}"#.to_owned(),
        "ADD_VOTER node4 127.0.0.1:8004".to_owned(),
        "ADD_LEARNER node4 [::1]:8004".to_owned(),
        "REMOVE node3".to_owned(),
        "REPLACE node3 node4 127.0.0.1:8004".to_owned(),
        "PROMOTE node4".to_owned(),
        "DEMOTE node4".to_owned(),
        "MOVE node4 host.example:8005".to_owned(),
        "TRANSFER".to_owned(),
        "TRANSFER node2".to_owned(),
        r"LOG a\x20b/c\n\\\'".to_owned(),
        "CAT a@b@12".to_owned(),
        "CAT +300000 a@12".to_owned(),
        format!("FIND {hash}"),
        "LOCAL LOG a".to_owned(),
        "OPEN a rw create exclusive".to_owned(),
        "LOCAL OPEN \"a b\" r".to_owned(),
        "READ 1 0 65536".to_owned(),
        "WRITE 1 5 4\nabcd".to_owned(),
        "CLOSE 1 if-version 7 token 9".to_owned(),
        r"STAT a\x20b".to_owned(),
        "LIST . after a".to_owned(),
        "LOCAL MOMENT snapshot before-upgrade".to_owned(),
        "FORGET +dry-run conf/key".to_owned(),
        "TREE a 7 all after a/b".to_owned(),
        "CHANGES . node web2 since 1 until 9 newest-first after 5.2".to_owned(),
        format!("CONTENT {hash} 5 0"),
        "SNAPSHOT CREATE a copy".to_owned(),
        "SNAPSHOT KEEP-CUTS".to_owned(),
        "SNAPSHOT SCHEDULE hourly 24 daily 14".to_owned(),
        "PUT a/b 5 if-version absent\nhello".to_owned(),
        "DELETE a if-version 12 token 3 token 4".to_owned(),
        "MKDIR \"d/e f\"".to_owned(),
        r#"RENAME a "b \"c\" d""#.to_owned(),
        r#"TXN {"if":[{"path":"a","version":null}],"do":[{"op":"put","path":"a","text":"x"}]}"#.to_owned(),
        r#"TXN {"do":[{"op":"put","path":"a","data":"AAE="},{"op":"rename","path":"a","to":"b"}],"tokens":[7]}"#.to_owned(),
        r#"TXN {"do":[{"op":"job","job":{"command":1,"began":9,"after":2,"upto":9,"is_last":true}},{"op":"expect","path":"a","hash":"00ff"}]}"#.to_owned(),
        r#"TXN {"do":[{"op":"set","path":"a","state":{"kind":"symlink","target":"b","mode":"0777","mtime":1,"mtime_ns":2}}]}"#.to_owned(),
        r#"TXN {"do":[{"op":"attributes","path":"a","attributes":{"mode":"0600","owner":{"user":"u","uid":1,"group":"","gid":2},"xattrs":[["YQ==","Yg=="]]}}]}"#.to_owned(),
        "LOCK jobs 30s renew 12".to_owned(),
        "LOCKS".to_owned(),
        "UNLOCK jobs 12".to_owned(),
        "ONCE \"daily backup\" 24h 12".to_owned(),
        "WATCH d from 99".to_owned(),
        "TOKEN CREATE".to_owned(),
        "TOKEN CREATE for node4 ttl 30m".to_owned(),
        "TOKEN LIST json".to_owned(),
        r"RULE SET conflicts=hidden,order=strict /a b/**/[!x-z[:digit:]]?\*/".to_owned(),
        "RULE UNSET open,ignored *.conf".to_owned(),
        "TOKEN REVOKE 0123456789abcdef".to_owned(),
        "ROTATE_KEY".to_owned(),
        "WAIT 7 all timeout 5 path a b".to_owned(),
        "HOOK CLEAR a".to_owned(), "HOOK FORGET a node2".to_owned(),
        "AUTH a-secret-of-sixteen".to_owned(),
        "SESSION".to_owned(),
        "HELP".to_owned(),
        "GET / HTTP/1.1".to_owned(),
    ];
    let lines = [REPORTS.map(str::to_owned).as_slice(), &lines].concat();
    let all = lines.join("\n");
    lines.iter().chain([&all]).map(|text| [&[32], text.as_bytes()].concat()).collect()
}
