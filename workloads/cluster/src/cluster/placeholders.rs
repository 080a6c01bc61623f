//! The addresses and ports of the lab's nodes, and the values of the placeholders in their templates.

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;

use nemesis::NodeId;
use nemesis::backend::lab::address_of;
use ordeal_model::{Bindings, System};

/// Who uses an address. On loopback, a node listens on one address, and the others reach it through proxies.
#[derive(Clone, Copy)]
pub(super) enum Viewer {
    /// The node with this index.
    Node(usize),
    /// A client, or a command that the runner starts.
    Client,
}

/// The address at which `viewer` reaches a declared `port` of the node at `place`.
pub(super) fn socket(system: &System, viewer: Viewer, place: usize, port: u16) -> SocketAddr {
    let startup = &system.node;
    match (&startup.addresses, viewer) {
        (Some(addresses), Viewer::Node(viewer)) => addresses.seen_by(viewer, place, port).into(),
        (Some(addresses), Viewer::Client) => addresses.public(place, port).into(),
        (None, _) if startup.localhost => (Ipv4Addr::LOCALHOST, port).into(),
        (None, _) => (address_of(place), port).into(),
    }
}

fn address(system: &System, viewer: Viewer, place: usize) -> String {
    socket(system, viewer, place, 0).ip().to_string()
}

/// The address to which requests for a node are sent: its client port, or the port of its first role if it serves no
/// clients.
pub(super) fn endpoint(system: &System, place: usize) -> SocketAddr {
    let deployment = &system.deployment;
    let of_role = deployment.roles_at(place).find_map(|role| role.port);
    let port = of_role.filter(|_| !deployment.serves_clients(place));
    socket(
        system,
        Viewer::Client,
        place,
        port.unwrap_or_else(|| system.ports_of(place)[0]),
    )
}

/// The placeholders for the ports of the node at `place`, with `prefix` before each name. The client port comes first.
fn ports(system: &System, viewer: Viewer, place: usize, prefix: &str) -> Vec<(String, u16)> {
    let declared = system.node.ports_at(place);
    let seen = |(name, port)| {
        (
            format!("{prefix}{name}"),
            socket(system, viewer, place, port).port(),
        )
    };
    declared.into_iter().map(seen).collect()
}

/// Adds the system file's `params` to `defaults`. A param overrides a default of the same name, so that a file that
/// defines that name itself keeps its own value.
fn with_params<'a>(system: &'a System, defaults: Bindings<'a>) -> Bindings<'a> {
    (system.params.iter()).fold(defaults, |bound, (name, text)| bound.text(name, text))
}

/// Adds the placeholders that identify the node at `place`: its name, address, index and ports.
fn with_member<'a>(system: &'a System, bound: Bindings<'a>, viewer: Viewer, place: usize) -> Bindings<'a> {
    let advertised = ports(system, Viewer::Client, place, "advertise.");
    let ports = ports(system, viewer, place, "").into_iter().chain(advertised);
    let bound = bound.text("advertise", address(system, Viewer::Client, place));
    let defaults = ports.fold(bound, |bound, (name, port)| bound.named(name, port.to_string()));
    with_params(system, defaults.text("index0", place.to_string()))
        .text("node", NodeId::numbered(place + 1).as_str())
        .text("address", address(system, viewer, place))
        .text("index", (place + 1).to_string())
}

/// Binds `{first}` to the address of the node at `place`, and placeholders such as `{first.port}` to its ports.
pub(super) fn with_first<'a>(
    system: &System,
    bound: Bindings<'a>,
    viewer: Viewer,
    place: usize,
) -> Bindings<'a> {
    let ports = ports(system, viewer, place, "first.").into_iter();
    (ports.filter(|(name, _)| !system.params.contains_key(name)))
        .fold(bound, |bound, (name, port)| bound.named(name, port.to_string()))
        .text("first", address(system, viewer, place))
}

/// The placeholders of the node at `place` in a cluster of `nodes` nodes, except for those that are paths.
pub(super) fn of_node(system: &System, nodes: usize, viewer: Viewer, place: usize) -> Bindings<'_> {
    let node = &system.node;
    let of_member = |place| with_member(system, Bindings::new(), viewer, place);
    let fill = |place| Some(node.member.as_ref()?.fill(&of_member(place)));
    let members = Vec::from_iter((0..nodes).filter_map(fill));
    let peers = Vec::from_iter((0..nodes).filter(|other| *other != place).filter_map(fill));
    let lists = Bindings::new()
        .text("peers", peers.join(&node.separator))
        .json("peers...", peers.into())
        .json("members...", members.clone().into());
    let bound = with_first(system, with_member(system, lists, viewer, place), viewer, 0)
        .text("nodes", nodes.to_string())
        .text("members", members.join(&node.separator));
    with_roles(system, bound, nodes, viewer)
}

/// Adds the placeholders that name the nodes of each role, such as `{master.members}`.
pub(super) fn with_roles<'a>(
    system: &System,
    mut bound: Bindings<'a>,
    nodes: usize,
    viewer: Viewer,
) -> Bindings<'a> {
    let of_member = |place| with_member(system, Bindings::new(), viewer, place);
    for (name, role) in &system.deployment.roles {
        let places = role.nodes.places(nodes);
        let member = |place| {
            let port = role.port.unwrap_or_else(|| ports(system, viewer, place, "")[0].1);
            match &role.member {
                Some(member) => member.fill(&of_member(place).text("port", port.to_string())),
                None => format!("{}:{port}", address(system, viewer, place)),
            }
        };
        let list = |places: Range<usize>| Vec::from_iter(places.map(member)).join(&system.node.separator);
        bound = bound
            .named(format!("{name}.first"), address(system, viewer, places.start))
            .named(format!("{name}.nodes"), places.len().to_string())
            .named(format!("{name}.members"), list(places));
    }
    bound
}
