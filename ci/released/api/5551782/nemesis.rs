//! Uses the public items of `nemesis` at 5551782 that no earlier record uses in the same way.
//! Written by ci/released/record_api.py; do not edit.
#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction)]
fn f21<'s, Z: nemesis::Backend>(a0: &'s mut Z, a1: &nemesis::NodeId, a2: &nemesis::fault::Trigger, a3: nemesis::backend::OnDiskCall) -> std::result::Result<nemesis::backend::DiskTrap, nemesis::BackendError> { <Z as nemesis::Backend>::trap_disk_call(a0, a1, a2, a3) }
fn f24<'s, Z: nemesis::Backend>(a0: &'s Z) -> bool { <Z as nemesis::Backend>::selects_files(a0) }
fn f25<'s, Z: nemesis::Backend>(a0: &'s mut Z, a1: &nemesis::NodeId, a2: nemesis::fault::Damage, a3: &nemesis::fault::FilePattern, a4: u64) -> std::result::Result<nemesis::probe::Probe, nemesis::BackendError> { <Z as nemesis::Backend>::damage_files(a0, a1, a2, a3, a4) }
fn f28<'s, Z: nemesis::Backend>(a0: &'s mut Z) -> std::collections::BTreeMap<nemesis::NodeId, std::string::String> { <Z as nemesis::Backend>::instances(a0) }
fn f49<'s>(a0: &'s nemesis::Fault) -> std::option::Option<nemesis::fault::ExtendedFault> { <nemesis::Fault>::extended(a0) }
fn f50<'s>(a0: &'s nemesis::Fault) -> std::option::Option<&'s str> { <nemesis::Fault>::action(a0) }
fn f51<'s>(a0: &'s nemesis::Fault) -> &'s str { <nemesis::Fault>::label(a0) }
fn f52(a0: nemesis::Fault, a1: nemesis::fault::Trigger) -> nemesis::Fault { <nemesis::Fault>::when(a0, a1) }
fn f53<'s>(a0: &'s nemesis::Fault) -> std::option::Option<(nemesis::fault::Trigger, nemesis::Fault)> { <nemesis::Fault>::trigger(a0) }
fn f54<'s>(a0: &'s nemesis::Fault, a1: &nemesis::NodeId, a2: &[nemesis::NodeId]) -> nemesis::Fault { <nemesis::Fault>::caused_by(a0, a1, a2) }
fn f55<'s>(a0: &'s nemesis::Fault) -> bool { <nemesis::Fault>::targets_others(a0) }
fn f56<'s>(a0: &'s nemesis::Fault) -> std::option::Option<nemesis::Fault> { <nemesis::Fault>::untriggered(a0) }
fn f57<__S>(a0: &nemesis::Fault, a1: __S) -> std::result::Result<__S::Ok, __S::Error> where __S: serde::Serializer { <nemesis::Fault>::serialize::<__S>(a0, a1) }
fn f58<'de, __D>(a0: __D) -> std::result::Result<nemesis::Fault, __D::Error> where __D: serde::de::Deserializer<'de> { <nemesis::Fault>::deserialize::<__D>(a0) }
fn f65(v: nemesis::Fault) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::convert::From<nemesis::fault::ExtendedFault> + serde::Serialize + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::fmt::Display { v }
fn f97<'s>(a0: &'s mut nemesis::Nemesis, a1: &str, a2: impl std::ops::FnMut(&nemesis::NodeId) -> std::result::Result<(), std::string::String> + std::marker::Send + 'static) { <nemesis::Nemesis>::define_action(a0, a1, a2) }
fn f109<'s>(a0: &'s nemesis::Nemesis, a1: &nemesis::Target) -> std::result::Result<std::vec::Vec<nemesis::NodeId>, nemesis::NemesisError> { <nemesis::Nemesis>::select(a0, a1) }
fn f110<'s>(a0: &'s mut nemesis::Nemesis, a1: &nemesis::NodeId, a2: &nemesis::fault::Trigger, a3: nemesis::backend::OnDiskCall) -> std::result::Result<nemesis::backend::DiskTrap, nemesis::NemesisError> { <nemesis::Nemesis>::trap_disk_call(a0, a1, a2, a3) }
fn f152(v: &nemesis::ProcessTree) { match v { nemesis::ProcessTree { .. } => { } } }
fn f153<'s>(a0: &'s nemesis::ProcessTree, a1: &mut std::process::Command) { <nemesis::ProcessTree>::prepare(a0, a1) }
fn f154<'s>(a0: &'s nemesis::ProcessTree, a1: std::option::Option<i32>) -> std::io::Result<bool> { <nemesis::ProcessTree>::kill(a0, a1) }
fn f155<'s>(a0: &'s nemesis::ProcessTree, a1: i32) -> std::io::Result<()> { <nemesis::ProcessTree>::pause(a0, a1) }
fn f156<'s>(a0: &'s nemesis::ProcessTree, a1: i32) -> std::io::Result<()> { <nemesis::ProcessTree>::resume(a0, a1) }
fn f157<'s>(a0: &'s nemesis::ProcessTree, a1: i32) -> bool { <nemesis::ProcessTree>::is_paused(a0, a1) }
fn f158(v: nemesis::ProcessTree) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::default::Default { v }
use nemesis::Ticker as _;
fn f191(v: &nemesis::backend::DiskTrap) { match v { nemesis::backend::DiskTrap { .. } => { } } }
fn f192(a0: impl std::ops::FnOnce() + std::marker::Send + std::marker::Sync + 'static) -> nemesis::backend::DiskTrap { <nemesis::backend::DiskTrap>::new(a0) }
fn f193(v: nemesis::backend::DiskTrap) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::ops::Drop { v }
fn f194(v: nemesis::backend::OnDiskCall) -> std::boxed::Box<dyn std::ops::FnOnce(std::string::String) -> bool + std::marker::Send> { v }
use nemesis::backend::admin as _;
use nemesis::backend::admin::AdminClient as _;
use nemesis::backend::admin::AskOtherwise as _;
use nemesis::backend::admin::Endpoint as _;
use nemesis::backend::admin::LeaderQuery as _;
use nemesis::backend::admin::MembersQuery as _;
use nemesis::backend::admin::Request as _;
use nemesis::backend::admin::Requests as _;
use nemesis::backend::admin::Standing as _;
use nemesis::backend::admin::View as _;
fn f195(a0: &str, a1: &nemesis::NodeId, a2: &str) -> bool { nemesis::backend::admin::refers_to(a0, a1, a2) }
use nemesis::backend::docker as _;
use nemesis::backend::docker::DockerBackend as _;
use nemesis::backend::docker::DockerError as _;
use nemesis::backend::docker::only_running_project as _;
use nemesis::backend::doctor as _;
use nemesis::backend::doctor::Finding as _;
use nemesis::backend::doctor::can_administer as _;
use nemesis::backend::doctor::can_cut_containers as _;
use nemesis::backend::doctor::examine as _;
use nemesis::backend::doctor::find_faketime as _;
use nemesis::backend::doctor::known_restriction as _;
use nemesis::backend::doctor::why_no_namespaces as _;
use nemesis::backend::kubernetes as _;
const _: &str = nemesis::backend::kubernetes::DEFAULT_IMAGE;
const _: &str = nemesis::backend::kubernetes::DELETE_POD;
fn f196(v: &nemesis::backend::kubernetes::Kubectl) { match v { nemesis::backend::kubernetes::Kubectl { .. } => { } } }
fn f197(a0: std::option::Option<&str>, a1: std::option::Option<&str>) -> std::result::Result<nemesis::backend::kubernetes::Kubectl, nemesis::backend::kubernetes::KubectlError> { <nemesis::backend::kubernetes::Kubectl>::new(a0, a1) }
fn f198<'s>(a0: &'s nemesis::backend::kubernetes::Kubectl) -> &'s str { <nemesis::backend::kubernetes::Kubectl>::context(a0) }
fn f199<'s>(a0: &'s nemesis::backend::kubernetes::Kubectl) -> &'s str { <nemesis::backend::kubernetes::Kubectl>::namespace(a0) }
fn f200<'s>(a0: &'s nemesis::backend::kubernetes::Kubectl) -> std::vec::Vec<std::string::String> { <nemesis::backend::kubernetes::Kubectl>::words(a0) }
fn f201<'s>(a0: &'s nemesis::backend::kubernetes::Kubectl, a1: &[&str]) -> std::process::Command { <nemesis::backend::kubernetes::Kubectl>::command(a0, a1) }
fn f202<'s>(a0: &'s nemesis::backend::kubernetes::Kubectl, a1: &[&str], a2: &[u8], a3: std::time::Duration) -> std::result::Result<std::vec::Vec<u8>, nemesis::backend::kubernetes::KubectlError> { <nemesis::backend::kubernetes::Kubectl>::run_with(a0, a1, a2, a3) }
fn f203<'s>(a0: &'s nemesis::backend::kubernetes::Kubectl, a1: &[&str]) -> std::result::Result<std::string::String, nemesis::backend::kubernetes::KubectlError> { <nemesis::backend::kubernetes::Kubectl>::run(a0, a1) }
fn f204<'s>(a0: &'s nemesis::backend::kubernetes::Kubectl, a1: &[&str]) -> std::result::Result<serde_json::Value, nemesis::backend::kubernetes::KubectlError> { <nemesis::backend::kubernetes::Kubectl>::get(a0, a1) }
fn f205<'s>(a0: &'s nemesis::backend::kubernetes::Kubectl, a1: &serde_json::Value) -> std::result::Result<serde_json::Value, nemesis::backend::kubernetes::KubectlError> { <nemesis::backend::kubernetes::Kubectl>::create(a0, a1) }
fn f206<'s>(a0: &'s nemesis::backend::kubernetes::Kubectl, a1: &[(&str, &str)], a2: &str) -> std::result::Result<(), nemesis::backend::kubernetes::KubectlError> { <nemesis::backend::kubernetes::Kubectl>::require(a0, a1, a2) }
fn f207(v: nemesis::backend::kubernetes::Kubectl) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug { v }
fn f208(v: &nemesis::backend::kubernetes::KubectlError) { match v { nemesis::backend::kubernetes::KubectlError::Missing { 0: a0 } => { let _: *const std::io::Error = &raw const *a0; } nemesis::backend::kubernetes::KubectlError::NoCluster { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } nemesis::backend::kubernetes::KubectlError::Forbidden { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } nemesis::backend::kubernetes::KubectlError::NotFound { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } nemesis::backend::kubernetes::KubectlError::AlreadyExists { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } nemesis::backend::kubernetes::KubectlError::Failed { verb: a0, message: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const std::string::String = &raw const *a1; } _ => {} } }
fn f209(a0: &str, a1: &str) -> nemesis::backend::kubernetes::KubectlError { <nemesis::backend::kubernetes::KubectlError>::from_stderr(a0, a1) }
fn f210(v: nemesis::backend::kubernetes::KubectlError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display { v }
fn f211(v: nemesis::backend::kubernetes::PodsError) -> impl std::convert::From<nemesis::backend::kubernetes::KubectlError> { v }
fn f212(v: &nemesis::backend::kubernetes::LeasedInput) { match v { nemesis::backend::kubernetes::LeasedInput { .. } => { } } }
fn f213() -> nemesis::backend::kubernetes::LeasedInput { <nemesis::backend::kubernetes::LeasedInput>::start() }
fn f214(v: nemesis::backend::kubernetes::LeasedInput) -> impl std::marker::Send + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug + std::iter::Iterator { v }
fn f215(v: &nemesis::backend::kubernetes::OwnPod) { match v { nemesis::backend::kubernetes::OwnPod { .. } => { } } }
fn f216() -> &'static str { <nemesis::backend::kubernetes::OwnPod>::CONTAINER }
fn f217() -> &'static str { <nemesis::backend::kubernetes::OwnPod>::FOLDER }
fn f218<'s>(a0: &'s nemesis::backend::kubernetes::OwnPod) -> &'s str { <nemesis::backend::kubernetes::OwnPod>::name(a0) }
fn f219<'s>(a0: &'s nemesis::backend::kubernetes::OwnPod) -> [&'s str; 5] { <nemesis::backend::kubernetes::OwnPod>::deletion(a0) }
fn f220<'s>(a0: &'s nemesis::backend::kubernetes::OwnPod) -> std::result::Result<(), nemesis::backend::kubernetes::PodsError> { <nemesis::backend::kubernetes::OwnPod>::start(a0) }
fn f221(v: nemesis::backend::kubernetes::OwnPod) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::fmt::Debug { v }
const _: std::time::Duration = nemesis::backend::kubernetes::PENDING_LIMIT;
fn f222(v: &nemesis::backend::kubernetes::PodFlags) { match v { nemesis::backend::kubernetes::PodFlags { namespace: a0, selector: a1, context: a2, container: a3, image: a4, yes: a5, .. } => { let _: *const std::option::Option<std::string::String> = &raw const *a0; let _: *const std::option::Option<std::string::String> = &raw const *a1; let _: *const std::option::Option<std::string::String> = &raw const *a2; let _: *const std::option::Option<std::string::String> = &raw const *a3; let _: *const std::option::Option<std::string::String> = &raw const *a4; let _: *const bool = &raw const *a5; } } }
fn f223<'s>(a0: &'s nemesis::backend::kubernetes::PodFlags) -> [(&'static str, std::option::Option<std::string::String>); 5] { <nemesis::backend::kubernetes::PodFlags>::values(a0) }
fn f224<'s>(a0: &'s nemesis::backend::kubernetes::PodFlags) -> std::result::Result<bool, nemesis::backend::kubernetes::PodsError> { <nemesis::backend::kubernetes::PodFlags>::select_pods(a0) }
fn f225(v: nemesis::backend::kubernetes::PodFlags) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + clap::FromArgMatches + clap::Args { v }
fn f226<'de>(v: nemesis::backend::kubernetes::PodFlags) -> impl serde::de::Deserialize<'de> { v }
fn f227(v: &nemesis::backend::kubernetes::PodState) { match v { nemesis::backend::kubernetes::PodState { node: a0, state: a1, address: a2, .. } => { let _: *const nemesis::NodeId = &raw const *a0; let _: *const nemesis::NodeState = &raw const *a1; let _: *const std::option::Option<std::net::Ipv4Addr> = &raw const *a2; } } }
fn f228(v: nemesis::backend::kubernetes::PodState) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f229<'de>(v: nemesis::backend::kubernetes::PodState) -> impl serde::de::Deserialize<'de> { v }
fn f230(v: &nemesis::backend::kubernetes::Pods) { match v { nemesis::backend::kubernetes::Pods { .. } => { } } }
fn f231(a0: nemesis::backend::kubernetes::Selection) -> nemesis::backend::kubernetes::Pods { <nemesis::backend::kubernetes::Pods>::watch(a0) }
fn f232(a0: &nemesis::backend::kubernetes::Selection, a1: &[&str]) -> nemesis::backend::kubernetes::OwnPod { <nemesis::backend::kubernetes::Pods>::own_pod(a0, a1) }
fn f233<'s>(a0: &'s mut nemesis::backend::kubernetes::Pods, a1: &[nemesis::Ability]) -> std::result::Result<(), nemesis::backend::kubernetes::PodsError> { <nemesis::backend::kubernetes::Pods>::prepare(a0, a1) }
fn f234<'s>(a0: &'s nemesis::backend::kubernetes::Pods) -> std::vec::Vec<nemesis::backend::kubernetes::PodState> { <nemesis::backend::kubernetes::Pods>::states(a0) }
fn f235<'s>(a0: &'s nemesis::backend::kubernetes::Pods, a1: &nemesis::NodeId, a2: impl std::io::Write + std::marker::Send + 'static) { <nemesis::backend::kubernetes::Pods>::follow_log(a0, a1, a2) }
fn f236<'s>(a0: &'s nemesis::backend::kubernetes::Pods, a1: &nemesis::NodeId) -> std::result::Result<(), std::string::String> { <nemesis::backend::kubernetes::Pods>::delete(a0, a1) }
fn f237<'s>(a0: &'s nemesis::backend::kubernetes::Pods) { <nemesis::backend::kubernetes::Pods>::interrupt(a0) }
fn f238<'s>(a0: &'s nemesis::backend::kubernetes::Pods) { <nemesis::backend::kubernetes::Pods>::close(a0) }
fn f239(v: nemesis::backend::kubernetes::Pods) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::clone::Clone + std::fmt::Debug + nemesis::Backend { v }
fn f240(v: &nemesis::backend::kubernetes::PodsError) { match v { nemesis::backend::kubernetes::PodsError::Kubectl { 0: a0 } => { let _: *const nemesis::backend::kubernetes::KubectlError = &raw const *a0; } nemesis::backend::kubernetes::PodsError::Stalled { 0: a0 } => { let _: *const nemesis::backend::kubernetes::Stall = &raw const *a0; } nemesis::backend::kubernetes::PodsError::Unusable { 0: a0 } => { let _: *const std::string::String = &raw const *a0; } _ => {} } }
fn f241(v: nemesis::backend::kubernetes::PodsError) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::error::Error + std::fmt::Display + std::convert::From<nemesis::backend::kubernetes::KubectlError> + std::convert::From<nemesis::backend::kubernetes::Stall> { v }
fn f242(v: &nemesis::backend::kubernetes::Selection) { match v { nemesis::backend::kubernetes::Selection { .. } => { } } }
fn f243(a0: &nemesis::backend::kubernetes::PodFlags, a1: std::option::Option<u16>) -> std::result::Result<nemesis::backend::kubernetes::Selection, nemesis::backend::kubernetes::PodsError> { <nemesis::backend::kubernetes::Selection>::find(a0, a1) }
fn f244<'s>(a0: &'s mut nemesis::backend::kubernetes::Selection) -> std::result::Result<(), nemesis::backend::kubernetes::PodsError> { <nemesis::backend::kubernetes::Selection>::await_running(a0) }
fn f245<'s>(a0: &'s nemesis::backend::kubernetes::Selection) -> std::vec::Vec<nemesis::NodeId> { <nemesis::backend::kubernetes::Selection>::nodes(a0) }
fn f246<'s>(a0: &'s nemesis::backend::kubernetes::Selection) -> &'s nemesis::backend::kubernetes::Kubectl { <nemesis::backend::kubernetes::Selection>::kubectl(a0) }
fn f247<'s>(a0: &'s nemesis::backend::kubernetes::Selection) -> nemesis::backend::kubernetes::PodFlags { <nemesis::backend::kubernetes::Selection>::pinned_flags(a0) }
fn f248<'s>(a0: &'s nemesis::backend::kubernetes::Selection) -> std::vec::Vec<u16> { <nemesis::backend::kubernetes::Selection>::ports(a0) }
fn f249<'s>(a0: &'s nemesis::backend::kubernetes::Selection) -> std::vec::Vec<std::string::String> { <nemesis::backend::kubernetes::Selection>::images(a0) }
fn f250<'s>(a0: &'s nemesis::backend::kubernetes::Selection, a1: nemesis::Ability) -> std::result::Result<(), nemesis::Unsupported> { <nemesis::backend::kubernetes::Selection>::can(a0, a1) }
fn f251<'s>(a0: &'s nemesis::backend::kubernetes::Selection) -> std::result::Result<(), nemesis::Unsupported> { <nemesis::backend::kubernetes::Selection>::can_delete(a0) }
fn f252<'s>(a0: &'s nemesis::backend::kubernetes::Selection, a1: bool) -> std::result::Result<(), nemesis::backend::kubernetes::PodsError> { <nemesis::backend::kubernetes::Selection>::require_permissions(a0, a1) }
fn f253<'s>(a0: &'s nemesis::backend::kubernetes::Selection) -> std::result::Result<(), nemesis::backend::kubernetes::PodsError> { <nemesis::backend::kubernetes::Selection>::confirm(a0) }
fn f254(v: nemesis::backend::kubernetes::Selection) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::fmt::Display { v }
fn f255(v: &nemesis::backend::kubernetes::Stall) { match v { nemesis::backend::kubernetes::Stall { message: a0, permanent: a1, .. } => { let _: *const std::string::String = &raw const *a0; let _: *const bool = &raw const *a1; } } }
fn f256(a0: &serde_json::Value) -> std::option::Option<nemesis::backend::kubernetes::Stall> { <nemesis::backend::kubernetes::Stall>::of_pod(a0) }
fn f257(v: nemesis::backend::kubernetes::Stall) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::error::Error + std::fmt::Display { v }
fn f258(v: nemesis::backend::kubernetes::PodsError) -> impl std::convert::From<nemesis::backend::kubernetes::Stall> { v }
fn f259(v: &nemesis::backend::kubernetes::Stream) { match v { nemesis::backend::kubernetes::Stream { .. } => { } } }
fn f260(a0: &nemesis::backend::kubernetes::Kubectl, a1: &str, a2: &str, a3: impl std::ops::FnMut(std::string::String) + std::marker::Send + 'static) -> std::io::Result<nemesis::backend::kubernetes::Stream> { <nemesis::backend::kubernetes::Stream>::attach(a0, a1, a2, a3) }
fn f261<'s>(a0: &'s nemesis::backend::kubernetes::Stream, a1: &(impl serde::Serialize)) -> std::io::Result<()> { <nemesis::backend::kubernetes::Stream>::send(a0, a1) }
fn f262<'s, T: serde::de::DeserializeOwned>(a0: &'s nemesis::backend::kubernetes::Stream, a1: std::time::Duration) -> std::io::Result<T> { <nemesis::backend::kubernetes::Stream>::receive::<T>(a0, a1) }
fn f263<'s>(a0: &'s nemesis::backend::kubernetes::Stream) { <nemesis::backend::kubernetes::Stream>::close(a0) }
fn f264(v: nemesis::backend::kubernetes::Stream) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::fmt::Debug + std::ops::Drop { v }
use nemesis::backend::lab as _;
use nemesis::backend::lab::EnterError as _;
use nemesis::backend::lab::Forwarding as _;
use nemesis::backend::lab::Lab as _;
use nemesis::backend::lab::LabBackend as _;
use nemesis::backend::lab::LabError as _;
use nemesis::backend::lab::LabHandle as _;
use nemesis::backend::lab::LabOptions as _;
fn f265(v: &nemesis::backend::lab::Launch) { match v { nemesis::backend::lab::Launch { program: a0, args: a1, env: a2, .. } => { let _: *const std::path::PathBuf = &raw const *a0; let _: *const std::vec::Vec<std::ffi::OsString> = &raw const *a1; let _: *const std::vec::Vec<(std::ffi::OsString, std::ffi::OsString)> = &raw const *a2; } } }
fn f266(a0: std::path::PathBuf, a1: std::vec::Vec<std::ffi::OsString>, a2: std::vec::Vec<(std::ffi::OsString, std::ffi::OsString)>) -> nemesis::backend::lab::Launch { <nemesis::backend::lab::Launch>::new(a0, a1, a2) }
fn f267(v: nemesis::backend::lab::Launch) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::fmt::Display { v }
use nemesis::backend::lab::MAX_NODES as _;
use nemesis::backend::lab::Net as _;
fn f268(v: &nemesis::backend::lab::NodeExtras) { match v { nemesis::backend::lab::NodeExtras { processes: a0, prepare: a1, prepare_within: a2, .. } => { let _: *const std::vec::Vec<nemesis::backend::lab::Launch> = &raw const *a0; let _: *const std::vec::Vec<nemesis::backend::lab::Launch> = &raw const *a1; let _: *const std::time::Duration = &raw const *a2; } } }
fn f269(v: nemesis::backend::lab::NodeExtras) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + std::default::Default { v }
use nemesis::backend::lab::NodeSpec as _;
use nemesis::backend::lab::RUNNER as _;
use nemesis::backend::lab::Switched as _;
use nemesis::backend::lab::address_of as _;
use nemesis::backend::lab::can_be_fooled as _;
use nemesis::backend::lab::enter as _;
use nemesis::backend::ssh as _;
use nemesis::backend::ssh::SshBackend as _;
use nemesis::backend::ssh::SshCluster as _;
use nemesis::backend::ssh::SshError as _;
use nemesis::control::attach as _;
use nemesis::control::attach::Site as _;
use nemesis::control::attach::SiteError as _;
use nemesis::control::cluster_file as _;
use nemesis::control::cluster_file::BackendKind as _;
use nemesis::control::cluster_file::CURRENT as _;
use nemesis::control::cluster_file::ClusterFile as _;
use nemesis::control::cluster_file::ClusterFileError as _;
use nemesis::control::cluster_file::FILE_NAME as _;
use nemesis::control::cluster_file::JOURNAL_NAME as _;
use nemesis::control::cluster_file::SOCKET_NAME as _;
use nemesis::control::watchdog as _;
use nemesis::control::watchdog::Watchdog as _;
use nemesis::control::watchdog::serve_if_watchdog as _;
fn f347(v: &nemesis::fault::Event) { match v { nemesis::fault::Event::Log { pattern: a0 } => { let _: *const std::string::String = &raw const *a0; } nemesis::fault::Event::LeaderChange {  } => { } nemesis::fault::Event::Rejoin {  } => { } nemesis::fault::Event::Fsync { side: a0, files: a1 } => { let _: *const nemesis::fault::Side = &raw const *a0; let _: *const std::option::Option<nemesis::fault::FilePattern> = &raw const *a1; } nemesis::fault::Event::Rename { side: a0, files: a1 } => { let _: *const nemesis::fault::Side = &raw const *a0; let _: *const std::option::Option<nemesis::fault::FilePattern> = &raw const *a1; } _ => {} } }
fn f348<'s>(a0: &'s nemesis::fault::Event) -> &'static str { <nemesis::fault::Event>::name(a0) }
fn f349<'s>(a0: &'s nemesis::fault::Event) -> std::option::Option<(nemesis::fault::Side, std::option::Option<&'s nemesis::fault::FilePattern>)> { <nemesis::fault::Event>::disk_call(a0) }
fn f350(v: nemesis::fault::Event) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq { v }
fn f351(v: &nemesis::fault::ExtendedFault) { match v { nemesis::fault::ExtendedFault::Action { name: a0, target: a1 } => { let _: *const std::string::String = &raw const *a0; let _: *const nemesis::Target = &raw const *a1; } nemesis::fault::ExtendedFault::Damage { target: a0, damage: a1, files: a2 } => { let _: *const nemesis::Target = &raw const *a0; let _: *const nemesis::fault::Damage = &raw const *a1; let _: *const nemesis::fault::FilePattern = &raw const *a2; } nemesis::fault::ExtendedFault::HoldFsync { target: a0 } => { let _: *const nemesis::Target = &raw const *a0; } _ => {} } }
fn f352(v: nemesis::fault::ExtendedFault) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + serde::Serialize + std::fmt::Display { v }
fn f353<'de>(v: nemesis::fault::ExtendedFault) -> impl serde::de::Deserialize<'de> { v }
fn f354(v: nemesis::Fault) -> impl std::convert::From<nemesis::fault::ExtendedFault> { v }
fn f355(v: &nemesis::fault::FilePattern) { match v { nemesis::fault::FilePattern { .. } => { } } }
fn f356<'s>(a0: &'s nemesis::fault::FilePattern, a1: &std::path::Path) -> bool { <nemesis::fault::FilePattern>::matches(a0, a1) }
fn f357(v: nemesis::fault::FilePattern) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::str::FromStr + std::convert::TryFrom<std::string::String> + std::fmt::Display { v }
fn f358<'de>(v: nemesis::fault::FilePattern) -> impl serde::de::Deserialize<'de> { v }
fn f359(v: std::string::String) -> impl std::convert::From<nemesis::fault::FilePattern> { v }
fn f363(v: &nemesis::fault::Outcome) { match v { nemesis::fault::Outcome { fired: a0, at: a1, node: a2, detail: a3, .. } => { let _: *const bool = &raw const *a0; let _: *const std::option::Option<nemesis::Span> = &raw const *a1; let _: *const std::option::Option<nemesis::NodeId> = &raw const *a2; let _: *const std::option::Option<std::string::String> = &raw const *a3; } } }
fn f364(a0: nemesis::Span, a1: nemesis::NodeId, a2: std::string::String) -> nemesis::fault::Outcome { <nemesis::fault::Outcome>::fired(a0, a1, a2) }
fn f365(v: nemesis::fault::Outcome) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize { v }
fn f366<'de>(v: nemesis::fault::Outcome) -> impl serde::de::Deserialize<'de> { v }
fn f367(v: &nemesis::fault::Side) { match v { nemesis::fault::Side::Before {  } => { } nemesis::fault::Side::After {  } => { } _ => {} } }
fn f368(v: nemesis::fault::Side) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::marker::Copy + std::fmt::Debug + std::default::Default + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::fmt::Display { v }
fn f369<'de>(v: nemesis::fault::Side) -> impl serde::de::Deserialize<'de> { v }
fn f370(v: &nemesis::fault::Trigger) { match v { nemesis::fault::Trigger { event: a0, node: a1, nth: a2, within: a3, delay: a4, outcome: a5, .. } => { let _: *const nemesis::fault::Event = &raw const *a0; let _: *const nemesis::Target = &raw const *a1; let _: *const u32 = &raw const *a2; let _: *const std::option::Option<nemesis::Span> = &raw const *a3; let _: *const nemesis::Span = &raw const *a4; let _: *const std::option::Option<nemesis::fault::Outcome> = &raw const *a5; } } }
fn f371(a0: nemesis::fault::Event) -> nemesis::fault::Trigger { <nemesis::fault::Trigger>::new(a0) }
fn f372() -> nemesis::NodeId { <nemesis::fault::Trigger>::node_id() }
fn f373() -> nemesis::Target { <nemesis::fault::Trigger>::target() }
fn f374() -> nemesis::Target { <nemesis::fault::Trigger>::others() }
fn f375<'s>(a0: &'s nemesis::fault::Trigger) -> std::option::Option<nemesis::Fault> { <nemesis::fault::Trigger>::provocation(a0) }
fn f376<'s>(a0: &'s nemesis::fault::Trigger) -> std::result::Result<(), std::string::String> { <nemesis::fault::Trigger>::check(a0) }
fn f377(v: nemesis::fault::Trigger) -> impl std::marker::Send + std::marker::Sync + std::marker::Unpin + std::panic::UnwindSafe + std::panic::RefUnwindSafe + std::clone::Clone + std::fmt::Debug + std::cmp::PartialEq + std::cmp::Eq + serde::Serialize + std::fmt::Display { v }
fn f378<'de>(v: nemesis::fault::Trigger) -> impl serde::de::Deserialize<'de> { v }
use nemesis::fault::duration as _;
use nemesis::fault::duration::BadSpan as _;
use nemesis::fault::duration::Span as _;
use nemesis::fault::effect as _;
use nemesis::fault::effect::Effect as _;
use nemesis::fault::effect::LinkChange as _;
use nemesis::fault::effect::ProcessChange as _;
use nemesis::fault::effect::Rhythm as _;
use nemesis::fault::grudge as _;
use nemesis::fault::grudge::Direction as _;
use nemesis::fault::grudge::Grudge as _;
use nemesis::fault::grudge::Shape as _;
use nemesis::fault::grudge::ShapeError as _;
use nemesis::fault::grudge::grudge as _;
use nemesis::fault::link as _;
use nemesis::fault::link::BadBandwidth as _;
use nemesis::fault::link::BadProbability as _;
use nemesis::fault::link::Bandwidth as _;
use nemesis::fault::link::Delay as _;
use nemesis::fault::link::Distribution as _;
use nemesis::fault::link::Link as _;
use nemesis::fault::link::LinkMatrix as _;
use nemesis::fault::link::Probability as _;
use nemesis::fault::node as _;
use nemesis::fault::node::BadNodeName as _;
use nemesis::fault::node::ClusterNode as _;
use nemesis::fault::node::EndStatus as _;
use nemesis::fault::node::NodeId as _;
use nemesis::fault::node::NodeState as _;
use nemesis::fault::probe as _;
use nemesis::fault::probe::LinkProbe as _;
use nemesis::fault::probe::Probe as _;
use nemesis::fault::record as _;
use nemesis::fault::record::Applied as _;
use nemesis::fault::record::FaultId as _;
use nemesis::fault::record::Healed as _;
use nemesis::fault::record::InForce as _;
use nemesis::fault::record::Record as _;
use nemesis::fault::record::Status as _;
use nemesis::fault::record::Undone as _;
use nemesis::fault::target as _;
use nemesis::fault::target::BadTarget as _;
use nemesis::fault::target::Target as _;
fn f414(a0: nemesis::lab::Seat, a1: &nemesis::lab::LabOptions, a2: std::vec::Vec<(nemesis::lab::NodeSpec, nemesis::backend::lab::NodeExtras)>) -> std::result::Result<nemesis::lab::Lab, nemesis::lab::LabError> { <nemesis::lab::Lab>::start_with(a0, a1, a2) }
use nemesis::lab::LabHandle as _;
use nemesis::lab::Launch as _;
use nemesis::lab::NodeExtras as _;
use nemesis::node::ClusterNode as _;
use nemesis::os as _;
use nemesis::os::current_exe as _;
use nemesis::os::current_exe::this_program as _;
use nemesis::os::https as _;
use nemesis::os::https::Identity as _;
use nemesis::os::https::ready as _;
use nemesis::os::out as _;
use nemesis::os::out::chain as _;
use nemesis::os::out::complaint as _;
fn f474(a0: &str) -> std::string::String { nemesis::os::out::inert(a0) }
use nemesis::os::out::is_read as _;
use nemesis::os::out::line as _;
fn f475(a0: &str) -> std::string::String { nemesis::os::out::one_line(a0) }
use nemesis::os::out::text as _;
use nemesis::os::scheduling as _;
use nemesis::os::scheduling::be_patient as _;
use nemesis::os::scheduling::be_punctual as _;
use nemesis::os::signals as _;
use nemesis::os::signals::is_ignored as _;
use nemesis::out::inert as _;
use nemesis::out::one_line as _;
fn f486() -> impl std::iter::Iterator<Item = &'static nemesis::plan::Preset> { <nemesis::plan::Preset>::all() }
fn f494() -> std::vec::Vec<std::string::String> { nemesis::plan::triggered_names() }
use nemesis::record::FaultId as _;
use nemesis::requests::AdminClient as _;
use nemesis::requests::refers_to as _;
