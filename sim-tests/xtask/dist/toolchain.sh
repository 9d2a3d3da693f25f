# shellcheck shell=bash disable=SC2034 # the scripts that source this file use its variables
# The C and C++ compilers of `make dist` for $architecture. They link with glibc 2.28, whichever version this machine has.
dist=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
root=$(realpath "$dist/../../..")
scripts=$root/sim-tests/xtask/scripts
cache=${KEELSTONE_CACHE:-$HOME/.cache/keelstone}
glibc=2.28 gcc=15.2.0
case ${architecture:?} in
    amd64) cpu=x86_64 ;;
    arm64) cpu=aarch64 ;;
    *) echo "unknown architecture \"$architecture\"; expected amd64 or arm64" >&2; exit 2 ;;
esac
target=$cpu-unknown-linux-gnu
toolchain=$cache/toolchain-$gcc-$glibc
# The prefix of gcc, g++, ar, strip and readelf.
tools=$toolchain/bin/$cpu-conda-linux-gnu

if [ ! -e "$toolchain/complete" ]; then
    command -v micromamba >/dev/null || { echo "the compilers come from conda-forge: install micromamba" >&2; exit 2; }
    echo "fetching the compilers once, into $toolchain" >&2
    rm -rf "$toolchain"
    micromamba create --quiet --yes --override-channels --channel conda-forge --prefix "$toolchain" \
        gxx_impl_linux-{64,aarch64}=$gcc sysroot_linux-{64,aarch64}=$glibc >&2
    # These files would make each program search for its libraries in $toolchain.
    rm -f "$toolchain"/lib/gcc/*/*/specs
    touch "$toolchain/complete"
fi
