//! Benchmarks of the lab's overhead on this machine.
//!
//! ```text
//! cargo bench -p nemesis --bench lab -- [PART...]
//! ```
//!
//! Each benchmark runs in its own process and lab, with this executable as the nodes. The exception is `docker`,
//! which needs a running Compose cluster. `COMPOSE_PROJECT_NAME` chooses among several.

use std::ffi::OsString;
use std::io::{BufRead, BufReader, IoSliceMut, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use nix::cmsg_space;
use nix::sys::socket::{ControlMessageOwned, MsgFlags, SockaddrIn, recvmsg, setsockopt, sockopt};
use nix::sys::time::TimeSpec;

use nemesis::backend::docker::DockerBackend;
use nemesis::backend::lab::{self, Lab, LabOptions, Net, NodeSpec, address_of};
use nemesis::{Backend, Direction, FaultKind, FaultSpec, Link, LinkMatrix, Nemesis, NodeId};

const ECHO: u16 = 7000;
const ORDERS: u16 = 7001;
const SINK: u16 = 7002;
const CLOCK: u16 = 7003;
/// The one benchmark that does not use a lab.
const DOCKER: &str = "docker";
const TIMEOUT: Duration = Duration::from_secs(60);

/// The lab benchmarks, each with its number of nodes.
const PARTS: [(&str, usize); 9] = [
    ("up-5", 5),
    ("up-50", 50),
    ("partition", 5),
    ("switch", 2),
    ("delay", 5),
    ("disk", 1),
    ("up-5-iptables", 5),
    ("partition-iptables", 5),
    ("switch-iptables", 2),
];

fn main() -> anyhow::Result<()> {
    // Cargo passes `--bench`.
    let words = Vec::from_iter(std::env::args().skip(1).filter(|word| word != "--bench"));
    match &words[..] {
        [mode, name] if mode == "bench-part" => part(name),
        [mode] if mode == "bench-node" => node(),
        parts => run(parts),
    }
}

/// Runs the named benchmarks, or all of them, and prints the results.
fn run(parts: &[String]) -> anyhow::Result<()> {
    let labs = PARTS.iter().map(|(part, _)| *part);
    let known: Vec<&str> = labs.chain([DOCKER]).collect();
    if let Some(unknown) = parts.iter().find(|part| !known.contains(&part.as_str())) {
        bail!("unknown benchmark {unknown}: use {}", known.join(", "));
    }
    let wanted = |part: &&str| parts.is_empty() || parts.iter().any(|wanted| wanted == part);
    for part in known.into_iter().filter(wanted) {
        if part == DOCKER {
            match docker() {
                Ok(measured) => println!("{part:<18} {measured}"),
                Err(why) if parts.is_empty() => println!("{part:<18} skipped: {why:#}"),
                Err(why) => return Err(why),
            }
            continue;
        }
        let status = Command::new(std::env::current_exe()?)
            .args(["bench-part", part])
            .status()?;
        ensure!(status.success(), "benchmark {part} failed ({status})");
    }
    Ok(())
}

/// Runs one benchmark in a lab.
fn part(name: &str) -> anyhow::Result<()> {
    let (_, nodes) = PARTS
        .iter()
        .find(|(part, _)| *part == name)
        .context("no such benchmark")?;
    let before = Instant::now();
    let handle = lab::enter()?;
    let scratch = tempfile::tempdir()?;
    let folder = scratch.path();
    let options = LabOptions {
        simulated_disks: name == "disk",
        net: if name.ends_with("-iptables") {
            Net::Iptables
        } else {
            Net::Switch
        },
        ..LabOptions::default()
    };
    let lab = Lab::start(handle, &options, specs(folder, *nodes)?)?;
    let up = before.elapsed();
    for node in lab.nodes() {
        let address = SocketAddr::from((lab.address(node).expect("a node of it"), ORDERS));
        lab.wait_until(node, || TcpStream::connect(address).is_ok(), TIMEOUT)?;
    }
    let measured = match name {
        "partition" | "partition-iptables" => partition(Box::new(lab.backend()), folder, 50),
        "switch" => switch(&lab),
        "switch-iptables" => bridge(&lab),
        "delay" => delay(&lab, folder),
        "disk" => order(&lab, 0, "appends 2").map(|rate| format!("{rate} synced 128-byte appends/s")),
        _ => {
            let before = Instant::now();
            lab.stop();
            let text = format!("{nodes} nodes up in {up:?}, down in {:?}", before.elapsed());
            Ok(text)
        }
    };
    drop(lab);
    println!("{name:<18} {}", measured?);
    Ok(())
}

fn specs(folder: &Path, nodes: usize) -> anyhow::Result<Vec<NodeSpec>> {
    let program = std::env::current_exe()?;
    let spec = |place: usize| {
        let id = NodeId::numbered(place + 1);
        let dir = folder.join(id.as_str());
        let program = lab::Launch::new(program.clone(), vec![OsString::from("bench-node")], Vec::new());
        NodeSpec::new(id, dir, program)
    };
    Ok((0..nodes).map(spec).collect())
}

/// Sends a benchmark command to the node at index `place`, and returns its response.
fn order(lab: &Lab, place: usize, what: &str) -> anyhow::Result<String> {
    let address = lab.address(&lab.nodes()[place]).context("no such node")?;
    let mut stream = TcpStream::connect((address, ORDERS))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    writeln!(stream, "{what}")?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    Ok(line.trim().to_owned())
}

/// Runs the partition benchmark on the containers of a Compose project.
fn docker() -> anyhow::Result<String> {
    let backend = DockerBackend::find(std::env::var("COMPOSE_PROJECT_NAME").ok().as_deref())?;
    partition(Box::new(backend), tempfile::tempdir()?.path(), 20)
}

/// Times applying and healing a partition into halves: first in the backend alone, then through a nemesis.
fn partition(mut backend: Box<dyn Backend>, folder: &Path, rounds: usize) -> anyhow::Result<String> {
    let nodes = backend.nodes().to_vec();
    let good = LinkMatrix::good(&nodes);
    let mut cut = good.clone();
    let (few, many) = nodes.split_at(nodes.len() / 2);
    for (one, other) in few
        .iter()
        .flat_map(|one| many.iter().map(move |other| (one, other)))
    {
        cut.worsen(one, other, &Link::CUT);
        cut.worsen(other, one, &Link::CUT);
    }
    let (mut laid, mut opened) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        laid.push(timed(|| backend.set_links(&cut))?.1);
        opened.push(timed(|| backend.set_links(&good))?.1);
    }
    let mut nemesis = Nemesis::new(backend, &folder.join("journal"), 0)?;
    let fault = FaultSpec::from(FaultKind::Partition {
        shape: "halves".parse()?,
        direction: Direction::Both,
    });
    let (mut applied, mut undone) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let (cut, took) = timed(|| nemesis.inject(&fault, None))?;
        ensure!(cut.bit, "the partition had no effect");
        applied.push(took);
        let (healed, took) = timed(|| nemesis.undo(cut.id))?;
        ensure!(healed.healed, "the partition did not heal");
        undone.push(took);
    }
    Ok(format!(
        "links cut in {}, restored in {}; including journal and probes, applied in {}, undone in {} ({} nodes, {rounds} rounds)",
        middle_and_worst(&mut laid),
        middle_and_worst(&mut opened),
        middle_and_worst(&mut applied),
        middle_and_worst(&mut undone),
        nodes.len()
    ))
}

/// Runs `work`, and returns its result and duration.
fn timed<T, E>(work: impl FnOnce() -> Result<T, E>) -> Result<(T, Duration), E> {
    let before = Instant::now();
    work().map(|done| (done, before.elapsed()))
}

fn middle_and_worst(times: &mut [Duration]) -> String {
    times.sort_unstable();
    format!(
        "{:?} (worst {:?})",
        times[times.len() / 2],
        times[times.len() - 1]
    )
}

fn switch(lab: &Lab) -> anyhow::Result<String> {
    let rtt = order(lab, 0, &format!("rtt {} 5000", address_of(1)))?;
    let local = order(lab, 0, &format!("rtt {} 5000", Ipv4Addr::LOCALHOST))?;
    let (before, started) = (lab.switched().context("this lab has no switch")?, Instant::now());
    let sent = order(lab, 0, &format!("flood {} 2", address_of(1)))?;
    let (after, elapsed) = (
        lab.switched().context("this lab has no switch")?,
        started.elapsed(),
    );
    let packets = (after.packets - before.packets) as f64;
    let (rate, on_one_core) = (
        packets / elapsed.as_secs_f64(),
        packets / (after.busy - before.busy).as_secs_f64(),
    );
    Ok(format!(
        "{rate:.0} packets/s forwarded ({sent} sent in 2 s), {on_one_core:.0} per CPU second; round trip {rtt}; over loopback {local}"
    ))
}

/// Round-trip time over the kernel bridge, for comparison with the switch.
fn bridge(lab: &Lab) -> anyhow::Result<String> {
    Ok(format!(
        "round trip over the bridge {}",
        order(lab, 0, &format!("rtt {} 5000", address_of(1)))?
    ))
}

/// Measures the one-way delay of four links, from sending to arrival in the receiver's kernel. It sends one packet
/// at a time: a link preserves order, so packets in a dense stream would queue behind each other.
fn delay(lab: &Lab, folder: &Path) -> anyhow::Result<String> {
    let mut nemesis = Nemesis::new(Box::new(lab.backend()), &folder.join("journal"), 0)?;
    let fault = serde_json::from_str(
        r#"{"fault":"links","from":"n1","to":"n2,n3,n4,n5","link":{"delay":{"mean":"50ms","jitter":"20ms"}}}"#,
    )?;
    let applied = nemesis.inject(&fault, None)?;
    ensure!(applied.bit, "the delay had no effect");
    let others: Vec<String> = (1..5).map(|place| address_of(place).to_string()).collect();
    let times = order(lab, 0, &format!("flights 400 {}", others.join(" ")))?;
    Ok(format!(
        "50 +- 20 ms one way (ideal: p1 30.4, p50 50, p99 69.6): {times}"
    ))
}

/// Runs a benchmark node: an echo server, a packet sink, and a listener for benchmark commands.
fn node() -> anyhow::Result<()> {
    let echo = TcpListener::bind((Ipv4Addr::UNSPECIFIED, ECHO))?;
    let sink = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, SINK))?;
    std::thread::spawn(move || {
        for client in echo.incoming().flatten() {
            std::thread::spawn(move || echo_back(client));
        }
    });
    std::thread::spawn(move || {
        let mut buffer = [0; 2048];
        while sink.recv(&mut buffer).is_ok() {}
    });
    let clock_socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, CLOCK))?;
    std::thread::spawn(move || clock(&clock_socket));
    let orders = TcpListener::bind((Ipv4Addr::UNSPECIFIED, ORDERS))?;
    for client in orders.incoming() {
        let client = client?;
        let mut line = String::new();
        BufReader::new(&client).read_line(&mut line)?;
        let answer = match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["rtt", target, count] => rtt(target.parse()?, count.parse()?),
            ["flights", count, ref targets @ ..] => flights(count.parse()?, targets),
            ["flood", target, secs] => flood(target.parse()?, secs.parse()?),
            ["appends", secs] => appends(secs.parse()?),
            [] => continue,
            _ => bail!("unknown benchmark command: {line}"),
        };
        writeln!(
            &client,
            "{}",
            answer.unwrap_or_else(|error| format!("failed: {error:#}"))
        )?;
    }
    Ok(())
}

fn echo_back(mut client: TcpStream) -> std::io::Result<()> {
    client.set_nodelay(true)?;
    let mut buffer = [0; 4096];
    loop {
        let length = client.read(&mut buffer)?;
        if length == 0 {
            return Ok(());
        }
        client.write_all(&buffer[..length])?;
    }
}

fn rtt(target: Ipv4Addr, count: usize) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect((target, ECHO))?;
    stream.set_nodelay(true)?;
    let mut times = Vec::with_capacity(count);
    let mut buffer = [0; 64];
    for _ in 0..count {
        let before = Instant::now();
        stream.write_all(&buffer)?;
        stream.read_exact(&mut buffer)?;
        times.push(before.elapsed().as_secs_f64() * 1e3);
    }
    Ok(spread(times))
}

/// Formats the mean and percentiles of times in milliseconds.
fn spread(mut times: Vec<f64>) -> String {
    times.sort_by(f64::total_cmp);
    let at = |share: f64| times[((times.len() - 1) as f64 * share) as usize];
    let mean = times.iter().sum::<f64>() / times.len() as f64;
    format!(
        "mean {mean:.3} p1 {:.3} p50 {:.3} p99 {:.3} ms",
        at(0.01),
        at(0.5),
        at(0.99)
    )
}

/// Measures the one-way delay of single packets to each address, in parallel.
fn flights(count: usize, targets: &[&str]) -> anyhow::Result<String> {
    let to_one = |address: &&str| -> anyhow::Result<Vec<f64>> {
        let address: Ipv4Addr = address.parse()?;
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        socket.connect((address, CLOCK))?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        let mut took = [0; 8];
        let mut flight = || -> anyhow::Result<f64> {
            socket.send(&since_1970()?.to_be_bytes())?;
            socket.recv(&mut took)?;
            Ok(u64::from_be_bytes(took) as f64 / 1e6)
        };
        (0..count).map(|_| flight()).collect()
    };
    let times: Vec<Vec<f64>> = std::thread::scope(|scope| {
        let threads = Vec::from_iter(targets.iter().map(|target| scope.spawn(|| to_one(target))));
        let times = threads
            .into_iter()
            .map(|thread| thread.join().expect("a measurement does not panic"));
        times.collect::<anyhow::Result<_>>()
    })?;
    Ok(spread(times.concat()))
}

/// Nanoseconds since the Unix epoch, on the clock that the kernel uses to timestamp packets.
fn since_1970() -> anyhow::Result<u64> {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?;
    Ok(u64::try_from(since.as_nanos())?)
}

/// Replies to each packet with its one-way delay. It uses the kernel's receive timestamp, which excludes this
/// process's scheduling delay.
fn clock(socket: &UdpSocket) -> anyhow::Result<()> {
    setsockopt(socket, sockopt::ReceiveTimestampns, &true)?;
    let (mut buffer, mut space) = ([0; 8], cmsg_space!(TimeSpec));
    loop {
        let mut parts = [IoSliceMut::new(&mut buffer)];
        let packet = recvmsg::<SockaddrIn>(
            socket.as_raw_fd(),
            &mut parts,
            Some(&mut space),
            MsgFlags::empty(),
        )?;
        let stamp = packet.cmsgs()?.find_map(|message| match message {
            ControlMessageOwned::ScmTimestampns(stamp) => Some(Duration::from(stamp)),
            _ => None,
        });
        let (stamp, sender) = (
            stamp.context("a packet has no timestamp")?,
            packet.address.context("a packet has no sender")?,
        );
        let came = u64::try_from(stamp.as_nanos())?;
        let took = came.saturating_sub(u64::from_be_bytes(buffer));
        socket.send_to(&took.to_be_bytes(), (sender.ip(), sender.port()))?;
    }
}

fn flood(target: Ipv4Addr, secs: u64) -> anyhow::Result<String> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
    let until = Instant::now() + Duration::from_secs(secs);
    let mut sent = 0u64;
    while Instant::now() < until {
        for _ in 0..32 {
            sent += u64::from(socket.send_to(&[0; 100], (target, SINK)).is_ok());
        }
    }
    Ok(sent.to_string())
}

fn appends(secs: u64) -> anyhow::Result<String> {
    let mut file = std::fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open("data/bench")?;
    let (started, mut count) = (Instant::now(), 0u64);
    while started.elapsed() < Duration::from_secs(secs) {
        file.write_all(&[0; 128])?;
        file.sync_data()?;
        count += 1;
    }
    Ok(format!("{:.0}", count as f64 / started.elapsed().as_secs_f64()))
}
