//! Cluster DNS beside CoreDNS, with the settings that kubeadm gives it.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use keelstone_bench::{
    Failure, Outcome, io,
    load::{Servers, closed},
    process::{Process, free_ports},
    report::Table,
    usage,
};
use tokio::{net::UdpSocket, time::sleep};

use super::{Contestant, MIB, Plan, objects};
use crate::constants::{CLIENTS, START_TIME_MAX};

/// One question in so many is for a name that does not exist.
const MISSING_EVERY: u64 = 8;
const NO_SUCH_NAME: u8 = 3;
/// The longest answer over UDP without extensions.
const ANSWER_BYTES_MAX: usize = 512;

struct Server(Process);

impl Servers for Server {
    fn cpu_time(&self) -> Duration {
        usage::cpu_time(self.0.pid())
    }

    fn resident_bytes(&self) -> u64 {
        usage::resident_bytes(self.0.pid())
    }
}

pub async fn compare(contestants: &[Contestant], plan: &Plan, dir: &Path, table: &mut Table) -> Outcome<()> {
    let (mut samples, mut starts, mut memory) = (Vec::new(), Vec::new(), Vec::new());
    for contestant in contestants {
        eprintln!("{}:", contestant.name);
        let ports = free_ports(2)?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, ports[0]));
        let begin = Instant::now();
        let log = dir.join(format!("{}-dns.log", contestant.name));
        let server = Server(Process::start(command(contestant, address, ports[1], dir)?, &log)?);
        let mut first = Client::open(address, 0, plan.services).await?;
        while let Err(failure) = first.ask(plan.services - 1, false).await {
            if begin.elapsed() > START_TIME_MAX {
                return Err(failure);
            }
            sleep(Duration::from_millis(10)).await;
        }
        starts.push(begin.elapsed().as_secs_f64());
        let clients = (0..CLIENTS as u64).map(|number| Client::open(address, number, plan.services));
        let clients = futures::future::try_join_all(clients).await?;
        let clients = clients.into_iter().map(|mut client| async move || client.next().await).collect();
        let sample = closed(&server, Duration::from_secs(plan.asked_s), clients).await?;
        memory.push(sample.resident_bytes as f64 / MIB);
        samples.push(sample);
    }
    table.add_samples(&format!("DNS: questions for Services, {CLIENTS} clients"), &samples);
    table.add_figure("DNS: from the start until all names are known".into(), "s", &starts);
    table.add_figure("DNS: memory".into(), "MiB", &memory);
    Ok(())
}

fn command(contestant: &Contestant, address: SocketAddr, http: u16, dir: &Path) -> Outcome<Command> {
    let mut command = Command::new(&contestant.program);
    if contestant.is_ours {
        command.args(["dns", "--listen", &address.to_string(), "--http", &format!("127.0.0.1:{http}")]);
        command.arg("--kubeconfig").arg(dir.join("kubeconfig")).arg("--state").arg(dir.join("dns.state"));
        return Ok(command);
    }
    let (port, kubeconfig) = (address.port(), dir.join("kubeconfig"));
    let settings = format!(
        ".:{port} {{\n  bind 127.0.0.1\n  errors\n  ready 127.0.0.1:{http}\n  kubernetes cluster.local in-addr.arpa ip6.arpa {{\n    \
         kubeconfig {}\n    pods insecure\n    fallthrough in-addr.arpa ip6.arpa\n    ttl 30\n  }}\n  cache 30\n  \
         loadbalance\n}}\n",
        kubeconfig.display()
    );
    let file = dir.join("Corefile");
    io(file.display().to_string(), std::fs::write(&file, settings))?;
    command.arg("-conf").arg(file);
    Ok(command)
}

/// Asks for one Service after another, at random.
struct Client {
    socket: UdpSocket,
    state: u64,
    id: u16,
    services: u64,
}

impl Client {
    async fn open(server: SocketAddr, number: u64, services: u64) -> Outcome<Self> {
        let socket = io("a socket", UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await)?;
        io("a socket", socket.connect(server).await)?;
        Ok(Self { socket, state: number, id: 0, services })
    }

    async fn next(&mut self) -> Outcome<()> {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let chance = self.state >> 33;
        self.ask(chance % self.services, (chance / self.services).is_multiple_of(MISSING_EVERY)).await
    }

    async fn ask(&mut self, number: u64, is_missing: bool) -> Outcome<()> {
        self.id = self.id.wrapping_add(1);
        let name = objects::name(number) + if is_missing { "-missing" } else { "" };
        io("a question", self.socket.send(&question(self.id, &name)).await)?;
        let mut answer = [0; ANSWER_BYTES_MAX];
        loop {
            let length = io("an answer", self.socket.recv(&mut answer).await)?;
            // Skips a late answer to the previous question.
            if length < 12 || answer[..2] != self.id.to_be_bytes() {
                continue;
            }
            let (code, answers) = (answer[3] & 15, answer[7]);
            let is_right = if is_missing { code == NO_SUCH_NAME } else { code == 0 && answers == 1 };
            return match is_right {
                true => Ok(()),
                false => Err(Failure::Failed(format!("{name}: answer code {code} with {answers} records"))),
            };
        }
    }
}

/// For the IPv4 address of a Service.
fn question(id: u16, service: &str) -> Vec<u8> {
    let mut packet = id.to_be_bytes().to_vec();
    // Recursion is desired; one question.
    packet.extend([1, 0, 0, 1, 0, 0, 0, 0, 0, 0]);
    for label in [service, objects::NAMESPACE, "svc", "cluster", "local"] {
        packet.push(label.len() as u8);
        packet.extend(label.as_bytes());
    }
    packet.extend([0, 0, 1, 0, 1]);
    packet
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_is_as_rfc_1035_has_it() {
        let packet = question(258, "a");
        assert_eq!(packet[..12], [1, 2, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0]);
        assert_eq!(&packet[12..], b"\x01a\x07default\x03svc\x07cluster\x05local\0\0\x01\0\x01");
    }
}
