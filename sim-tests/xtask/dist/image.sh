# shellcheck shell=bash
# The container image: Debian's tools, and a tree of tree.sh in /usr/local. Needs ../scripts/images.sh.

debian_layer() { # DIRECTORY
    packages "$1" base-files base-passwd bash dash coreutils grep sed tar hostname util-linux mount procps libc-bin \
        iproute2 nftables libseccomp2 curl ca-certificates tini
    cp "$1/usr/share/base-passwd/passwd.master" "$1/etc/passwd"
    cp "$1/usr/share/base-passwd/group.master" "$1/etc/group"
    cat "$1"/usr/share/ca-certificates/mozilla/*.crt >"$1/etc/ssl/certs/ca-certificates.crt"
    chmod 1777 "$1/tmp" "$1/var/tmp"
    rm -rf "${1:?}/var/run" && ln -s ../run "$1/var/run"
    # For licenses and vulnerability scanners.
    local deb
    for deb in debs/*.deb; do
        dpkg-deb --extract "$deb" unpacked
        { dpkg-deb --field "$deb"; printf 'Status: install ok installed\n\n'; } >>"$1/var/lib/dpkg/status"
    done
    (cd unpacked && cp --parents usr/share/doc/*/copyright "$1")
}

keelstone_layer() { # DIRECTORY TREE
    mkdir -p "$1"/{usr,var/lib/keelstone}
    cp -al "$2" "$1/usr/local"
    install "${dist:?}/local-cluster" "$1/usr/local/bin/"
    ln -s keelstone "$1/usr/local/bin/etcd"
    # envtest's default directory.
    mkdir -p "$1/usr/local/kubebuilder/bin"
    ln -s ../../bin/{etcd,kubectl} "$1/usr/local/kubebuilder/bin/"
    ln -s ../../bin/keelstone "$1/usr/local/kubebuilder/bin/kube-apiserver"
    ln -s ../lib/keelstone/bin/kubectl "$1/usr/local/bin/"
}

# Prints the archive's path. Leaves the image's Debian packages in debs/.
pack_image() { # TREE ARCHIVE
    for_architecture "${architecture:?}"
    layer debian debian_layer
    layer keelstone keelstone_layer "$1"
    # containerd's overlay mounts cannot be on the container's own overlay.
    SETTINGS='"WorkingDir": "/var/lib/keelstone", "Volumes": {"/var/lib/keelstone": {}}' \
        VARIABLES='"KUBECONFIG=/var/lib/keelstone/run/kubeconfig"' \
        image "localhost/keelstone:${version:?}" '["tini", "--"]' '["local-cluster"]' debian keelstone
    # Before version 25, Docker reads only this file.
    local path='def path: "blobs/" + (.digest | sub(":"; "/"));'
    jq --arg name "localhost/keelstone:$version" "$path"'[{Config: .config | path, RepoTags: [$name], Layers: .layers | map(path)}]' \
        "oci/$(jq -r "$path path" <<<"${manifests[0]:?}")" >oci/manifest.json
    archive image.tar
    gzip -n image.tar
    mv image.tar.gz "$2"
    echo "$2"
}
