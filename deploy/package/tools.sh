# shellcheck shell=bash
# The tools of a release, installed on first use by rustup or into CACHE [default: ~/.cache/kontiki].
# The caller defines `fail`.

readonly GLIBC_OLDEST=2.28
cache=${CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kontiki}
[[ $cache == /* ]] || cache=$PWD/$cache

has() { command -v "$1" >/dev/null; }

need() {
  local tool
  for tool; do has "$tool" || fail "'$tool' is missing; install it with your package manager"; done
}

# Installs packages of conda-forge into $cache/$1. Returns 1 if that takes micromamba and there is none.
conda_install() {
  local prefix=$cache/$1
  shift
  [ "$(cat "$prefix/.installed" 2>/dev/null)" != "$*" ] || return 0
  has micromamba || return 1
  echo "Installing $* into $prefix" >&2
  micromamba create -qy -p "$prefix" --override-channels -c conda-forge "$@" >&2 || fail "micromamba could not install $*"
  echo "$*" >"$prefix/.installed"
}

# The oldest supported glibc, a libgcc that runs with it, and patchelf.
old_system=$cache/glibc-$GLIBC_OLDEST
# shellcheck disable=SC2034 # For the caller.
sysroot=$old_system/$(uname -m)-conda-linux-gnu/sysroot
install_old_system() {
  conda_install "${old_system##*/}" "sysroot_linux-$(uname -m | sed s/x86_//)=$GLIBC_OLDEST" libgcc patchelf
}

# Sets `profdata` to the llvm-profdata of the Rust toolchain. That of an older LLVM cannot read its profiles.
find_profdata() {
  profdata=$(rustc --print target-libdir)/../bin/llvm-profdata
  [ -x "$profdata" ] || rustup component add llvm-tools >&2 ||
    fail "'llvm-profdata' is missing, and 'rustup component add llvm-tools' failed; PGO=0 builds without it"
}

# Prints the oldest supported glibc that has every symbol version which binary $1 asks for.
glibc_needed() {
  local versions
  versions=$(LC_ALL=C readelf --wide --version-info "$1") || return
  {
    echo "$GLIBC_OLDEST"
    sed -n 's/.*Name: GLIBC_\([0-9][0-9.]*\) .*/\1/p; s/.*Name: GLIBC_ABI_DT_RELR .*/2.36/p' <<<"$versions"
  } | sort -V | tail -1
}

# Adds Rust's standard library for target $1, if it is missing.
install_rust_target() {
  [ -d "$(rustc --print target-libdir --target "$1")" ] || rustup target add "$1" >&2 ||
    fail "Rust has no standard library for $1, and 'rustup target add $1' failed"
}
