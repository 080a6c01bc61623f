//! Runs `kubectl` against one context and namespace, with timeouts and one-line errors.

use std::io::{Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{ChildStdout, Command, Stdio};
use std::sync::mpsc::channel;
use std::time::Duration;

use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::{Value, json};

/// The timeout for one request. We enforce it ourselves, because kubectl's `--request-timeout` disables the in-cluster
/// configuration, and kubectl retries after that timeout during discovery.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A context and a namespace. Both are fixed here, so that `kubectl config use-context` cannot redirect a run.
#[derive(Clone, Debug)]
pub struct Kubectl {
    /// The kubeconfig context; `None` inside a pod, where kubectl uses the service account.
    context: Option<String>,
    namespace: String,
}

/// Why a request to Kubernetes failed. Each message is one line.
#[derive(Debug, thiserror::Error)]
pub enum KubectlError {
    /// kubectl could not be started.
    #[error("cannot run kubectl: {0}; install it and add it to PATH")]
    Missing(std::io::Error),
    /// No cluster is configured, or it does not respond.
    #[error("no Kubernetes cluster: {0}; check KUBECONFIG and --context")]
    NoCluster(String),
    /// The cluster refused the user or the request.
    #[error("missing Kubernetes permissions: {0}")]
    Forbidden(String),
    /// The object or the namespace does not exist.
    #[error("{0}")]
    NotFound(String),
    /// An object of that name exists.
    #[error("{0}")]
    AlreadyExists(String),
    /// Any other failure, with kubectl's message.
    #[error("kubectl {verb}: {message}")]
    Failed {
        /// kubectl's subcommand.
        verb: String,
        /// Its error message.
        message: String,
    },
}

impl Kubectl {
    /// Selects a context and a namespace. Each defaults to the one in the kubeconfig. Does not contact the cluster.
    ///
    /// # Errors
    /// If kubectl is missing, or there is no such context.
    pub fn new(context: Option<&str>, namespace: Option<&str>) -> Result<Kubectl, KubectlError> {
        let mut view = Command::new("kubectl");
        view.args(["config", "view", "--output=json"]);
        let config = parse("config", &execute(view, "config", &[], TIMEOUT)?)?;
        let current = config["current-context"].as_str().filter(|name| !name.is_empty());
        let Some(name) = context.or(current) else {
            return match namespace {
                Some(namespace) if std::env::var_os("KUBERNETES_SERVICE_HOST").is_some() => Ok(Kubectl {
                    context: None,
                    namespace: namespace.to_owned(),
                }),
                // Fail here, because without a context kubectl would try localhost:8080.
                _ => Err(KubectlError::NoCluster("kubectl has no current context".into())),
            };
        };
        let mut contexts = config["contexts"].as_array().into_iter().flatten();
        let entry = contexts
            .find(|entry| entry["name"] == name)
            .ok_or_else(|| KubectlError::NoCluster(format!("the kubeconfig has no context {name:?}")))?;
        let namespace = namespace.or(entry["context"]["namespace"].as_str());
        Ok(Kubectl {
            context: Some(name.to_owned()),
            namespace: namespace
                .filter(|name| !name.is_empty())
                .unwrap_or("default")
                .to_owned(),
        })
    }

    /// The context's name, or `(in-cluster)`.
    pub fn context(&self) -> &str {
        self.context.as_deref().unwrap_or("(in-cluster)")
    }

    pub(super) fn named_context(&self) -> Option<&str> {
        self.context.as_deref()
    }

    /// The namespace of every request.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// The program and the flags that select the context and the namespace.
    pub fn words(&self) -> Vec<String> {
        let mut words = vec!["kubectl".to_owned()];
        words.extend(self.context.iter().map(|name| format!("--context={name}")));
        words.push(format!("--namespace={}", self.namespace));
        words
    }

    /// A command without a timeout, for streams. It has its own process group, so Ctrl-C reaches only the caller.
    pub fn command(&self, args: &[&str]) -> Command {
        let words = self.words();
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).args(args).process_group(0);
        command
    }

    /// Runs a command that streams, such as a watch, until it exits or `is_over`. It never outlives the calling thread.
    pub(super) fn follow(
        &self,
        args: &[&str],
        is_over: impl Fn() -> bool,
        read: impl FnOnce(ChildStdout) + Send,
    ) -> Result<(), KubectlError> {
        let mut command = self.command(args);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        // SAFETY: prctl is a system call that touches no memory.
        unsafe { command.pre_exec(|| Ok(set_pdeathsig(Signal::SIGKILL)?)) };
        let mut child = command.spawn().map_err(KubectlError::Missing)?;
        let output = child.stdout.take().expect("piped");
        std::thread::scope(|scope| {
            let reader = scope.spawn(|| read(output));
            while !reader.is_finished() && !is_over() {
                std::thread::sleep(Duration::from_millis(50));
            }
            // Kill the whole process group, in case kubectl is a wrapper script.
            let _ = killpg(Pid::from_raw(child.id() as i32), Signal::SIGKILL);
            let _ = child.wait();
        });
        Ok(())
    }

    /// Runs kubectl with this standard input, and returns its standard output.
    ///
    /// # Errors
    /// If it fails or exceeds `timeout`.
    pub fn run_with(&self, args: &[&str], input: &[u8], timeout: Duration) -> Result<Vec<u8>, KubectlError> {
        execute(self.command(args), args.first().unwrap_or(&""), input, timeout)
    }

    /// Runs kubectl for at most 30 seconds, and returns its standard output.
    ///
    /// # Errors
    /// If it fails or times out.
    pub fn run(&self, args: &[&str]) -> Result<String, KubectlError> {
        Ok(String::from_utf8_lossy(&self.run_with(args, &[], TIMEOUT)?).into_owned())
    }

    /// `kubectl get ARGS --output=json`.
    ///
    /// # Errors
    /// If it fails or times out.
    pub fn get(&self, args: &[&str]) -> Result<Value, KubectlError> {
        let args = [&["get"], args, &["--output=json"]].concat();
        parse("get", &self.run_with(&args, &[], TIMEOUT)?)
    }

    /// Creates an object, and returns it as stored.
    ///
    /// # Errors
    /// If it fails or times out.
    pub fn create(&self, manifest: &Value) -> Result<Value, KubectlError> {
        // Leave validation to the server. To validate, kubectl would first download the whole OpenAPI schema.
        let args = ["create", "--validate=false", "--output=json", "--filename=-"];
        parse(
            "create",
            &self.run_with(&args, manifest.to_string().as_bytes(), TIMEOUT)?,
        )
    }

    /// Checks that the cluster responds and allows these requests in the namespace. Each is a verb and a resource, such as
    /// `("create", "jobs.batch")` or `("create", "pods/exec")`.
    ///
    /// # Errors
    /// [`KubectlError::Forbidden`] if a permission is missing. Its message lists all missing ones, and refers the user
    /// to `rules`, the manifest that grants them.
    pub fn require(&self, permissions: &[(&str, &str)], rules: &str) -> Result<(), KubectlError> {
        let review = |(verb, resource): &(&str, &str)| {
            let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
            let (resource, group) = resource.split_once('.').unwrap_or((resource, ""));
            json!({
                "apiVersion": "authorization.k8s.io/v1",
                "kind": "SelfSubjectAccessReview",
                "spec": {"resourceAttributes": {
                    "namespace": self.namespace, "verb": verb, "group": group,
                    "resource": resource, "subresource": subresource,
                }},
            })
        };
        let items: Vec<Value> = permissions.iter().map(review).collect();
        let list = json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string();
        let output = "--output=jsonpath={.status.allowed}{\"\\n\"}";
        let args = ["create", "--validate=false", output, "--filename=-"];
        let printed = self.run_with(&args, list.as_bytes(), TIMEOUT)?;
        let printed = String::from_utf8_lossy(&printed);
        let mut allowed = printed.lines();
        let missing: Vec<String> = permissions
            .iter()
            .filter(|_| allowed.next() != Some("true"))
            .map(|(verb, resource)| format!("{verb} {resource}"))
            .collect();
        if missing.is_empty() {
            return Ok(());
        }
        Err(KubectlError::Forbidden(format!(
            "context {} may not {} in namespace {}; {rules} has the rules that grant them",
            self.context(),
            missing.join(", "),
            self.namespace
        )))
    }
}

impl KubectlError {
    /// Classifies what a failed `kubectl VERB` wrote to standard error.
    pub fn from_stderr(verb: &str, stderr: &str) -> KubectlError {
        // klog lines start like `E0102 15:04:05.000000`, and repeat the cause at length.
        let is_log = |line: &str| {
            line.get(1..5)
                .is_some_and(|day| day.bytes().all(|b| b.is_ascii_digit()))
        };
        let lines = || stderr.lines().map(str::trim).filter(|line| !line.is_empty());
        let mut plain = lines().filter(|line| !is_log(line) && !line.starts_with("Warning:"));
        let line = plain
            .next()
            .or_else(|| lines().next_back())
            .unwrap_or("no output");
        // A list of invalid fields follows its heading.
        let details: Vec<&str> = plain.filter_map(|line| line.strip_prefix("* ")).collect();
        let line = format!("{line} {}", details.join("; "));
        let line = line.trim_end().trim_start_matches("error: ");
        let message = match line.strip_prefix("Error from server") {
            Some(rest) => rest.split_once(": ").map_or(line, |(_, message)| message),
            None => line,
        };
        let message = message
            .trim_start_matches("error when creating \"STDIN\": ")
            .to_owned();
        let has = |words: &[&str]| words.iter().any(|word| line.contains(word));
        if has(&["must be logged in", "Unauthorized", "provide credentials"]) {
            KubectlError::Forbidden(format!("the cluster rejected the credentials: {message}"))
        } else if has(&["forbidden: User "]) {
            KubectlError::Forbidden(message)
        } else if has(&["(NotFound)"]) {
            KubectlError::NotFound(message)
        } else if has(&["(AlreadyExists)"]) {
            KubectlError::AlreadyExists(message)
        } else if !line.starts_with("Error from server")
            && has(&[
                "connection to the server",
                "Unable to connect",
                "dial tcp",
                "server API group list",
            ])
        {
            let cause = message.split(" - did you specify").next().unwrap_or_default();
            KubectlError::NoCluster(cause.to_owned())
        } else {
            let verb = verb.to_owned();
            KubectlError::Failed { verb, message }
        }
    }
}

fn parse(verb: &str, printed: &[u8]) -> Result<Value, KubectlError> {
    serde_json::from_slice(printed).map_err(|error| KubectlError::Failed {
        verb: verb.to_owned(),
        message: format!("its output is not JSON: {error}"),
    })
}

fn execute(
    mut command: Command,
    verb: &str,
    input: &[u8],
    timeout: Duration,
) -> Result<Vec<u8>, KubectlError> {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().map_err(KubectlError::Missing)?;
    let (mut stdin, input) = (child.stdin.take().expect("piped"), input.to_vec());
    // These threads are not scoped, so that we can return after a timeout even if a credential plugin that kubectl
    // started still holds the pipes open.
    std::thread::spawn(move || stdin.write_all(&input));
    let (stdout, stderr) = (
        child.stdout.take().expect("piped"),
        child.stderr.take().expect("piped"),
    );
    let (sender, finished) = channel();
    std::thread::spawn(move || {
        let stderr = std::thread::spawn(move || read_all(stderr));
        sender.send((read_all(stdout), stderr.join().unwrap_or_default()))
    });
    let Ok((stdout, stderr)) = finished.recv_timeout(timeout) else {
        let _ = child.kill();
        let _ = child.wait();
        return Err(KubectlError::NoCluster(format!(
            "kubectl {verb} got no response within {timeout:?}"
        )));
    };
    match child.wait() {
        Ok(status) if status.success() => Ok(stdout),
        Ok(_) => Err(KubectlError::from_stderr(verb, &String::from_utf8_lossy(&stderr))),
        Err(error) => Err(KubectlError::Missing(error)),
    }
}

fn read_all(mut pipe: impl Read) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = pipe.read_to_end(&mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_one_line_that_names_the_cause() {
        let cases = [
            (
                "E0102 15:04:05.1 7 memcache.go:265] \"Unhandled Error\" err=\"dial tcp\"\n\
                 The connection to the server 127.0.0.1:1 was refused - did you specify the right host or port?\n",
                "no Kubernetes cluster: The connection to the server 127.0.0.1:1 was refused; check KUBECONFIG and --context",
            ),
            (
                "Error from server (Forbidden): pods is forbidden: User \"u\" cannot list resource \"pods\"\n",
                "missing Kubernetes permissions: pods is forbidden: User \"u\" cannot list resource \"pods\"",
            ),
            (
                "Error from server (Forbidden): error when creating \"STDIN\": pods \"p\" is forbidden: exceeded quota\n",
                "kubectl create: pods \"p\" is forbidden: exceeded quota",
            ),
            (
                "Error from server (NotFound): error when creating \"STDIN\": namespaces \"x\" not found\n",
                "namespaces \"x\" not found",
            ),
            (
                "The Pod \"p\" is invalid:\n* spec.a: Required\n* spec.b: Required\n",
                "kubectl create: The Pod \"p\" is invalid: spec.a: Required; spec.b: Required",
            ),
        ];
        for (stderr, expected) in cases {
            assert_eq!(KubectlError::from_stderr("create", stderr).to_string(), expected);
        }
    }

    #[test]
    fn a_command_that_hangs_is_stopped() {
        let mut sleep = Command::new("sleep");
        sleep.arg("600");
        let error = execute(sleep, "get", &[], Duration::from_millis(10)).expect_err("times out");
        assert!(error.to_string().contains("no response within 10ms"), "{error}");
    }
}
