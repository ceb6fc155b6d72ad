//! The console. It has one screen, the overview, which the node renders.

mod html;

use broker::monitor::DirSample;
use broker::{BrokerConfig, ListenerConfig};
use metadata::Image;

use self::html::{Html, element, leaf, meter, sentence};
use super::overview::Overview;
use super::server::{Response, Status};
use crate::commands::cluster::health::{self, BROKEN, DEGRADED, Health};
use crate::progress::bytes;
use crate::settings::cluster::address;
use crate::settings::security::{is_open, securing_lines};

pub(super) fn style() -> Response {
    Response::new(Status::Ok, "text/css", include_str!("console.css"))
}

pub(super) fn script() -> Response {
    Response::new(Status::Ok, "text/javascript", include_str!("console.js"))
}

/// Without `has_rights`, the page shows no more than the metrics do.
pub(super) fn page(config: &BrokerConfig, overview: &Overview, has_rights: bool) -> Response {
    let identity = format!(
        "Node {} · cluster {} · version {}",
        config.node_id,
        overview.image.cluster_id(),
        env!("CARGO_PKG_VERSION")
    );
    let mut parts = vec![leaf("h1", "Overview"), leaf("p class=identity", identity)];
    let open = config.listeners.iter().filter(|it| is_open(config, it));
    parts.extend(open.map(|it| open_listener(config, it)));
    parts.push(verdict(&overview.health, has_rights));
    if has_rights {
        parts.extend([
            figures(&overview.image),
            nodes(overview),
            disks(&overview.dirs),
        ]);
    }
    let page = include_str!("page.html").replace("<main></main>", element("main", parts).as_str());
    Response::new(Status::Ok, "text/html; charset=utf-8", page)
}

fn open_listener(config: &BrokerConfig, listener: &ListenerConfig) -> Html {
    let at = address(&listener.host, listener.port);
    let what = format!(
        "whoever can reach `{at}` gets in without a login. To require one, run `ottla user create NAME`, add these settings, and restart the node"
    );
    element(
        "section class='notice bad'",
        [
            leaf(
                "h2",
                format!("The listener {} is open to the network", listener.name),
            ),
            sentence("p", &what),
            leaf("pre tabindex=0", securing_lines(config).join("\n")),
            sentence("p class=quiet", "`docs/operating/security.md` has the rest"),
        ],
    )
}

fn verdict(health: &Health, has_rights: bool) -> Html {
    let (open, title) = match health.status.as_str() {
        BROKEN => (
            "section class='notice bad'",
            "Broken: a part of the cluster cannot be used",
        ),
        DEGRADED => (
            "section class='notice warn'",
            "Degraded: the cluster works, but has less to spare",
        ),
        _ => (
            "section class='notice good'",
            "Healthy: all nodes run, and all replicas are in sync",
        ),
    };
    if !has_rights {
        let why = "the details need rights, and the console has no login. Run `ottla cluster health` with your credentials";
        return element(open, [leaf("h2", title), sentence("p class=quiet", why)]);
    }
    let findings = health.findings.iter().map(|it| {
        element(
            "li",
            [sentence("p", &it.what), sentence("p class=quiet", &it.next)],
        )
    });
    element(
        open,
        [
            leaf("h2", title),
            sentence("p class=quiet", &health::restart_advice(health)),
            element("ul", findings),
        ],
    )
}

fn figures(image: &Image) -> Html {
    let partitions = || image.topics().flat_map(|it| it.partitions.values());
    let figures = [
        ("Topics", image.topics().count()),
        ("Partitions", image.partition_count()),
        (
            "Under-replicated",
            partitions()
                .filter(|it| it.isr.len() < it.replicas.len())
                .count(),
        ),
        (
            "Without a leader",
            partitions().filter(|it| !it.has_leader()).count(),
        ),
    ];
    element(
        "dl",
        figures.map(|(name, count)| element("div", [leaf("dt", name), leaf("dd", count)])),
    )
}

fn nodes(
    Overview {
        brokers, quorum, ..
    }: &Overview,
) -> Html {
    let voters = || {
        quorum
            .iter()
            .flat_map(|it| &it.voters)
            .map(|it| it.replica_id)
    };
    let role = |id| match quorum {
        None => "unknown",
        Some(quorum) if quorum.leader == id => "active controller",
        Some(_) if voters().any(|it| it == id) => "voter",
        Some(_) => "observer",
    };
    let of_brokers = brokers.iter().map(|it| {
        let state = match it.state.as_str() {
            // Only a controller fences brokers.
            _ if quorum.is_none() => leaf("td", "unknown"),
            "active" => leaf("td class='state good'", &it.state),
            "drained" => leaf("td class='state warn'", &it.state),
            _ => leaf("td class='state bad'", &it.state),
        };
        let rack = it.rack.as_deref().unwrap_or("–");
        let words = [role(it.node), &it.address, rack].map(|it| leaf("td", it));
        let numbers = [it.leads, it.replicas, it.behind].map(|it| leaf("td class=number", it));
        element(
            "tr",
            [leaf("th scope=row", it.node), state]
                .into_iter()
                .chain(words)
                .chain(numbers),
        )
    });
    let of_controllers = voters()
        .filter(|id| brokers.iter().all(|it| it.node != *id))
        .map(|id| {
            element(
                "tr",
                [
                    leaf("th scope=row", id),
                    leaf("td", "no broker"),
                    leaf("td colspan=6", role(id)),
                ],
            )
        });
    table(
        "Nodes",
        &["Node", "State", "Quorum", "Address", "Rack"],
        &["Leads", "Replicas", "Not in sync"],
        of_brokers.chain(of_controllers),
    )
}

fn disks(dirs: &[DirSample]) -> Html {
    let size = |it: Option<u64>| leaf("td class=number", it.map_or("–".to_owned(), bytes));
    let rows = dirs.iter().map(|it| {
        let state = match (it.is_online, it.is_full) {
            (false, _) => leaf("td class='state bad'", "offline"),
            (true, true) => leaf("td class='state bad'", "full"),
            (true, false) => leaf("td class='state good'", "online"),
        };
        let used = it
            .free_bytes
            .zip(it.total_bytes)
            .map(|(free, all)| meter(1.0 - free as f64 / all as f64));
        element(
            "tr",
            [
                leaf("td", it.path.display()),
                state,
                element("td", used),
                size(it.free_bytes),
                size(it.total_bytes),
            ],
        )
    });
    table(
        "Disks of this node",
        &["Directory", "State", "Used"],
        &["Free", "Size"],
        rows,
    )
}

/// The columns with words come before those with numbers.
fn table(title: &str, words: &[&str], numbers: &[&str], rows: impl Iterator<Item = Html>) -> Html {
    let headings = words
        .iter()
        .map(|it| leaf("th", it))
        .chain(numbers.iter().map(|it| leaf("th class=number", it)));
    let table = element(
        "table",
        [
            element("thead", [element("tr", headings)]),
            element("tbody", rows),
        ],
    );
    element(
        "section",
        [
            leaf("h2", title),
            element("div class=scrolls tabindex=0", [table]),
        ],
    )
}
