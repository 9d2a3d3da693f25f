# Makes container images of Debian's packages and of files, without a registry. To be sourced by a script with
# `set -euo pipefail`. Begins in an empty folder that goes with the script; what a script adds to images is made by
# functions of its own, each of which is given a folder to fill.
#
#   layer NAME FUNCTION [ARGUMENT]              makes a layer of what the function puts into a folder
#   image NAMES ENTRYPOINT COMMAND LAYER...     makes an image under each of the names (words); the others are JSON lists
#   archive FILE                                writes all images as one OCI archive
#
# `RUN_AS=65532 image ...` names the image's user. VARIABLES and SETTINGS add JSON items to its environment and
# members to its configuration.

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir -p debs/partial lists/partial oci/blobs/sha256

# apt as on an empty machine: it fetches what packages need, too, and installs nothing.
: >status
export APT_CONFIG=$work/apt.conf
cat >apt.conf <<CONF
Dir::State::status "$work/status";
Dir::Cache::archives "$work/debs";
APT::Install-Recommends "false";
APT::Sandbox::User "root";
CONF

image_architecture=$(dpkg --print-architecture)
# From now on, packages and images are for this architecture. Fetches the current package lists.
for_architecture() {
    image_architecture=$1
    printf '%s\n' "APT::Architecture \"$1\";" "APT::Architectures \"$1\";" "Dir::State::lists \"$work/lists\";" \
        "Dir::Cache \"$work\";" >>apt.conf
    apt-get update -qq >&2
}

# Unpacks packages, and those that they need and no layer below has, into a folder. What a package does when it is
# installed is to be done by hand.
packages() { # folder, packages
    local folder=$1 deb
    shift
    apt-get install -qq --download-only -y "$@" >&2
    mkdir -p "$folder"/usr/{bin,sbin,lib,lib64}
    for link in bin sbin lib lib64; do ln -sfn "usr/$link" "$folder/$link"; done
    for deb in debs/*.deb; do
        dpkg-deb --fsys-tarfile "$deb" | tar -x --keep-directory-symlink -C "$folder" \
            --exclude='./usr/share/doc/*' --exclude='./usr/share/man/*' --exclude='./usr/share/locale/*' \
            --exclude='./usr/share/i18n/*'
    done
}

# The packages that were unpacked last are in a layer below all that follow.
below() {
    local deb
    for deb in debs/*.deb; do
        { dpkg-deb -f "$deb"; printf 'Status: install ok installed\n\n'; } >>status
    done
    rm debs/*.deb
}

# The content of a layer of busybox.
applets() {
    install -D /bin/busybox "$1/bin/busybox"
    mkdir -m 1777 "$1/tmp"
    for applet in $(/bin/busybox --list); do [ -e "$1/bin/$applet" ] || ln -s busybox "$1/bin/$applet"; done
}

# Moves a file among the blobs; prints its digest and size as JSON members.
blob() {
    local digest
    digest=$(sha256sum "$1" | cut -d ' ' -f 1)
    printf '"digest": "sha256:%s", "size": %s' "$digest" "$(stat -c %s "$1")"
    mv "$1" "oci/blobs/sha256/$digest"
}

declare -A layers
layer() {
    "$2" "$work/$1" "${3:-}"
    tar -c --owner=0 --group=0 --numeric-owner -C "$1" -f "$1.tar" .
    rm -rf "${work:?}/$1"
    layers[$1]=$(blob "$1.tar")
}

manifests=()
image() {
    local names=$1 entrypoint=$2 command=$3 of=() ids=() manifest name
    shift 3
    for layer in "$@"; do
        of+=("{\"mediaType\": \"application/vnd.oci.image.layer.v1.tar\", ${layers[$layer]}}")
        ids+=("$(grep -o '"sha256:[0-9a-f]*"' <<<"${layers[$layer]}")")
    done
    cat >config.json <<JSON
{"architecture": "$image_architecture", "os": "linux",
 "config": {"Env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"${VARIABLES:+, $VARIABLES}],${SETTINGS:+ $SETTINGS,}
            ${RUN_AS:+\"User\": \"$RUN_AS\", }"Entrypoint": $entrypoint, "Cmd": $command},
 "rootfs": {"type": "layers", "diff_ids": [$(joined "${ids[@]}")]}}
JSON
    cat >manifest.json <<JSON
{"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json",
 "config": {"mediaType": "application/vnd.oci.image.config.v1+json", $(blob config.json)},
 "layers": [$(joined "${of[@]}")]}
JSON
    manifest=$(blob manifest.json)
    for name in $names; do
        manifests+=("{\"mediaType\": \"application/vnd.oci.image.manifest.v1+json\", $manifest,
            \"annotations\": {\"io.containerd.image.name\": \"$name\"}}")
    done
}

joined() { local IFS=,; echo "$*"; }

archive() {
    printf '{"imageLayoutVersion": "1.0.0"}' >oci/oci-layout
    printf '{"schemaVersion": 2, "manifests": [%s]}' "$(joined "${manifests[@]}")" >oci/index.json
    tar -c -C oci -f "$1.part" .
    mv "$1.part" "$1"
}
