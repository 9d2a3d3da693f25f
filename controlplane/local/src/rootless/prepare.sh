#!/bin/sh
# Prepares the new namespaces of a cluster that has containers without root, then executes its arguments.
set -eu
PATH=$PATH:/usr/sbin:/sbin

# Covers a directory with one that the user may write. It shows the same entries, except those that are named.
take_over() ( # DIRECTORY NAME...
    directory=$1
    shift
    # The working directory remains the covered one.
    cd "$directory"
    mount -n -t tmpfs -o mode=755 keelstone "$directory"
    for entry in * .[!.]*; do
        case " $* " in *" $entry "*) continue ;; esac
        if [ -L "$entry" ]; then
            cp -P -- "$entry" "$directory"
        elif [ -e "$entry" ]; then
            if [ -d "$entry" ]; then mkdir "$directory/$entry"; else : >"$directory/$entry"; fi
            # Like the user, the cluster does without what it cannot reach.
            mount -n --no-canonicalize --rbind "./$entry" "$directory/$entry" 2>/dev/null || true
        fi
    done
)

take_over /run containerd keelstone mount netns runc xtables.lock
take_over /var/lib cni
# slirp4netns answers at this address. The machine's own resolver may be on its loopback interface.
echo 'nameserver 10.0.2.3' >/run/keelstone-resolv.conf
[ ! -e /etc/resolv.conf ] || mount -n --bind /run/keelstone-resolv.conf /etc/resolv.conf
ip link set lo up
# The kernel loads no module for an ordinary user that is not meant for this, so try what the cluster needs.
ip link add probe type bridge
ip link del probe
nft add table ip probe
nft delete table ip probe
exec "$@"
