//! Gives the nemesis the operator actions of a system file.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use nemesis::{Nemesis, NodeId};
use ordeal_model::{Bindings, CustomKind, Member, System};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::shell::Script;
use crate::client::Client;

/// How long an action's shell command may take.
const SHELL_LIMIT: Duration = Duration::from_secs(10);

/// The runtime and the client that actions use, which exist only once the cluster is ready.
#[derive(Clone, Default)]
pub(super) struct Operator(Arc<Mutex<Option<(Handle, Client)>>>);

impl Operator {
    /// Defines the system's actions. Their shell commands run in `folder`.
    pub(super) fn of(system: &System, members: &[Member], folder: &Path, nemesis: &mut Nemesis) -> Self {
        let operator = Self::default();
        for (name, fault) in system.deployment.faults.clone() {
            if matches!(fault.kind, CustomKind::Damage(..)) {
                continue;
            }
            let (operator, system) = (operator.clone(), system.clone());
            let (members, folder) = (members.to_vec(), folder.to_owned());
            nemesis.define_action(&name, move |node: &NodeId| {
                let member = members.iter().find(|member| member.id == *node);
                let ((runtime, client), member) = (operator.connection()?, member.ok_or("unknown node")?);
                runtime.block_on(act(&system, &fault.kind, (&client, member), &folder))
            });
        }
        operator
    }

    /// Enables the actions. Must be called inside the runtime that will run them.
    pub(super) fn connect(&self, client: &Client) {
        *self.0.lock() = Some((Handle::current(), client.clone()));
    }

    pub(super) fn connection(&self) -> Result<(Handle, Client), String> {
        Ok(self.0.lock().clone().ok_or("the cluster is not ready yet")?)
    }
}

/// Performs an operator action at a member. A shell command runs in `folder`.
pub async fn act(
    system: &System,
    kind: &CustomKind,
    (client, member): (&Client, &Member),
    folder: &Path,
) -> Result<(), String> {
    let bound = bindings(system, client, member);
    match kind {
        CustomKind::Request(request) => client.act(system, request, member.client, bound).await.map(drop),
        CustomKind::Shell(template) => {
            let script = Script::in_folder(template.fill_shell(&bound), folder);
            script.run(SHELL_LIMIT).await.map(drop)
        }
        CustomKind::Damage(..) => unreachable!("damage is no action"),
    }
}

/// The placeholders of a request or command for `member`.
pub(super) fn bindings<'a>(system: &'a System, client: &Client, member: &Member) -> Bindings<'a> {
    let here = system.here.as_deref().unwrap_or(Path::new("."));
    let bound = Bindings::new().text("port", member.client.port().to_string());
    let bound = (system.params.iter()).fold(bound, |bound, (name, text)| bound.text(name, text));
    bound
        .text("node", member.id.as_str())
        .text("address", client.address_of(member))
        .text("here", here.to_string_lossy())
}
