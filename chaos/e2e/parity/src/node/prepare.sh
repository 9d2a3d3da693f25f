# Runs in the comparison's mount namespace, and covers all that a kubelet or containerd would change on this machine.
set -eu
for directory in /run/containerd /run/keelstone /var/lib /var/log; do
    mkdir -p $directory
    mount -t tmpfs parity $directory
done
# A kubelet writes these unless they already have its values.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    file=$(mktemp -p /var/lib)
    echo "${setting#*=}" >"$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
done
