# shellcheck shell=bash
# Packs a tree of tree.sh as a Debian package, in the working directory, and prints the package's path.
pack_deb() ( # TREE LIBRARIES
    mkdir -p deb/{DEBIAN,lib}
    cp -al "$1" deb/usr
    cd deb || exit
    doc=usr/share/doc/keelstone needrestart=/etc/needrestart/conf.d/keelstone.conf
    # Debian has places of its own for some files.
    mv usr/lib/systemd lib/
    rmdir --ignore-fail-on-non-empty usr/lib
    mv usr/share/zsh/{site-functions,vendor-completions}
    install -D -m 644 $doc/needrestart.conf .$needrestart
    rm $doc/{LICENSE,needrestart.conf}
    cat >$doc/copyright <<END
Copyright $(date -u -d "@$SOURCE_DATE_EPOCH" +%Y) the Keelstone authors.
Keelstone is under the Apache License, Version 2.0, which is in
/usr/share/common-licenses/Apache-2.0.
END
    printf 'keelstone (%s) stable; urgency=medium\n\n  * NEWS.gz says what you must know at an upgrade.\n\n -- %s  %s\n' \
        "${version:?}" "$MAINTAINER" "$(date -Ru -d "@$SOURCE_DATE_EPOCH")" | gzip -9n >$doc/changelog.gz
    mkdir -p usr/share/lintian/overrides
    printf '%s\n' '# It is the crate unsafe-libyaml, a translation into Rust, which cannot use the C library.' \
        'keelstone: embedded-library libyaml [usr/bin/keelstone]' >usr/share/lintian/overrides/keelstone

    recommends='nftables, kmod, dbus, ca-certificates' suggests='nfs-common, systemd-timesyncd | time-daemon'
    runtime=', containerd (>= 1.6) | containerd.io, containernetworking-plugins'
    # A suggestion keeps `apt-get autoremove` from removing the runtime that an earlier package has installed.
    if [ -d usr/lib/keelstone ]; then suggests+=$runtime; else recommends+=$runtime; fi
    cat >DEBIAN/control <<END
Package: keelstone
Version: $version
Architecture: ${architecture:?}
Maintainer: $MAINTAINER
Installed-Size: $(du -sk --apparent-size . | cut -f 1)
Depends: $2, iproute2
Recommends: $recommends
Suggests: $suggests
Section: admin
Priority: optional
Description: Kubernetes-compatible control plane and node agent
 One program for the masters and the workers of a cluster: a replicated
 store, an API server, a scheduler, controllers, and the agent of a node.
 .
 The package starts nothing: "keelstone init" sets a cluster up. Of the
 recommended packages, masters need ca-certificates for backups in S3, and
 nftables if machines are in different subnets.
END
    echo $needrestart >DEBIAN/conffiles
    printf '#!/bin/sh\nset -e\n' | tee DEBIAN/{postinst,postrm} >DEBIAN/prerm
    # An upgrade restarts nothing: masters must be restarted one at a time.
    echo '[ ! -d /run/systemd/system ] || systemctl --system daemon-reload || true' | tee -a DEBIAN/postinst >>DEBIAN/postrm
    cat "${dist:?}/refuse-removal.sh" >>DEBIAN/prerm
    chmod 755 DEBIAN/{postinst,postrm,prerm}
    find . -type f ! -path './DEBIAN/*' -printf '%P\n' | sort | xargs md5sum >DEBIAN/md5sums
    package=${into:?}/keelstone_${version}_$architecture.deb
    dpkg-deb --root-owner-group -Zgzip -z6 --build . "$package.part" >/dev/null
    mv "$package.part" "$package"
    echo "$package"
)
