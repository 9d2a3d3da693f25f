#!/bin/sh
# Installs or upgrades Keelstone. It starts and restarts nothing.
set -eu

usage() {
    cat <<END
Usage: install.sh [--from URL-OR-DIRECTORY] [--prefix DIRECTORY]

  --from     where SHA256SUMS and the archives are [default: this script's directory]
  --prefix   where to install [default: /usr/local for root, otherwise ~/.local]
END
}

fail() {
    printf 'install.sh: %s\n' "$*" >&2
    exit 1
}

has() { command -v "$1" >/dev/null; }

# Sets $architecture.
check_machine() {
    [ "$(uname -s)" = Linux ] || fail "Keelstone runs only on Linux: use the container image (*.image.tar.gz)"
    # Raspberry Pi OS may have a 64-bit kernel and 32-bit libraries.
    machine="$(uname -m), $(getconf LONG_BIT)-bit"
    case $machine in
        'x86_64, 64-bit') architecture=amd64 ;;
        'aarch64, 64-bit') architecture=arm64 ;;
        *) fail "there is no build for this system ($machine): install a 64-bit system for amd64 or arm64" ;;
    esac
    libc=$(getconf GNU_LIBC_VERSION 2>/dev/null) || libc='another C library'
    case $libc in
        'glibc 2.2'[89]* | 'glibc 2.'[3-9][0-9]*) ;;
        *) fail "Keelstone needs glibc 2.28 or newer, and this system has $libc: use the container image" ;;
    esac
}

fetch() { # NAME
    case $from in
        http://* | https://*)
            if has curl; then
                curl --fail --location --progress-bar --retry 3 --speed-time 60 --output "$work/$1" "$from/$1"
            elif has wget; then
                wget -O "$work/$1" "$from/$1"
            else
                fail "install curl or wget"
            fi
            ;;
        *) cp -- "$from/$1" "$work/" ;;
    esac || fail "cannot get $from/$1: check --from"
}

# Sets $archive.
download() {
    fetch SHA256SUMS
    line=$(tr -d '\r' <"$work/SHA256SUMS" | grep -E "^[0-9a-f]{64}  keelstone-[0-9a-z.+-]+-linux-$architecture\.tar\.gz$") ||
        fail "$from/SHA256SUMS lists no archive for $architecture: check --from"
    archive=${line##* }
    [ "$line" = "${line%% *}  $archive" ] || fail "$from/SHA256SUMS lists several versions: keep one per directory"
    echo "getting $archive"
    fetch "$archive"
    [ "$(sha256sum <"$work/$archive")" = "${line%% *}  -" ] ||
        fail "$archive does not match its checksum, so nothing was installed: download it again"
}

say_what_next() {
    for need in ip:iproute2 nft:nftables nsenter:util-linux; do
        (PATH=$PATH:/usr/sbin:/sbin && has "${need%:*}") || echo "Pods need \`${need%:*}\`: install the package ${need#*:}."
    done
    "$prefix/lib/keelstone/runtime/runc" --version >/dev/null 2>&1 || echo "Containers need libseccomp 2.5: install it."
    [ "$(command -v keelstone)" = "$prefix/bin/keelstone" ] || printf 'Add %s to the start of your PATH.\n' "$prefix/bin"
    printf 'To start a cluster, run: keelstone up\nThe tutorial is %s\n' "$prefix/share/doc/keelstone/docs/getting-started/tutorial.md"
}

main() {
    from='' prefix=/usr/local
    [ ! -f "$0" ] || from=$(dirname -- "$0")
    [ "$(id -u)" = 0 ] || prefix=$HOME/.local
    while [ $# -gt 0 ]; do
        case $1 in
            --from=* | --prefix=*) word=$1 && shift && set -- "${word%%=*}" "${word#*=}" "$@" ;;
            --from) from=${2:?--from needs a value} && from=${from%/} && shift 2 ;;
            --prefix) prefix=${2:?--prefix needs a value} && shift 2 ;;
            -h | --help) usage && exit ;;
            *) usage >&2 && fail "unknown argument $1" ;;
        esac
    done
    [ -n "$from" ] || fail "pass --from with the URL of the directory that has this script"
    check_machine
    umask 022
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    trap 'exit 1' HUP INT TERM
    download

    { mkdir -p -- "$prefix" && [ -w "$prefix" ]; } || fail "cannot write to $prefix: run as root, or pass --prefix"
    CDPATH='' cd -- "$prefix"
    prefix=$PWD
    # tar replaces a file without overwriting its content, so running programs are not affected.
    tar -x -z -o -f "$work/$archive" || fail "the installation in $prefix is incomplete: fix the cause above, and run this again"
    has kubectl || [ -e bin/kubectl ] || ln -sf ../lib/keelstone/bin/kubectl bin/
    bin/keelstone version
    say_what_next
}

# In the last line, so that a truncated download does nothing.
main "$@"
