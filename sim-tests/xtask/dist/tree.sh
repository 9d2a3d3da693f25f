# shellcheck shell=bash
# The files of an installation, relative to its prefix, and their archive. Needs $root, $architecture and $into.

# Fills a directory with all but the programs, and sets $version and $SOURCE_DATE_EPOCH.
stage() { # TREE COMMAND-THAT-RUNS-KEELSTONE...
    local tree=$1 doc=$1/share/doc/keelstone about
    shift
    about=$("$@" version)
    version=$(sed -n 's/^keelstone //p' <<<"$about")
    # All files have the commit's date, so that the same program gives the same package.
    : "${SOURCE_DATE_EPOCH:=$(date -d "$(sed -n 's/^commit date: //p' <<<"$about")" +%s 2>/dev/null || date +%s)}"
    : "${MAINTAINER:=Keelstone maintainers <maintainers@keelstone.example>}"
    export SOURCE_DATE_EPOCH

    echo "packing keelstone $version for ${architecture:?}" >&2
    mkdir -p "$tree"/{bin,lib/systemd/system} "$doc" \
        "$tree"/share/{bash-completion/completions,zsh/site-functions,fish/vendor_completions.d}
    install -m 644 -t "$tree/lib/systemd/system" "${root:?}"/controlplane/cli/units/*.service
    "$@" completion bash >"$tree/share/bash-completion/completions/keelstone"
    "$@" completion zsh >"$tree/share/zsh/site-functions/_keelstone"
    "$@" completion fish >"$tree/share/fish/vendor_completions.d/keelstone.fish"
    "$@" man "$tree/share/man/man1"
    gzip -9n "$tree"/share/man/man1/*
    gzip -9n <"$root/docs/changelog.md" >"$doc/NEWS.gz"
    cp -r --no-preserve=mode "$root"/{LICENSE,README.md,docs,controlplane/cli/units/needrestart.conf} "$doc/"
}

# Prints the archive's path.
pack_archive() { # TREE
    local archive=${into:?}/keelstone-$version-linux-$architecture.tar.gz
    # Only files: unpacked in /usr/local, the archive must not change the modes of the directories there.
    find "$1" -type f -printf '%P\n' | LC_ALL=C sort |
        tar -c --owner=0 --group=0 --mtime="@$SOURCE_DATE_EPOCH" -C "$1" -T - | gzip -n >"$archive.part"
    mv "$archive.part" "$archive"
    echo "$archive"
}
