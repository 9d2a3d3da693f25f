//! `keelstone reset` in namespaces of its own, on files that stand for an installation. `make e2e-machines` resets a real one.

use std::process::Command;

use tempfile::TempDir;

use crate::common::KEELSTONE;

/// Hides everything that a reset touches on this machine, and lays out a master and a worker.
const MACHINE: &str = r#"set -eu
mkdir -p own/etc own/work volume
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$PWD/own/etc,workdir=$PWD/own/work" /etc
for folder in /run /var/lib /var/log /sys/fs/cgroup /etc/systemd/system; do mount -t tmpfs own $folder; done
rm -rf /etc/keelstone /etc/cni
"$KEELSTONE" machines --master m1=10.0.0.11 --worker w1=10.0.0.11 >/dev/null
cp cluster/*/*.service /etc/systemd/system/
mkdir -p /etc/keelstone /var/lib/keelstone/master/store /var/lib/keelstone/node/pods/p/volume
"#;

/// Runs a script there, and returns what it has printed.
fn on_a_machine(script: &str) -> Option<String> {
    let dir = TempDir::new().unwrap();
    let run = |script: &str| {
        let mut command = Command::new("unshare");
        command.args(["--mount", "--net", "--pid", "--fork", "--mount-proc", "bash", "-c", script]);
        command.env("KEELSTONE", KEELSTONE).current_dir(&dir).output().ok()
    };
    if !run("nft list tables && iptables-save && test -d /etc/systemd/system").is_some_and(|ran| ran.status.success()) {
        keelstone_skip::test("it needs root, nft, iptables and systemd's folders");
        return None;
    }
    let ran = run(&format!("{MACHINE}set -x\n{script}")).unwrap();
    let said = String::from_utf8_lossy(&ran.stdout).into_owned();
    assert!(ran.status.success(), "{said}\n{}", String::from_utf8_lossy(&ran.stderr));
    Some(said)
}

#[test]
fn data_is_destroyed_only_after_a_yes_and_no_mounted_volume_with_it() {
    let script = r#"
        echo 'FLAGS="--runtime process --mistyped"' >/etc/keelstone/agent.flags
        # A volume of the same file system, with a mount inside it that its own place shares; and one that it hides.
        node=/var/lib/keelstone/node data=/var/lib/data
        mkdir -p $data/inner $node/pods/p/volume/hidden /var/lib/keelstone/{backup,mine}
        mount --make-shared /var/lib
        mount -t tmpfs inner $data/inner
        touch $data/file $data/inner/file volume/file
        mount --bind volume $node/pods/p/volume/hidden
        mount --rbind $data $node/pods/p/volume
        ln -s $data $node/link
        mount -t tmpfs disk /var/lib/keelstone/master && touch /var/lib/keelstone/master/log
        for answer in '' no; do
            echo $answer | "$KEELSTONE" reset && false || [ $? = 2 ]
        done
        [ -f /var/lib/keelstone/master/log -a -f /etc/systemd/system/keelstone-agent.service ]
        echo yes | "$KEELSTONE" reset
        ls $data/file $data/inner/file volume/file
        [ "$(find /var/lib/keelstone /etc/systemd/system -mindepth 1 -printf '%f\n' | sort | xargs)" = 'master mine' ]
        [ ! -e /etc/keelstone ]
        "$KEELSTONE" reset </dev/null"#;
    let Some(said) = on_a_machine(script) else { return };
    assert!(said.contains("This destroys the master's data in /var/lib/keelstone/master."), "{said}");
    assert!(said.contains("kept /var/lib/keelstone/mine"), "{said}");
}

#[test]
fn a_reset_that_has_stopped_is_repeated_and_leaves_what_others_have() {
    let script = r#"
        ip link add eth0 up type bridge && ip address add 10.0.0.11/24 dev eth0 && ip route add 10.1.0.0/16 via 10.0.0.1
        nft add table inet keelstone-firewall && iptables -t nat -A PREROUTING -d 10.0.0.11 -j ACCEPT
        mkdir -p /etc/cni/net.d /var/lib/cni/networks/podman && touch /etc/cni/net.d/87-podman.conflist
        state() {
            ip -o -4 address; ip -br link | cut -d ' ' -f 1; ip route; nft list tables; iptables -t nat -S
            find /etc/cni /var/lib/cni /var/log -mindepth 1 | sort
        }
        state >before
        ip link add keelstone0 up type bridge && ip link add veth1 master keelstone0 type veth peer name inside
        ip route add 10.88.2.0/24 via 10.0.0.22 proto 75
        ip address add 10.0.0.64/32 dev eth0 valid_lft 120 preferred_lft 0
        echo 'FLAGS="--config /etc/keelstone/config.yaml"' >/etc/keelstone/server.flags
        echo 'server: {virtual-ip: 10.0.0.10, data-dir: /var/lib/moved, mistyped: 1}' >/etc/keelstone/config.yaml
        mv /var/lib/keelstone/master /var/lib/moved && ip address add 10.0.0.10/32 dev eth0 valid_lft 100 preferred_lft 0
        nft add table ip keelstone && nft add table ip keelstone-pods
        iptables -t nat -N CNI-DN-a && iptables -t nat -N CNI-HOSTPORT-DNAT && iptables -t nat -A PREROUTING -j CNI-HOSTPORT-DNAT
        iptables -t nat -A CNI-HOSTPORT-DNAT -m comment --comment 'dnat name: "keelstone" id: "a"' -j CNI-DN-a
        cp cluster/w1/*.conflist /etc/cni/net.d/
        mkdir -p /var/lib/cni/networks/keelstone /var/lib/cni/results /var/log/pods/p /var/log/containers
        touch /var/lib/cni/results/{keelstone-a-eth0,cni-loopback-a-lo}
        mkdir bin && touch bin/containerd
        PATH=$PATH:$PWD/bin "$KEELSTONE" reset --yes 2>&1 && false || [ $? = 1 ]
        "$KEELSTONE" reset --yes --force
        state | diff before -
        [ ! -e /var/lib/keelstone -a ! -e /var/lib/moved ]
        # Now these are a kubelet's.
        mkdir -p /var/log/pods/p /var/lib/kubelet && "$KEELSTONE" reset && ls -d /var/log/pods/p /var/lib/kubelet"#;
    let Some(said) = on_a_machine(script) else { return };
    assert!(said.contains("start containerd and retry, or pass --force"), "{said}");
    assert!(said.contains("removed the virtual IP 10.0.0.10") && said.contains("server.mistyped"), "{said}");
}
