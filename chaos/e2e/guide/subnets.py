"""Gives machines of the bed subnets of their own, behind a router that drops foreign source addresses as clouds do."""

from machines import Machine, run

ROUTER = """
add table inet router
add chain inet router sources { type filter hook prerouting priority raw; }
add chain inet router hidden { type filter hook forward priority filter; }
add chain inet router nat { type nat hook postrouting priority srcnat; }
flush table inet router
add rule inet router hidden iifname br0 oifname != br0 ip saddr != 10.0.0.0/24 drop
"""


def reset() -> None:
    run(f"sysctl -qw net.ipv4.ip_forward=1; nft -f - <<'END'{ROUTER}END").ok()


def move(machine: Machine, address: str, is_behind_nat: bool = False) -> Machine:
    """Takes a running machine off the bed's LAN. The bed's own namespace is the router."""
    gateway, port = address.rsplit(".", 1)[0] + ".1", machine.name
    rules = [f"sources iifname {port} ip saddr != {address} drop"]
    if is_behind_nat:
        rules += [f"hidden oifname {port} ct state new drop", f"nat iifname {port} masquerade"]
    run(f"ip link set {port} nomaster; ip address add {gateway}/24 dev {port}").ok()
    run("; ".join(f"nft 'add rule inet router {rule}'" for rule in rules)).ok()
    own = f"ip address flush dev eth0; ip address add {address}/24 dev eth0; ip route replace default via {gateway}"
    machine.run(own).ok()
    return Machine(machine.name, address)
