# shellcheck shell=bash
# The tools of a release, installed on first use into CACHE [default: ~/.cache/kontiki]. The caller defines `fail`.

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

# Sets `profdata` to the llvm-profdata of rustc's LLVM version: rustup's if it is installed, or else conda-forge's.
find_profdata() {
  local version
  profdata=$(rustc --print target-libdir)/../bin/llvm-profdata
  [ ! -x "$profdata" ] || return 0
  version=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
  profdata=$cache/llvm-$version/bin/llvm-profdata
  conda_install "llvm-$version" "llvm-tools=$version"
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

# Switches to conda-forge's Rust if the installed one has no library for target $1. Call it at the root of the repository.
use_rust_for() {
  [ ! -d "$(rustc --print target-libdir --target "$1")" ] || return 0
  conda_install "rust-$1" rust "rust-std-$1>=1.94" || fail "Rust has no library for $1; run 'rustup target add $1'"
  export PATH=$cache/rust-$1/bin:$PATH
  export "CARGO_TARGET_$(rustc --print host-tuple | tr a-z- A-Z_)_LINKER=cc"
  # conda-forge's compiler may be some releases behind.
  if [[ $(rustc -V) == "rustc 1.94."* ]]; then export RUSTC_WRAPPER=$PWD/tests/arm/older-rustc; fi
}
