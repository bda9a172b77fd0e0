//! What anybody says to a port of HTTP.

use std::net::{IpAddr, Ipv4Addr};

use pickbox_admin::http::HEAD_BYTES_MAX;
use pickbox_admin::http::head::{HostNames, Method, read};
use pickbox_daemon::dashboard::{FolderRequest, Rights};

/// Any bytes. What is let in names this host, and nothing is let in before it is whole.
pub(super) fn head(bytes: &[u8]) {
    let given = ["node1.example".to_owned()];
    let names = HostNames { reached: IpAddr::V4(Ipv4Addr::LOCALHOST), given: &given };
    let Ok(found) = read(bytes, names) else { return };
    let Some(head) = found else {
        assert!(bytes.len() < HEAD_BYTES_MAX, "it waits for no more than it would take");
        return;
    };
    let _field = head.get.parameter("path");
    assert!(head.bytes <= HEAD_BYTES_MAX && head.get.path.starts_with('/'));
    let text = bytes.get(..head.bytes).unwrap_or_default();
    let shown = String::from_utf8_lossy(text).to_lowercase();
    let own = ["localhost", "127.0.0.1", "::1", "node1.example"];
    let names_none = !shown.contains("\nhost:") && shown.contains("http/1.0");
    assert!(names_none || own.iter().any(|name| shown.contains(name)), "it names another host");
    assert!(head.method != Method::Post || shown.contains("\norigin:"), "a POST names its page");
    if let Ok(request) = FolderRequest::parse(&head.get, head.method) {
        assert_eq!(request.needs() == Rights::Full, head.method == Method::Post);
        if let FolderRequest::Query(line) = request {
            assert!(!line.contains(['\n', '\r']), "it is one request");
        }
    }
    for cut in [text.len() / 2, text.len().saturating_sub(1)] {
        let part = text.get(..cut).unwrap_or_default();
        assert_eq!(read(part, names), Ok(None), "a part of it is waited for");
    }
}

/// Requests as browsers, Prometheus and `curl` send them, and some that are refused.
pub(super) fn examples() -> Vec<Vec<u8>> {
    let all = [
        "GET /metrics HTTP/1.1\r\nHost: 127.0.0.1:6001\r\nUser-Agent: Prometheus/2.42.0\r\nAccept: \
         application/openmetrics-text;version=1.0.0;q=0.75,text/plain;version=0.0.4;q=0.5,*/*;q=0.1\r\n\
         Accept-Encoding: gzip\r\nX-Prometheus-Scrape-Timeout-Seconds: 10\r\n\r\n",
        "GET /api/history?path=a%2Fb%20c&x HTTP/1.1\r\nHost: localhost:8080\r\nConnection: keep-alive\r\n\
         Sec-Fetch-Site: same-origin\r\nSec-Fetch-Mode: cors\r\nLast-Event-ID: 7\r\n\r\n",
        "HEAD / HTTP/1.0\r\nHost: [::1]\r\nConnection: close\r\n\r\n",
        "GET / HTTP/1.1\nHost: node1.example\nContent-Length: 0\n\n",
        "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\na=b",
        "GET / HTTP/1.1\r\nHost: evil.example\r\nOrigin: http://evil.example\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nOrigin: null\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    ];
    let content = format!("{}-5", "ab".repeat(32));
    let of_folders = [
        "GET /api/folders/query?request=TREE%20a%207%20entries",
        "GET /api/folders/search?path=a&index=7&name=b&after=a/c",
        "GET /api/folders/compare?path=a%5Cxe9&since=1&until=7",
        "GET /api/folders/held?hold=web1-1&skip=500&name=a",
        &format!("GET /api/folders/diff?old={content}&new={content}"),
        "POST /api/folders/preview?action=restore&cluster=c&path=a@1&index=7&exact=true",
        "POST /api/folders/act?action=undo&cluster=c&since=1&until=7&node=n&plan=0",
        "POST /api/folders/act?action=resolve&cluster=c&path=a&take=ours&seen=1,2&plan=0",
    ]
    .map(|line| format!("{line} HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost\r\n\r\n"));
    all.map(str::to_owned).into_iter().chain(of_folders).map(String::into_bytes).collect()
}
