//! Linux mechanisms that the backends share: iptables and tc, link probes, and file damage.

pub(crate) mod damage;
pub(crate) mod netfilter;
pub(crate) mod prober;
pub(crate) mod rules;
pub(crate) mod vdso;
