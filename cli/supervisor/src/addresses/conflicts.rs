//! Decides whether the answers for an address come from the writer of its service, or from a stranger.

use std::io;
use std::net::IpAddr;

use pickbox_base::exit::CliError;

/// How often a link is asked if somebody answers: a writer may just be taking the address, or giving it up.
const ROUNDS: usize = 4;

/// Another host that runs the service at the address.
#[derive(Clone, Debug)]
pub(super) struct Writer {
    pub(super) node: String,
    /// The addresses at which the cluster knows it.
    pub(super) own: Vec<IpAddr>,
}

/// Fails if anything but the writer of the service answers for an address. `ask` returns the Ethernet addresses that
/// answer for an IP address.
pub(super) fn require_silence(
    ip: IpAddr,
    ask: impl Fn(IpAddr) -> io::Result<Vec<String>>,
    find_writer: impl Fn() -> Result<Option<Writer>, CliError>,
) -> Result<(), CliError> {
    let ask = |ip| ask(ip).map_err(CliError::local(format!("Cannot ask the network about {ip}")));
    let mut refusal = String::new();
    for _ in 0..ROUNDS {
        let answering = ask(ip)?;
        if answering.is_empty() {
            return Ok(());
        }
        let Some(writer) = find_writer()? else {
            refusal = in_use(ip, &answering);
            continue;
        };
        // The writer has the address, so the only answer is its own.
        if answering.len() == 1 {
            return Ok(());
        }
        // By default, Linux answers ARP for each of its addresses on each of its cards. So a card that answers for the
        // service's address also answers for the host's own, in whichever network that is.
        let mut cards = Vec::new();
        for own in writer.own.iter().filter(|it| it.is_ipv4() == ip.is_ipv4()) {
            cards.extend(ask(*own)?);
        }
        let strangers: Vec<_> = answering.into_iter().filter(|it| !cards.contains(it)).collect();
        if strangers.is_empty() {
            return Ok(());
        }
        refusal = in_use(ip, &strangers);
        // The cluster knows the writer only by an IPv6 address, or by one behind NAT.
        if cards.is_empty() && ip.is_ipv4() {
            refusal = format!(
                "{refusal} If all of these are network cards of {}, set the sysctl net.ipv4.conf.all.arp_ignore=1 there.",
                writer.node
            );
        }
    }
    Err(CliError::Cluster(refusal))
}

fn in_use(ip: IpAddr, answering: &[String]) -> String {
    let verb = if answering.len() == 1 { "answers" } else { "answer" };
    format!(
        "{ip} is in use: {} {verb} for it. Choose a free address, or stop what has it, such as keepalived.",
        answering.join(" and ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVICE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 100));

    /// The refusal, given who answers for the service and who for the writer, if there is one.
    fn refusal(answering: &[&str], cards: Option<&[&str]>) -> Option<String> {
        let ask = |ip| {
            let all = if ip == SERVICE { answering } else { cards.unwrap() };
            Ok(all.iter().map(ToString::to_string).collect())
        };
        let writer = Writer { node: "web1".to_owned(), own: vec![[192, 0, 2, 1].into()] };
        require_silence(SERVICE, ask, || Ok(cards.map(|_| writer.clone())))
            .err()
            .map(|it| it.to_string())
    }

    #[test]
    fn only_the_writer_may_answer_for_an_address() {
        assert_eq!(refusal(&[], None), None);
        assert_eq!(refusal(&["a"], Some(&[])), None);
        assert_eq!(refusal(&["a", "b"], Some(&["a", "b"])), None);
        assert!(refusal(&["x"], None).unwrap().contains("in use: x answers"));
        assert!(refusal(&["a", "x"], Some(&["a", "b"])).unwrap().contains("in use: x answers"));
        assert!(refusal(&["a", "b"], Some(&[])).unwrap().contains("cards of web1"));
        let fail = |_| Err(io::ErrorKind::NetworkDown.into());
        assert!(require_silence(SERVICE, fail, || Ok(None)).is_err(), "nobody could be asked");
    }
}
