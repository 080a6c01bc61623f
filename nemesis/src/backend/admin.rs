//! HTTP client for the admin API of the system under test: leader queries and membership changes.
//!
//! The requests come from the system file, through `cluster.json`.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::linux::netfilter::everywhere;

use crate::fault::MembershipChange;
use crate::fault::node::NodeId;
use crate::os::https::{ClientConfig, ServerNames, Trust, https_config};

/// The admin requests that a system supports. All are optional.
///
/// In URLs and bodies, `{url}` stands for the base URL of the node that receives the request. `{node}`,
/// `{node_url}` and `{address}` stand for the name, base URL and address of the node that the request is
/// about.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Requests {
    /// Queries the current leader.
    pub leader: Option<LeaderQuery>,
    /// Adds a node to the cluster.
    pub add: Option<Request>,
    /// Removes a node from the cluster.
    pub remove: Option<Request>,
    /// Transfers leadership to a node.
    pub transfer: Option<Request>,
    /// Lists the members. Used to verify that a membership change took effect.
    pub members: Option<MembersQuery>,
}

impl Requests {
    /// The requests for kvnode.
    pub fn of_kvnode() -> Requests {
        let member = r#"{"id":"{node}","http":"{address}:8000","raft":"{address}:9000"}"#;
        let requests = serde_json::json!({
            "leader": {
                "url": "{url}/status", "pointer": "/leader", "term_pointer": "/term",
                "candidate": { "pointer": "/role", "equals": "candidate" },
            },
            "add": { "method": "POST", "url": "{url}/cluster/members", "body": member },
            "remove": { "method": "DELETE", "url": "{url}/cluster/members/{node}" },
            "transfer": { "method": "POST", "url": "{url}/cluster/transfer", "body": r#"{"to":"{node}"}"# },
            "members": { "url": "{url}/cluster/members", "pointer": "/members", "name": "/id" },
        });
        serde_json::from_value(requests).expect("these are valid requests")
    }
}

/// A request for the current leader, and how to read its response.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaderQuery {
    /// The HTTP method. Default: `GET`.
    #[serde(default = "get")]
    pub method: String,
    /// The URL template, for example `{url}/status`.
    pub url: String,
    /// The request body, sent as `application/json`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
    /// JSON pointer (RFC 6901) to the leader in the response, for example `/leader`.
    pub pointer: String,
    /// If set, the responding node is the leader when the value at `pointer` equals this. Otherwise the value
    /// at `pointer` is the leader's name or address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub equals: Option<Value>,
    /// JSON pointer to the term or epoch. If responses differ, the highest term wins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term_pointer: Option<String>,
    /// The condition under which a node is a candidate. If unset, the first node to report a newer term is
    /// assumed to be the candidate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub candidate: Option<Standing>,
}

/// A condition on a response: the value at `pointer` equals `equals`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Standing {
    /// JSON pointer, for example `/role`.
    pub pointer: String,
    /// The expected value, for example `candidate`.
    pub equals: Value,
}

/// A request for the cluster's members, and how to read its response.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MembersQuery {
    /// The HTTP method. Default: `GET`.
    #[serde(default = "get")]
    pub method: String,
    /// The URL template, for example `{url}/cluster/members`.
    pub url: String,
    /// The request body, sent as `application/json`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
    /// JSON pointer to the list of members, for example `/members`.
    pub pointer: String,
    /// JSON pointer to the name within each list element. If unset, each element is a name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

/// One HTTP request with placeholders.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// The HTTP method. Default: `GET`.
    #[serde(default = "get")]
    pub method: String,
    /// The URL template, for example `{url}/cluster/members/{node}`.
    pub url: String,
    /// The request body, sent as `application/json`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
}

fn get() -> String {
    "GET".to_owned()
}

/// The base URL and address of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// Base URL without a trailing slash, for example `http://10.99.0.1:8000`.
    pub url: String,
    /// The address that the other nodes use for this node.
    pub address: String,
}

/// One node's view of the leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// The node that responded.
    pub node: NodeId,
    /// Its term or epoch, or 0 if the system reports none.
    pub term: u64,
    /// The leader according to this node.
    pub leader: Option<NodeId>,
    /// Whether the node is a candidate; `None` if the query has no `candidate` condition.
    pub candidate: Option<bool>,
}

/// Sends admin requests to the system under test. It never retries.
pub struct AdminClient {
    requests: Requests,
    endpoints: BTreeMap<NodeId, Endpoint>,
    http: reqwest::blocking::Client,
    tls: ClientConfig,
    server_names: ServerNames,
    other: Option<AskOtherwise>,
    member_requests: Option<Box<dyn MemberRequests>>,
}

fn http_builder(tls: &ClientConfig) -> reqwest::blocking::ClientBuilder {
    // A proxy from the environment or a redirect would send the request to the wrong node.
    reqwest::blocking::Client::builder()
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .pool_max_idle_per_host(0)
        .tls_backend_preconfigured(tls.clone())
}

/// Reads and changes the membership by other means than the HTTP [`Requests`].
pub trait MemberRequests: Send + Sync {
    /// Whether this implementation can make `change`. A replacement is never requested as such: it is made as a removal
    /// and an addition.
    fn knows(&self, change: MembershipChange) -> bool;

    /// Sends the node `asked` a request to apply `change` to the node `member`.
    ///
    /// # Errors
    /// Why the request failed.
    fn change(&self, change: MembershipChange, asked: &NodeId, member: &NodeId) -> Result<(), String>;

    /// Whether it can list the members.
    fn knows_members(&self) -> bool;

    /// The members according to the node `asked`.
    ///
    /// # Errors
    /// Why the request failed.
    fn members(&self, asked: &NodeId) -> Result<Vec<NodeId>, String>;
}

/// Queries all nodes for the leader by other means than HTTP, within a timeout. Each result is a term (0 if
/// the system reports none) and the leader in that term.
pub type AskOtherwise = Box<dyn Fn(Duration) -> Vec<(u64, NodeId)> + Send + Sync>;

impl AdminClient {
    /// Sets how HTTPS servers are verified and named.
    pub fn set_tls(&mut self, tls: ClientConfig, names: ServerNames) -> reqwest::Result<()> {
        self.http = http_builder(&tls).build()?;
        (self.tls, self.server_names) = (tls, names);
        Ok(())
    }

    /// Creates a client for these nodes. It trusts this machine's certificate authorities.
    ///
    /// # Errors
    /// If the HTTP client cannot be built.
    pub fn new(requests: Requests, endpoints: BTreeMap<NodeId, Endpoint>) -> io::Result<AdminClient> {
        let tls = https_config(None, &Trust::System)?;
        Ok(AdminClient {
            requests,
            endpoints,
            http: http_builder(&tls).build().map_err(io::Error::other)?,
            tls,
            server_names: ServerNames::default(),
            other: None,
            member_requests: None,
        })
    }

    /// Uses `ask` to find the leader, for systems that have no HTTP API or whose response a [`LeaderQuery`]
    /// cannot read.
    #[must_use]
    pub fn asking(mut self, ask: AskOtherwise) -> AdminClient {
        self.other = Some(ask);
        self
    }

    /// Uses `requests` instead of HTTP for each membership request that it supports.
    #[must_use]
    pub fn with_member_requests(mut self, requests: Box<dyn MemberRequests>) -> AdminClient {
        self.member_requests = Some(requests);
        self
    }

    /// Queries all nodes concurrently and returns the leader that most of them report. Only responses that
    /// arrive within `timeout` and have the newest term count.
    pub fn leader(&self, timeout: Duration) -> Option<NodeId> {
        if let Some(ask) = &self.other {
            return elect(ask(timeout));
        }
        let views = self.views(timeout).into_iter();
        elect(views.filter_map(|view| Some((view.term, view.leader?))).collect())
    }

    /// Queries all nodes concurrently and returns the views of those that respond within `timeout`.
    pub fn views(&self, timeout: Duration) -> Vec<View> {
        let Some(query) = self.requests.leader.as_ref() else {
            return Vec::new();
        };
        let views = everywhere(self.endpoints.keys(), |node| self.view(query, node, timeout));
        views.into_iter().flatten().collect()
    }

    fn view(&self, query: &LeaderQuery, node: &NodeId, timeout: Duration) -> Option<View> {
        let answer = self
            .send((&query.method, &query.url, &query.body), node, node, timeout)
            .ok()?;
        let json: Value = serde_json::from_str(&answer).ok()?;
        let term = query.term_pointer.as_ref().and_then(|pointer| {
            let term = json.pointer(pointer)?;
            term.as_u64().or_else(|| term.as_str()?.parse().ok())
        });
        let found = json.pointer(&query.pointer);
        let leader = match &query.equals {
            Some(value) => (found == Some(value)).then(|| node.clone()),
            None => found.and_then(|found| self.node_named(found.as_str()?)),
        };
        let standing = |standing: &Standing| json.pointer(&standing.pointer) == Some(&standing.equals);
        Some(View {
            node: node.clone(),
            term: term.unwrap_or(0),
            leader,
            candidate: query.candidate.as_ref().map(standing),
        })
    }

    fn node_named(&self, name: &str) -> Option<NodeId> {
        let nodes = self.endpoints.iter();
        let named = Vec::from_iter(nodes.filter(|(node, endpoint)| refers_to(name, node, &endpoint.address)));
        // If several nodes match because they share a host, tell them apart by their client ports.
        let has_port = |url: &str| {
            let port = url.rfind(':').map(|at| &url[at..]);
            port.is_some_and(|port| name.split('/').any(|part| part.ends_with(port)))
        };
        let (node, _) = named
            .iter()
            .find(|(_, endpoint)| named.len() == 1 || has_port(&endpoint.url))?;
        Some((*node).clone())
    }

    /// Whether a leader query is configured.
    pub fn knows_leader(&self) -> bool {
        self.requests.leader.is_some()
    }

    /// Whether a members query is configured.
    pub fn knows_members(&self) -> bool {
        self.requests.members.is_some()
            || self
                .member_requests
                .as_ref()
                .is_some_and(|other| other.knows_members())
    }

    /// Returns the cluster's members according to the leader or, failing that, the first other node that
    /// responds.
    ///
    /// # Errors
    /// The error from the last node that was tried.
    pub fn members(&self, timeout: Duration) -> Result<Vec<NodeId>, String> {
        if let Some(other) = self
            .member_requests
            .as_ref()
            .filter(|other| other.knows_members())
        {
            return self.ask_in_turn(None, timeout, |asked| other.members(asked));
        }
        let query = self
            .requests
            .members
            .as_ref()
            .ok_or("the system file has no [requests.members]")?;
        self.ask_in_turn(None, timeout, |asked| {
            query.names(&self.send((&query.method, &query.url, &query.body), asked, asked, timeout)?)
        })
    }

    /// Whether the requests for this membership change are configured.
    pub fn knows(&self, change: MembershipChange) -> bool {
        match change {
            MembershipChange::Replace => {
                self.knows(MembershipChange::Remove) && self.knows(MembershipChange::Add)
            }
            change => {
                self.request(change).is_some()
                    || self
                        .member_requests
                        .as_ref()
                        .is_some_and(|other| other.knows(change))
            }
        }
    }

    fn request(&self, change: MembershipChange) -> Option<&Request> {
        match change {
            MembershipChange::Add => self.requests.add.as_ref(),
            MembershipChange::Remove => self.requests.remove.as_ref(),
            MembershipChange::Transfer => self.requests.transfer.as_ref(),
            // A replacement is a removal followed by an addition.
            MembershipChange::Replace => None,
        }
    }

    /// Requests a membership change for `node`. Tries the leader first, then the other nodes until one
    /// accepts.
    ///
    /// # Errors
    /// The error from the last node that was tried.
    pub fn change(
        &self,
        change: MembershipChange,
        node: &NodeId,
        timeout: Duration,
    ) -> Result<String, String> {
        if let Some(other) = self.member_requests.as_ref().filter(|other| other.knows(change)) {
            return self.ask_in_turn(Some(node), timeout, |asked| {
                other.change(change, asked, node)?;
                Ok(format!("{asked} accepted the request"))
            });
        }
        let request = self
            .request(change)
            .ok_or_else(|| format!("the system file has no request for the membership change {change:?}"))?;
        self.ask_in_turn(Some(node), timeout, |asked| {
            let answer = self.send(
                (&request.method, &request.url, &request.body),
                asked,
                node,
                timeout,
            )?;
            Ok(format!("{asked} accepted the request: {}", answer.trim()))
        })
    }

    /// Calls `ask` on the leader, then on each other node except `skipped`, until one call succeeds.
    fn ask_in_turn<T>(
        &self,
        skipped: Option<&NodeId>,
        timeout: Duration,
        ask: impl Fn(&NodeId) -> Result<T, String>,
    ) -> Result<T, String> {
        let leader = self.leader(timeout);
        let is_other = |node: &&NodeId| Some(*node) != skipped && Some(*node) != leader.as_ref();
        let mut last = "there is no node to send the request to".to_owned();
        for asked in leader.iter().chain(self.endpoints.keys().filter(is_other)) {
            match ask(asked) {
                Ok(answer) => return Ok(answer),
                Err(error) => last = format!("{asked}: {error}"),
            }
        }
        Err(last)
    }

    fn send(
        &self,
        (method, url, body): (&str, &str, &Option<String>),
        asked: &NodeId,
        about: &NodeId,
        timeout: Duration,
    ) -> Result<String, String> {
        let fill = |text: &str| {
            let base = |node: &NodeId| self.endpoints.get(node).map_or("", |end| end.url.as_str());
            let address = self.endpoints.get(about).map_or("", |end| end.address.as_str());
            text.replace("{url}", base(asked))
                .replace("{node_url}", base(about))
                .replace("{node}", about.as_str())
                .replace("{address}", address)
        };
        let method = reqwest::Method::from_bytes(method.as_bytes()).map_err(|error| error.to_string())?;
        let (mut http, mut url) = (self.http.clone(), fill(url));
        if let Some(authority) = url
            .strip_prefix("https://")
            .and_then(|rest| rest.split('/').next())
            && let Ok(node) = authority.parse::<SocketAddr>()
            && let Some(name) = self.server_names.of(node)
        {
            url = url.replacen(authority, &format!("{name}:{}", node.port()), 1);
            let named = http_builder(&self.tls).resolve(name, node);
            http = named.build().map_err(|error| error.to_string())?;
        }
        let mut call = http.request(method, url).timeout(timeout);
        if let Some(body) = body {
            call = call.header("content-type", "application/json").body(fill(body));
        }
        let answer = call.send().map_err(|error| error.to_string())?;
        let status = answer.status();
        let text = answer.text().map_err(|error| error.to_string())?;
        if status.is_success() {
            Ok(text)
        } else {
            Err(format!("{status} {}", text.trim()))
        }
    }
}

impl MembersQuery {
    fn names(&self, answer: &str) -> Result<Vec<NodeId>, String> {
        let json: Value = serde_json::from_str(answer).map_err(|error| error.to_string())?;
        let list = json
            .pointer(&self.pointer)
            .and_then(Value::as_array)
            .ok_or_else(|| format!("the response has no list at {}: {answer}", self.pointer))?;
        let name = |member: &Value| {
            let name = match &self.name {
                Some(pointer) => member.pointer(pointer)?,
                None => member,
            };
            name.as_str()?.parse().ok()
        };
        list.iter()
            .map(|member| {
                name(member).ok_or_else(|| format!("a member in the response has no name: {member}"))
            })
            .collect()
    }
}

/// Whether the leader `name` that a system reported refers to this node. It may be the node's name (`n1`), its bare
/// address, its address with a port (`10.0.0.1:2380`), or a URL with that address.
pub fn refers_to(name: &str, node: &NodeId, address: &str) -> bool {
    let host = name.split_once("://").map_or(name, |(_, rest)| rest);
    let host = host.split(['/', ':']).next().unwrap_or(host);
    node.as_str() == name
        || !host.is_empty() && address == host
        || (host, address) == ("localhost", "127.0.0.1")
}

/// Returns the leader reported most often in the newest term. Ties go to the first by name.
fn elect(answers: Vec<(u64, NodeId)>) -> Option<NodeId> {
    let newest = answers.iter().map(|(term, _)| *term).max()?;
    let mut votes: BTreeMap<NodeId, usize> = BTreeMap::new();
    for (_, leader) in answers.into_iter().filter(|(term, _)| *term == newest) {
        *votes.entry(leader).or_default() += 1;
    }
    let most = votes.values().copied().max()?;
    votes
        .into_iter()
        .find(|(_, count)| *count == most)
        .map(|(leader, _)| leader)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_term_beats_more_voices() {
        let n = NodeId::numbered;
        assert_eq!(elect(vec![(3, n(1)), (3, n(1)), (4, n(2))]), Some(n(2)));
        assert_eq!(elect(vec![(0, n(3)), (0, n(1)), (0, n(3))]), Some(n(3)));
        assert_eq!(elect(Vec::new()), None);
    }

    #[test]
    fn a_leader_may_be_reported_by_its_address() {
        let endpoint = |number: usize| {
            let (url, address) = (String::new(), format!("10.99.0.{number}"));
            (NodeId::numbered(number), Endpoint { url, address })
        };
        let endpoints = (1..=12).map(endpoint).collect();
        let client = AdminClient::new(Requests::default(), endpoints).expect("a client");
        for name in ["n12", "10.99.0.12", "http://10.99.0.12:2380/raft"] {
            assert_eq!(client.node_named(name), Some(NodeId::numbered(12)), "{name}");
        }
        assert_eq!(client.node_named("n13"), None);
        assert!(!refers_to("", &NodeId::numbered(1), ""));
    }

    #[test]
    fn leader_on_a_shared_host_is_known_by_its_port() {
        let endpoint = |number: usize| {
            let (url, address) = (format!("http://127.0.0.1:800{number}"), "127.0.0.1".to_owned());
            (NodeId::numbered(number), Endpoint { url, address })
        };
        let client = AdminClient::new(Requests::default(), (1..=3).map(endpoint).collect()).unwrap();
        for name in ["n2", "127.0.0.1:8002", "http://localhost:8002/"] {
            assert_eq!(client.node_named(name), Some(NodeId::numbered(2)), "{name}");
        }
        assert_eq!(client.node_named("127.0.0.1:9002"), None);
    }

    #[test]
    fn members_are_read_as_names_or_as_tables() {
        let query = |name: Option<&str>| MembersQuery {
            method: get(),
            url: "{url}/members".to_owned(),
            body: None,
            pointer: "/members".to_owned(),
            name: name.map(str::to_owned),
        };
        let two = Ok(vec![NodeId::numbered(1), NodeId::numbered(2)]);
        assert_eq!(query(None).names(r#"{"members":["n1","n2"]}"#), two);
        let tables = r#"{"members":[{"id":"n1"},{"id":"n2","role":"voter"}]}"#;
        assert_eq!(query(Some("/id")).names(tables), two);
        for wrong in ["{}", r#"{"members":[{"id":7}]}"#, "no json"] {
            assert!(query(Some("/id")).names(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_leader_query_is_read_from_a_plain_table() {
        let query: LeaderQuery =
            serde_json::from_str(r#"{"url":"{url}/status","pointer":"/leader","term_pointer":"/term"}"#)
                .expect("a query");
        assert_eq!((query.method.as_str(), query.equals), ("GET", None));
    }
}
