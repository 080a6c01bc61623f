//! What a system file says about running its nodes on loopback, without namespaces.

use super::System;
use crate::system::{DriverKind, Role, Template};

impl System {
    /// Whether nodes tell each other their addresses, so that all must use the same address for a node.
    pub fn advertises(&self) -> bool {
        let mut names = self.node_templates().flat_map(Template::placeholders);
        names.any(|name| name.split('.').next() == Some("advertise") && !self.params.contains_key(name))
    }

    /// Why the nodes cannot run on loopback, and what to change.
    pub fn unfit_for_loopback(&self) -> Option<&'static str> {
        let deployment = &self.deployment;
        let roles = || deployment.roles.values();
        let has_fixed_port =
            roles().any(|role| role.port.is_some()) || self.ready.iter().any(|it| it.port.is_some());
        if self.driver == DriverKind::StdinJson || self.is_embedded() {
            Some("stdin-json nodes and embedded stores need the full lab")
        } else if self
            .node_templates()
            .any(|it| it.contains("0.0.0.0") || it.contains("[::]"))
        {
            Some("its nodes would listen on the machine's network; replace 0.0.0.0 or [::] with {address}")
        } else if self.node.user.is_some() || roles().any(|role| role.user.is_some()) {
            Some("only the full lab can run a node as another user; remove `user`")
        } else if self.node.localhost && has_fixed_port {
            Some("with `localhost`, Ordeal chooses the ports; give them only in `port` and `ports` of [node]")
        } else {
            None
        }
    }

    /// The templates that configure a node.
    fn node_templates(&self) -> impl Iterator<Item = &Template> {
        let (node, deployment) = (&self.node, &self.deployment);
        (node.command.iter().chain(node.env.values()))
            .chain(node.files.values())
            .chain(&node.member)
            .chain(self.node.args.templates())
            .chain(&self.node.before_start)
            .chain(&self.node.after_start)
            .chain(deployment.roles.values().flat_map(Role::templates))
            .chain(deployment.roles.values().flat_map(|role| &role.member))
    }
}
