# `build` defines the macros whose names start with keelstone_. The programs are already stripped.
%global __os_install_post %{nil}
%global _build_id_links none
%global _binary_payload w6.gzdio
%global _buildhost keelstone
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: keelstone
Version: %{keelstone_version}
Release: 1
Summary: Kubernetes-compatible control plane and node agent
License: Apache-2.0 AND GPL-2.0-only
Packager: %{getenv:MAINTAINER}
AutoProv: no
Requires: (iproute or iproute2)
Recommends: nftables, kmod, dbus, ca-certificates

%description
One program for the masters and the workers of a cluster: a replicated store,
an API server, a scheduler, controllers, and the agent of a node.

The package starts nothing: "keelstone init" sets a cluster up.

%install
cp -al %{keelstone_tree} %{buildroot}/usr

%post
[ ! -d /run/systemd/system ] || systemctl --system daemon-reload || true

%preun -f refuse-removal.sh

%postun
[ ! -d /run/systemd/system ] || systemctl --system daemon-reload || true

%files
/usr/bin/*
/usr/lib/keelstone
/usr/lib/systemd/system/*
/usr/share/bash-completion/completions/*
/usr/share/doc/keelstone
/usr/share/fish/vendor_completions.d/*
/usr/share/man/man1/*
/usr/share/zsh/site-functions/*
